/** A message about one field of a pool definition. */
export interface Remark {
  /** The field path, such as `haproxy.frontends[0].bindPort`. */
  readonly at: string;
  readonly problem: string;
  readonly remedy?: string;
}

/** The consequence of a remark. */
export type Effect =
  /** A new definition is rejected. In a stored definition, the frontend or backend is closed. */
  | "rejected"
  /** The frontend is closed until a file appears on the node. */
  | "waiting"
  /** The pool is served without the field. */
  | "skipped"
  /** The field is probably a mistake, or has no equivalent. */
  | "warning"
  | "note";

export interface ClassifiedRemark extends Remark {
  readonly effect: Effect;
}

/** Records a remark. `at` is relative to the part of the definition that the caller handles. */
export type Report = (effect: Effect, at: string, problem: string, remedy?: string) => void;

/** Returns a Report that appends to `remarks`. */
export function collectInto(remarks: ClassifiedRemark[]): Report {
  return (effect, at, problem, remedy) => void remarks.push({ effect, at, problem, ...(remedy && { remedy }) });
}

/** Returns a Report for the fields below `path`. */
export function reportBelow(path: string, report: Report): Report {
  return (effect, at, problem, remedy) => report(effect, at === "" ? path : `${path}.${at}`, problem, remedy);
}

export function selectRemarks(remarks: readonly ClassifiedRemark[], ...effects: readonly Effect[]): Remark[] {
  return remarks.flatMap(({ effect, ...remark }) => (effects.includes(effect) ? [remark] : []));
}

export function formatRemark({ at, problem, remedy }: Remark): string {
  return `${at === "" ? "" : `${at}: `}${problem}${remedy === undefined ? "" : `; ${remedy}`}`;
}

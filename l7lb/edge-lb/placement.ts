import { integer, list, readField, ShapeError, text } from "../../lib/formats/shape.ts";

// The fields of an Edge-LB pool definition that select its nodes. Each node evaluates `role` and the constraints on its
// own values. `count` and the constraints that compare nodes are evaluated once, when the definition is written, and
// the selected nodes are stored with it. A pool therefore never moves because another node restarts or joins.

export const DEFAULT_ROLE = "slave_public";
/** Maximum number of nodes that `count` can select. */
export const MAX_COUNT = 256;

export interface Placement {
  readonly role: string;
  readonly constraints: readonly Constraint[];
  /** If absent, every matching node serves the pool. */
  readonly count?: number;
}

type Constraint =
  | { readonly kind: "match"; readonly field: string; readonly pattern: RegExp; readonly isNegated: boolean }
  /** At most `max` selected nodes have the same value. */
  | { readonly kind: "limit"; readonly field: string; readonly max: number }
  /** The selected nodes are spread evenly over the values. */
  | { readonly kind: "spread"; readonly field: string }
  /** All selected nodes have the same value. */
  | { readonly kind: "same"; readonly field: string };

/** A node that has the layer 7 load balancer enabled. */
export interface PoolNode {
  readonly id: string;
  readonly name: string;
  readonly addresses: readonly string[];
  /** If empty, the node ignores placement and serves every pool. */
  readonly roles: readonly string[];
  readonly attributes: Readonly<Record<string, string>>;
}

/** Reads the placement of a V1 or V2 definition. Throws a ShapeError with the path of the invalid field. */
export function readPlacement(definition: unknown): Placement {
  const count = readField(definition, "count") ?? undefined;
  return {
    role: text(200, 0)(readField(definition, "role") ?? "", "role") || DEFAULT_ROLE,
    constraints: splitConstraints(readField(definition, "constraints") ?? "").map(parseConstraint),
    ...(count !== undefined && { count: integer(0, MAX_COUNT)(count, "count") }),
  };
}

/** Returns true if the node has the pool's role and satisfies the constraints on its own values. */
export function isEligible({ role, constraints, count }: Placement, node: PoolNode): boolean {
  if (count === 0 || !node.roles.includes(role)) return false;
  return constraints.every((constraint) => {
    const values = listValues(node, constraint.field);
    if (constraint.kind !== "match") return values.length > 0;
    return values.some((value) => constraint.pattern.test(value)) !== constraint.isNegated;
  });
}

/**
 * Returns true if the node must serve the pool. `selected` is the stored result of {@link selectNodes}. A node that
 * ignores placement does not call `placement`, so it also serves a definition with invalid placement fields.
 */
export function isPlacedOn(node: PoolNode, placement: () => Placement, selected?: readonly string[]): boolean {
  return node.roles.length === 0 || (isEligible(placement(), node) && (selected?.includes(node.id) ?? true));
}

/** Returns true if the placement can exclude an eligible node, so that the nodes must be selected. */
export function needsSelection({ count, constraints }: Placement): boolean {
  const limitsNodes = ({ kind, field }: Constraint): boolean =>
    kind === "same" || (kind === "limit" && field !== "hostname");
  return count !== undefined || constraints.some(limitsNodes);
}

/**
 * Selects nodes from `groups`, which list eligible nodes in order of preference. A later group is used only if the
 * earlier groups do not have enough nodes.
 */
export function selectNodes(placement: Placement, groups: readonly (readonly PoolNode[])[]): PoolNode[] {
  const { count = MAX_COUNT, constraints } = placement;
  const selected: PoolNode[] = [];
  const countAlike = (node: PoolNode, field: string): number =>
    selected.filter((other) => listValues(other, field)[0] === listValues(node, field)[0]).length;
  const isAllowed = (node: PoolNode): boolean =>
    constraints.every((constraint) => {
      if (constraint.kind === "limit") return countAlike(node, constraint.field) < constraint.max;
      return constraint.kind !== "same" || countAlike(node, constraint.field) === selected.length;
    });
  const crowding = (node: PoolNode): number =>
    constraints.reduce((sum, { kind, field }) => sum + (kind === "spread" ? countAlike(node, field) : 0), 0);
  for (const group of groups) {
    while (selected.length < count) {
      const allowed = group.filter((node) => !selected.includes(node) && isAllowed(node));
      const [best] = allowed.map((node) => ({ node, cost: crowding(node) })).sort((a, b) => a.cost - b.cost);
      if (best === undefined) break;
      selected.push(best.node);
    }
  }
  return selected;
}

/** `hostname` also has the node's addresses as values, because DC/OS agents use their address as their hostname. */
function listValues({ name, addresses, attributes }: PoolNode, field: string): readonly string[] {
  if (field === "hostname") return [name, ...addresses];
  const value = readField(attributes, field);
  return typeof value === "string" ? [value] : [];
}

const nestedLists = list(list(text(1024), 3, 2), 32);

/** Accepts Marathon's nested lists, their JSON text, and the short form `field:OPERATOR:value,field:OPERATOR`. */
function splitConstraints(value: unknown): readonly (readonly string[])[] {
  if (typeof value !== "string") return nestedLists(value, "constraints");
  if (value.trim() === "") return [];
  if (value.trim().startsWith("[")) {
    const parsed = parseJsonList(value);
    return nestedLists(typeof parsed[0] === "string" ? [parsed] : parsed, "constraints");
  }
  const removeEscapes = (part: string): string => part.replace(/\\([,:])/g, "$1").trim();
  const all = value.split(/(?<!\\),/).map((entry) => {
    const [field = "", operator, ...rest] = entry.split(/(?<!\\):/);
    if (operator === undefined) throw constraintError([entry], "use the format FIELD:OPERATOR or FIELD:OPERATOR:VALUE");
    return [field, operator, ...(rest.length === 0 ? [] : [rest.join(":")])].map(removeEscapes);
  });
  return nestedLists(all, "constraints");
}

function parseJsonList(value: string): readonly unknown[] {
  try {
    return JSON.parse(value);
  } catch {
    throw constraintError([value], "the list is not valid JSON");
  }
}

function parseConstraint(words: readonly string[]): Constraint {
  const [name = "", operator = "", value] = words;
  const field = name.replace(/^@/, "");
  const match = (source: string | undefined, isNegated = false): Constraint => {
    if (source === undefined) throw constraintError(words, "the operator needs a value");
    try {
      // bun-ignore TS100058 The pattern comes from the pool.
      return { kind: "match", field, pattern: new RegExp(`^(?:${source})$`), isNegated };
    } catch {
      throw constraintError(words, "the value is not a valid regular expression");
    }
  };
  const literal = value?.replace(/[^\w]/g, "\\$&");
  switch (operator.toUpperCase()) {
    case "LIKE":
      return match(value);
    case "UNLIKE":
      return match(value, true);
    case "IS":
      return match(literal);
    case "CLUSTER":
      return literal === undefined ? { kind: "same", field } : match(literal);
    case "UNIQUE":
      return { kind: "limit", field, max: 1 };
    case "MAX_PER":
      if (!/^[1-9]\d{0,5}$/.test(value ?? "")) throw constraintError(words, "the operator needs a positive number");
      return { kind: "limit", field, max: Number(value) };
    case "GROUP_BY":
      return { kind: "spread", field };
    default:
      throw constraintError(words, "use the operator LIKE, UNLIKE, IS, CLUSTER, UNIQUE, MAX_PER or GROUP_BY");
  }
}

function constraintError(words: readonly string[], reason: string): ShapeError {
  return new ShapeError("constraints", `${JSON.stringify(words.join(":").slice(0, 100))} is invalid: ${reason}`);
}

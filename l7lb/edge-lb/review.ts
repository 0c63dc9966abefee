import { isObject } from "../../lib/formats/object.ts";
import { ShapeError } from "../../lib/formats/shape.ts";
import { findClosestMatch } from "../../lib/text/nearest.ts";
import { type CompileOptions, compile, NODE_INDEPENDENT_OPTIONS } from "./compile.ts";
import { type PoolDocument, readDocument } from "./document.ts";
import { POOL_FIELDS } from "./fields.ts";
import { type ClassifiedRemark, collectInto, type Remark, type Report, selectRemarks } from "./remark.ts";

const MAX_REMARKS = 200;
const MAX_KEY_SHOWN = 60;

export interface Review {
  /** Absent if there are errors. */
  readonly document?: PoolDocument;
  /** Reasons to reject the definition. */
  readonly errors: readonly Remark[];
  /** Fields that are accepted but not applied as written. */
  readonly warnings: readonly Remark[];
  /** Fields that are not needed, and values that were chosen automatically. */
  readonly notes: readonly Remark[];
}

/** Checks every field of one pool definition. Certificates are checked only if `options` can resolve them. */
export function reviewDefinition(
  value: unknown,
  options: Partial<Pick<CompileOptions, "templates" | "certificate" | "statistics">> = {},
): Review {
  const remarks: ClassifiedRemark[] = [];
  const report = collectInto(remarks);
  let document: PoolDocument | undefined;
  try {
    document = readDocument(value);
    remarks.push(...compile(document, { ...NODE_INDEPENDENT_OPTIONS, templates: false, ...options }).remarks);
  } catch (error) {
    if (!(error instanceof ShapeError)) throw error;
    report("rejected", error.at, error.problem);
  }
  // These remarks also accompany errors, because a misspelled field often explains an error.
  reviewFields(value, "", "", report, { count: 0 });
  const errors = selectRemarks(remarks, "rejected").slice(0, MAX_REMARKS);
  return {
    ...(errors.length === 0 && document && { document }),
    errors,
    warnings: selectRemarks(remarks, "waiting", "skipped", "warning").slice(0, MAX_REMARKS),
    notes: selectRemarks(remarks, "note").slice(0, MAX_REMARKS),
  };
}

const childrenByPrefix = new Map<string, ReadonlyMap<string, string>>();

/** `prefix` is the object's path in the notation of POOL_FIELDS, and `at` is its path with indexes. */
function reviewFields(value: unknown, prefix: string, at: string, report: Report, unknown: { count: number }): void {
  if (!isObject(value)) return;
  const children = childrenByPrefix.getOrInsertComputed(prefix, listChildren);
  for (const [key, field] of Object.entries(value)) {
    const kind = children.get(key);
    // Suggestions are slow, and further warnings would not be shown.
    if (kind === undefined && ++unknown.count > MAX_REMARKS) continue;
    const path = `${at}${key.slice(0, MAX_KEY_SHOWN).replace(/\p{Cc}/gu, "?")}`;
    if (kind === undefined) report("warning", path, "is not a known field and is ignored", suggestField(key, children));
    else if (kind === ".") reviewFields(field, `${prefix}${key}.`, `${path}.`, report, unknown);
    else if (kind === "") reviewValue(field, `${prefix}${key}`, path, report);
    else if (Array.isArray(field))
      for (const [index, item] of field.entries())
        reviewFields(item, `${prefix}${key}[].`, `${path}[${index}].`, report, unknown);
  }
}

/** Maps the fields of an object to the separator that follows them: `.` for objects, `[].` for lists, or nothing. */
function listChildren(prefix: string): ReadonlyMap<string, string> {
  const below = POOL_FIELDS.filter(({ name }) => name.startsWith(prefix));
  return new Map(
    below.map(({ name }) => {
      const [, key = "", separator = ""] = /^(\w+)(\[\]\.|\.)?/.exec(name.slice(prefix.length)) ?? [];
      return [key, separator];
    }),
  );
}

function suggestField(key: string, children: ReadonlyMap<string, string>): string {
  const suggestion = findClosestMatch(key.slice(0, MAX_KEY_SHOWN), children.keys());
  return suggestion === undefined ? `known fields: ${[...children.keys()].join(", ")}` : `did you mean ${suggestion}?`;
}

function reviewValue(value: unknown, name: string, at: string, report: Report): void {
  if (!value || (typeof value === "object" && Object.keys(value).length === 0)) return;
  if (name === "apiVersion" && value !== "V1" && value !== "V2")
    report("warning", at, "is not a known version", "use V1 or V2");
  const { support, note = "" } = POOL_FIELDS.find((entry) => entry.name === name) ?? {};
  if (support !== "reported" && support !== "not needed") return;
  report(
    support === "reported" ? "warning" : "note",
    at,
    `is not ${support === "reported" ? "applied" : "needed"}. ${note.replaceAll("`", "")}`,
  );
}

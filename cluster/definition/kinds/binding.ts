import * as v from "valibot";
import { LIMIT } from "../../../facts/limit.ts";
import type { RecordKind } from "../record.ts";

export const frameworkNames = v.pipe(
  v.array(v.pipe(v.string(), v.nonEmpty(), v.maxLength(LIMIT.text))),
  v.minLength(1),
  v.maxLength(LIMIT.boundFrameworks),
);

/** The groups or frameworks whose labels may claim a target. Key: the result of `parseBindingTarget`. */
export const bindingKind: RecordKind<{ readonly frameworks: readonly string[] }> = {
  name: "binding",
  schema: v.object({ frameworks: frameworkNames }),
};

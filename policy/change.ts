import { NetError } from "../lib/error.ts";
import { findClosestMatch } from "../lib/text/nearest.ts";
import { formatPolicy } from "./format.ts";
import type { Policy } from "./model.ts";

/** Returns the lines of a policy's YAML, marked with `-` if removed, `+` if added, and a space otherwise. */
export function diffPolicy(before: Policy | undefined, after: Policy | undefined): string[] {
  const [old = [], next = []] = [before, after].map((policy) => policy && formatPolicy(policy));
  const lines: string[] = [];
  let position = 0;
  let added: string[] = [];
  const flush = (end: number): void => {
    lines.push(...old.slice(position, end).map((line) => `- ${line}`), ...added);
    added = [];
  };
  for (const line of next) {
    const found = old.indexOf(line, position);
    if (found < 0) {
      added.push(`+ ${line}`);
      continue;
    }
    flush(found);
    lines.push(`  ${line}`);
    position = found + 1;
  }
  flush(old.length);
  return lines;
}

export function unknownPolicyError(tried: string, name: string, names: readonly string[]): NetError {
  const closest = findClosestMatch(name, names);
  const remedy = closest === undefined ? "list the policies with `dcos-net policy ls`" : `did you mean ${closest}?`;
  return new NetError("not-found", { tried, reason: `there is no policy ${JSON.stringify(name)}`, remedy });
}

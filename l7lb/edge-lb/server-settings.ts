import { type Directive, joinDirectives } from "../directive.ts";
import { BadValue } from "../marathon-lb/values.ts";
import type { EndpointDocument } from "./document.ts";
import { parseOrReport, validValue } from "./field-errors.ts";
import { parseServerOptions } from "./raw-lines.ts";
import type { Report } from "./remark.ts";

const MAX_WEIGHT = 256;
/** Options that the agent implements itself, because it changes weights and addresses at runtime. */
const MANAGED_OPTIONS =
  /(?<=^|\s)(?:(?:weight|resolvers|resolve-prefer|init-addr)\s+\S+|disabled|check|no-check)(?=\s|$)/g;

/** The settings that all servers of one service share. */
export interface ServerSettings {
  /** The weight of each server that is not draining. */
  readonly weight: number;
  readonly isChecked: boolean;
  readonly options?: Directive;
}

/** Returns undefined if `miscStr` is unusable, because that field can require certificate verification. */
export function compileServerSettings(
  { miscStr = "", check = {} }: EndpointDocument,
  isTrusted: boolean,
  report: Report,
): ServerSettings | undefined {
  const parse = (text: string): Directive[] => {
    const rest = text.replace(MANAGED_OPTIONS, "").replace(/\s+/g, " ").trim();
    return rest === "" ? [] : [parseServerOptions(rest, isTrusted)];
  };
  const managed = new Set(miscStr.match(MANAGED_OPTIONS));
  const own = parseOrReport("rejected", "miscStr", report, () => ({
    weight: parseWeight(miscStr),
    options: parse(miscStr),
  }));
  const isChecked = managed.has("check") || (check.enabled !== false && !managed.has("no-check"));
  const custom = (isChecked && validValue(check.customStr, "check.customStr", report)) || "";
  const checkOptions = parseOrReport("skipped", "check.customStr", report, () => parse(custom)) ?? [];
  if (own === undefined) return undefined;
  const options = [...checkOptions, ...own.options];
  return {
    weight: managed.has("disabled") ? 0 : own.weight,
    isChecked,
    ...(options.length > 0 && { options: joinDirectives(options) }),
  };
}

function parseWeight(text: string): number {
  const digits = /(?:^|\s)weight\s+(\S+)/.exec(text)?.[1] ?? "1";
  if (/^\d{1,3}$/.test(digits) && Number(digits) <= MAX_WEIGHT) return Number(digits);
  throw new BadValue(`the weight is not an integer from 0 to ${MAX_WEIGHT}`, 'use a value such as "weight 20"');
}

import { BadValue } from "../values.ts";
import { rankLine, translateLine } from "./legacy.ts";
import { type Line, splitCondition, unsupportedKeyword } from "./line.ts";

/** The keywords allowed in a backend. None of them can open a section or add a server. */
const KEYWORDS: ReadonlySet<string> = new Set([
  ...["acl", "balance", "compression", "cookie", "default-server", "fullconn", "hash-type", "no", "option", "redirect"],
  ...["http-after-response", "http-check", "http-request", "http-response", "http-reuse", "retries", "retry-on"],
  ...["stick", "stick-table", "tcp-check", "tcp-request", "tcp-response", "timeout", "description", "maxconn", "log"],
  ...["errorfile", "errorloc", "errorloc302", "errorloc303", "hash-balance-factor", "http-send-name-header", "source"],
  ...["filter", "stats"],
]);

/** Returns the lines unchanged, or throws a BadValue if one of them cannot be used in a backend. */
export function checkBackendLines(lines: readonly Line[]): readonly Line[] {
  for (const line of lines) {
    if (!translateLine(line).every(([keyword = ""]) => KEYWORDS.has(keyword))) throw unsupportedKeyword(line);
    if (line[0] === "default-server" && line.includes("disabled"))
      throw new BadValue("disables servers in a default-server line", "add disabled to the server line instead");
  }
  return lines;
}

/**
 * Rewrites `allow if X` and a final `deny` as `deny unless X`. `allow` skips all later rules, and those include path
 * rewrites, which HAProxy 2.0 applied separately.
 */
export function invertAllowRules(lines: readonly Line[]): Line[] {
  const result: Line[] = [];
  for (const line of lines) {
    const allowed: Line[] = [];
    while (line.join(" ") === "http-request deny" && result.at(-1)?.slice(0, 3).join(" ") === "http-request allow if")
      allowed.unshift(splitCondition(result.pop() ?? []).condition.slice(1));
    result.push([...line, ...allowed.flatMap((condition, index) => [index === 0 ? "unless" : "||", ...condition])]);
  }
  return result;
}

/** Returns true if an `allow` rule would skip a translated request filter. */
export function skipsFilters(lines: readonly Line[], hasRewrite: boolean): boolean {
  const hasFilter = lines.some((line) => rankLine(line) > 0 && line[0]?.startsWith("req"));
  return (
    (hasRewrite || hasFilter) && lines.some(([keyword, action]) => keyword === "http-request" && action === "allow")
  );
}

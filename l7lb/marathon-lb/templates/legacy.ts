import { BadValue, quoteValue } from "../values.ts";
import { decodeWord, encodeWord, type Line, splitCondition } from "./line.ts";

// marathon-lb runs HAProxy 2.0 or earlier. This module translates the directives that later versions removed.

const FILTER = /^(req|rsp)(i?)(add|del|rep|deny|tarpit|allow|pass)$/;
const RENAMED: Readonly<Record<string, Line>> = {
  block: ["http-request", "deny"],
  redispatch: ["option", "redispatch"],
  clitimeout: ["timeout", "client"],
  contimeout: ["timeout", "connect"],
  srvtimeout: ["timeout", "server"],
};
/** A temporary header, because only headers can be rewritten with an arbitrary regular expression. */
const REQUEST_LINE = "x-dcos-net-request-line";
const REQUEST_LINE_PATTERN = /^\^\(*(?:\[\^|\[A-Z\]|\\[Sw]|\.[*+]\)* \(*\/|(?:GET|POST|PUT|HEAD|DELETE)\b)/;

/** Returns the position of a line in HAProxy 2.0's evaluation order: rules, then filters, then added headers. */
export function rankLine([keyword = ""]: Line): number {
  const action = FILTER.exec(keyword)?.[3];
  return action === undefined ? 0 : action === "add" ? 2 : 1;
}

/** Translates lines and sorts them into their original evaluation order. */
export function translateLines(lines: readonly Line[]): Line[] {
  return lines.toSorted((a, b) => rankLine(a) - rankLine(b)).flatMap(translateLine);
}

/** Returns other lines unchanged. Throws a BadValue if a removed directive has no equivalent. */
export function translateLine(line: Line): Line[] {
  const [keyword = "", ...rest] = line;
  if (Object.hasOwn(RENAMED, keyword)) return [[...(RENAMED[keyword] ?? []), ...rest]];
  if (keyword === "option" && rest[0] === "forceclose") return [["option", "httpclose"]];
  if (keyword === "option" && rest[0] === "httpchk") return translateCheck(line);
  const [, side, flag, action] = FILTER.exec(keyword) ?? [];
  if (action === undefined) return [line];
  const { action: words, condition } = splitCondition(line);
  const [pattern = "", replacement = ""] = words.slice(1).map(decodeWord);
  const filter: Filter = { isRequest: side === "req", ignoresCase: flag === "i", pattern, replacement, condition };
  const translated = words.length === (action === "rep" ? 3 : 2) ? TRANSLATORS[action]?.(filter) : undefined;
  if (translated !== undefined) return translated;
  throw new BadValue(
    `uses ${quoteValue(keyword)}, which HAProxy 2.1 removed, in a form that has no exact equivalent`,
    `use an ${side === "req" ? "http-request" : "http-response"} rule`,
  );
}

interface Filter {
  readonly isRequest: boolean;
  readonly ignoresCase: boolean;
  readonly pattern: string;
  readonly replacement: string;
  readonly condition: Line;
}

const TRANSLATORS: Readonly<Record<string, (filter: Filter) => Line[] | undefined>> = {
  add(filter) {
    const [, name, value = ""] = /^([\w-]+): *(.+)$/.exec(filter.pattern) ?? [];
    return name === undefined ? undefined : [buildRule(filter, "add-header", name, encodeFormat(value))];
  },
  del(filter) {
    const name = /^\^([\w-]+):(?: ?\.\*\$?| )?$/.exec(filter.pattern)?.[1];
    return name === undefined ? undefined : [buildRule(filter, "del-header", name)];
  },
  rep(filter) {
    if (filter.isRequest && REQUEST_LINE_PATTERN.test(filter.pattern)) return rewriteRequestLine(filter);
    const [, name, pattern = ""] = /^\^([\w-]+):(?:(?: |\\s)[*+]?|(?=\.\*))(.*)$/.exec(filter.pattern) ?? [];
    const [, newName, value = ""] = /^([\w-]+): *(.+)$/.exec(filter.replacement) ?? [];
    if (name === undefined || name.toLowerCase() !== newName?.toLowerCase()) return undefined;
    return [buildRule(filter, "replace-header", name, encodePattern(filter, `^${pattern}`), encodeFormat(value))];
  },
};

function rewriteRequestLine(filter: Filter): Line[] {
  const field = (index: number): string => `"%[req.fhdr(${REQUEST_LINE}),word(${index},' ')]"`;
  const { pattern, replacement } = filter;
  return [
    ["http-request", "set-header", REQUEST_LINE, "'%[method] %[pathq] HTTP/1.1'"],
    buildRule(filter, "replace-header", REQUEST_LINE, encodePattern(filter, pattern), encodeFormat(replacement)),
    ["http-request", "set-method", field(1)],
    ["http-request", "set-pathq", field(2), "if", "{", "path", "-m", "beg", "/", "}"],
    ["http-request", "del-header", REQUEST_LINE],
  ];
}

function buildRule({ isRequest, condition }: Filter, ...words: Line): Line {
  return [isRequest ? "http-request" : "http-response", ...words, ...condition];
}

function encodePattern({ ignoresCase }: Filter, pattern: string): string {
  return encodeWord(ignoresCase ? `(?i)${pattern}` : pattern);
}

function encodeFormat(text: string): string {
  return encodeWord(text.replaceAll("%", "%%"));
}

/** Old configurations append headers to the HTTP version: `HTTP/1.1\r\nHost:\ www`. */
function translateCheck(line: Line): Line[] {
  const [, , method = "", uri = "", last = ""] = line;
  const [version = "", ...headers] = decodeWord(last).split("\r\n");
  if (headers.length === 0) return [line];
  const fields = headers.flatMap((header) => {
    const [, name, value = ""] = /^([\w-]+): *(.+)$/.exec(header) ?? [];
    if (name !== undefined) return ["hdr", name, encodeFormat(value)];
    throw new BadValue("has an invalid header after the health check's HTTP version", "use http-check send");
  });
  return [
    ["option", "httpchk"],
    ["http-check", "send", "meth", method, "uri", uri, "ver", encodeWord(version), ...fields],
  ];
}

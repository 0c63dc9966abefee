import { formatIp, tryParseIp } from "../../../lib/address.ts";
import { BadValue, parsePort } from "../values.ts";
import { translateLine } from "./legacy.ts";
import { decodeWord, type Line, unsupportedKeyword } from "./line.ts";

/** The keywords allowed in a frontend. None of them can open a section or a port. */
const KEYWORDS: ReadonlySet<string> = new Set([
  ...["acl", "backlog", "capture", "compression", "declare", "description", "errorfile", "errorloc", "errorloc302"],
  ...["errorloc303", "http-after-response", "http-request", "http-response", "log", "log-format", "log-tag", "maxconn"],
  ...["monitor", "monitor-uri", "no", "option", "rate-limit", "redirect", "stick-table", "tcp-request", "timeout"],
  ...["unique-id-format", "unique-id-header", "filter", "stats"],
]);

export interface Bind {
  /** An empty string means all addresses. */
  readonly address: string;
  readonly port: number;
  readonly isTls: boolean;
  /** The arguments of the `crt` options. */
  readonly certificates: readonly string[];
  readonly options: Line;
}

/** Throws a BadValue if the line cannot be used in a frontend. */
export function checkFrontendLine(line: Line): void {
  if (!translateLine(line).every(([keyword = ""]) => KEYWORDS.has(keyword))) throw unsupportedKeyword(line);
}

export function isSelection([keyword]: Line): boolean {
  return keyword === "use_backend" || keyword === "default_backend";
}

export function parseBind([, listener = "", ...words]: Line): Bind {
  const [, host = "?", port = ""] = /^\[?(.*?)\]?:(\d+)$/.exec(listener) ?? [];
  const ip = tryParseIp(host);
  const isAny = ["", "*", "0.0.0.0", "::"].includes(host);
  if (!isAny && ip === undefined) throw new BadValue("has an unsupported bind address", "use *:PORT or ADDRESS:PORT");
  const isCertificate = (index: number): boolean => words[index - 1] === "crt";
  // The load balancer opens a separate socket for each address family.
  const isManaged = (word: string): boolean => ["ssl", "crt", "v4v6", "v6only"].includes(word);
  return {
    address: isAny || ip === undefined ? "" : formatIp(ip),
    port: parsePort(port),
    isTls: words.includes("ssl"),
    certificates: words.filter((_, index) => isCertificate(index)).map(decodeWord),
    options: words.filter((word, index) => !isManaged(word) && !isCertificate(index)),
  };
}

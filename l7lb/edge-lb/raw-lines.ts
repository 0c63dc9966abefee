import { type Directive, trustRawLine } from "../directive.ts";
import { BadValue, parseBindOptions, quoteValue } from "../marathon-lb/values.ts";

// Validates the raw HAProxy configuration in pool definitions. Text is harmless if it affects only its own frontend or
// backend, and cannot read files, the environment or HAProxy's internal state. Other text requires `l7_templates`.

export type Section = "frontend" | "backend";

const NAME = "[\\w.-]{1,100}";
const NUMBER = "\\d{1,9}";
const TIME = "\\d{1,9}(?:us|ms|s|m|h|d)?";
/** One word that is not a flag or a brace, and has no variable, comment or sample expression. */
const TEXT = String.raw`(?:(?![-{}])(?:[^\s"'\\#%]|\\[ .])+|"(?!-)[^"\\$%]*"|'(?!-)[^'%]*')`;
const HEADER_SAMPLE = `(?:req\\.|res\\.)?f?hdr(?:_(?:beg|end|sub|reg|dom|dir|cnt|ip))?\\(${NAME}\\)`;
const PLAIN_SAMPLE = "(?:src|dst)(?:_port)?|method|status|ssl_fc(?:_sni)?|req[._]ssl_(?:sni|hello_type)";
const SAMPLE = `(?:${PLAIN_SAMPLE}|(?:path|url|base)(?:_(?:beg|end|sub|reg|dir))?|${HEADER_SAMPLE})`;
const TEST = `${SAMPLE}(?: -i| -m (?:str|beg|end|sub|reg|dom|dir|found))*(?: ${TEXT})*`;
const CONDITION = `(?: (?:if|unless)(?: !?(?:${NAME}|\\{ ${TEST} \\})| !| \\|\\|)+)`;
const VALUE = `(?:${TEXT}|%\\[${SAMPLE}\\])`;
const REDIRECT_FLAG = "(?: code 30\\d| drop-query| append-slash)";
const REDIRECT = `redirect (?:code 30\\d )?(?:scheme|location|prefix) ${TEXT}${REDIRECT_FLAG}*`;

const HARMLESS_EVERYWHERE = [
  `acl ${NAME} ${TEST}`,
  `http-(?:request|response) (?:allow|deny(?: deny_status \\d{3})?)${CONDITION}?`,
  `http-(?:request|response) (?:(?:set|add)-header ${NAME} ${VALUE}|del-header ${NAME})${CONDITION}?`,
  `http-request set-path ${TEXT}${CONDITION}?`,
  `(?:http-request )?${REDIRECT}${CONDITION}?`,
  `tcp-request (?:content (?:accept|reject)${CONDITION}?|inspect-delay ${TIME})`,
  `timeout (?:client|server)(?:-fin)? ${TIME}`,
  `timeout (?:connect|tunnel|queue|check|http-request|http-keep-alive) ${TIME}`,
  "(?:no )?option (?:forwardfor|http-server-close|http-keep-alive|httpclose|http-no-delay|http-buffer-request)",
  "(?:no )?option (?:tcpka|clitcpka|srvtcpka|httplog|tcplog|dontlognull|dontlog-normal|logasap)",
  `option forwardfor(?: if-none| header ${NAME}| except [\\da-f.:/]+)+`,
  "compression (?:algo|type)(?: [\\w/+.-]+)+",
];

const HARMLESS: Readonly<Record<Section, RegExp>> = {
  frontend: matchAnyOf([
    ...HARMLESS_EVERYWHERE,
    `tcp-request connection (?:accept|reject)${CONDITION}?`,
    `use_backend ${NAME}${CONDITION}?`,
    `(?:maxconn|backlog|rate-limit sessions) ${NUMBER}`,
    `capture (?:request|response) header ${NAME} len \\d{1,3}`,
    `monitor-uri ${TEXT}`,
  ]),
  backend: matchAnyOf([
    ...HARMLESS_EVERYWHERE,
    "(?:no )?option (?:redispatch|abortonclose|allbackups|prefer-last-server|http-pretend-keepalive|log-health-checks)",
    `option (?:tcp-check|ssl-hello-chk|redis-check|ldap-check|smtpchk|(?:mysql|pgsql)-check(?: user ${NAME})?)`,
    `option httpchk(?: ${TEXT}){0,2}`,
    `(?:http|tcp)-check expect (?:! )?r?(?:status|string) ${TEXT}`,
    "http-check (?:disable-on-404|send-state)",
    `(?:retries|fullconn) ${NUMBER}`,
    "hash-type (?:consistent|map-based)",
    "http-reuse (?:never|safe|aggressive|always)",
    `cookie ${NAME}(?: (?:rewrite|insert|prefix|indirect|nocache|postonly|preserve|httponly|secure|dynamic)` +
      `| domain ${NAME}| max(?:idle|life) ${TIME})*`,
  ]),
};

/** The keywords allowed with `l7_templates`. None of them can open a section, or add a listener or server. */
const TRUSTED_KEYWORDS: ReadonlySet<string> = new Set([
  ...["acl", "backlog", "balance", "capture", "compression", "cookie", "default-server", "errorfile", "errorloc"],
  ...["filter", "fullconn", "hash-type", "http-after-response", "http-check", "http-error", "http-request"],
  ...["http-response", "http-reuse", "http-send-name-header", "log", "log-format", "maxconn", "monitor", "monitor-uri"],
  ...["no", "option", "rate-limit", "redirect", "retries", "retry-on", "source", "stats", "stick", "stick-table"],
  ...["tcp-check", "tcp-request", "tcp-response", "timeout", "unique-id-format", "unique-id-header", "use_backend"],
]);

const HARMLESS_SERVER_OPTIONS = matchAnyOf([
  `(?:(?:${[
    "backup|check|no-check|check-ssl|check-send-proxy|send-proxy(?:-v2)?|ssl|no-ssl|verify none|non-stick",
    `(?:maxconn|minconn|maxqueue|rise|fall|port|error-limit) ${NUMBER}`,
    `(?:inter|fastinter|downinter|slowstart) ${TIME}`,
    `(?:cookie|check-sni|verifyhost) ${NAME}|sni (?:str\\(${NAME}\\)|${SAMPLE})|alpn [\\w/.,]+|proto h[12]`,
    "observe layer[47]|on-error (?:fastinter|fail-check|sudden-death|mark-down)|on-marked-down shutdown-sessions",
  ].join("|")})(?: |$))+`,
]);

const TRUST_REMEDY = "remove it, or enable the l7_templates setting";

function matchAnyOf(patterns: readonly string[]): RegExp {
  return new RegExp(`^(?:${patterns.join("|")})$`);
}

/** Validates the lines in `text`. Throws a BadValue that names only the keyword, because a line can hold a password. */
export function parseRawLines(text: string, section: Section, isTrusted: boolean): Directive[] {
  return text
    .split(/\r?\n/)
    .map(normalizeSpaces)
    .filter((line) => line !== "" && !line.startsWith("#"))
    .map((line) => parseRawLine(modernize(line), section, isTrusted));
}

function parseRawLine(line: string, section: Section, isTrusted: boolean): Directive {
  const [keyword = ""] = line.split(" ");
  if (!TRUSTED_KEYWORDS.has(keyword)) {
    const remedy = /^(?:req|rsp)/.test(keyword) ? "use an http-request or http-response rule" : "remove the line";
    throw new BadValue(`the keyword ${quoteValue(keyword)} is not supported`, remedy);
  }
  if (!HARMLESS[section].test(line)) requireTrust(line, `this ${keyword} line`, isTrusted);
  // The generated server lines have no `cookie` values, so HAProxy must generate the values.
  return trustRawLine(keyword === "cookie" && !/ dynamic\b/.test(line) ? `${line} dynamic` : line);
}

/** Translates the header keywords that Edge-LB's HAProxy 2.0 had and that HAProxy 2.1 removed. */
function modernize(line: string): string {
  const [, side, name, value = ""] = /^(req|rsp)add ([\w-]+):(?:\\ )*(.+)$/.exec(line) ?? [];
  if (side === undefined) return line;
  return `http-${side === "req" ? "request" : "response"} add-header ${name} ${value}`;
}

/** Validates the options for a server line. Throws a BadValue. */
export function parseServerOptions(text: string, isTrusted: boolean): Directive {
  const options = normalizeSpaces(text);
  if (!HARMLESS_SERVER_OPTIONS.test(options)) requireTrust(options, "the server option text", isTrusted);
  return trustRawLine(options);
}

/** Validates the options for a bind line. Throws a BadValue. */
export function parseBindModifier(text: string, isTrusted: boolean): Directive {
  try {
    return parseBindOptions(text);
  } catch (error) {
    if (!(error instanceof BadValue)) throw error;
    if (!isTrusted) throw new BadValue(error.message, `${error.remedy}, or enable the l7_templates setting`);
    requireTrust(text, "the bind option text", isTrusted);
    return trustRawLine(normalizeSpaces(text));
  }
}

function requireTrust(text: string, subject: string, isTrusted: boolean): void {
  if (/\$(?:SECRETS|ENVFILE|AUTOCERT)\b/.test(text)) {
    const remedy = "copy the file to each node and use its absolute path, which requires the l7_templates setting";
    throw new BadValue(`${subject} refers to a file in Edge-LB's sandbox`, remedy);
  }
  if (!isTrusted)
    throw new BadValue(`${subject} is raw HAProxy configuration that is not known to be safe`, TRUST_REMEDY);
}

/** Collapses the white space between words. Quoted and escaped spaces are kept. */
function normalizeSpaces(line: string): string {
  return line
    .replaceAll("\t", " ")
    .replace(/("[^"]*"|'[^']*'|\\.)| +/g, (_, kept: string | undefined) => kept ?? " ")
    .trim();
}

import { splitLines } from "./line.ts";

/** Lines that can keep a client from a resource. The list is generous, because a miss would expose the resource. */
const ACCESS_RULES: readonly RegExp[] = [
  /^http-(?:request|response) (?:deny|reject|tarpit|auth|silent-drop|return|use-service|lua\.|send-spoe)/,
  /^tcp-(?:request|response) \w+ (?:reject|silent-drop|close|lua\.)/,
  /^(?:block|re?[qs]p?i?(?:deny|tarpit)|reqi?del|stats (?:auth|http-request)|filter spoe)\b/,
  // Without its line breaks, a template has rules in the middle of a line.
  /http-request (?:deny|reject|tarpit|auth|silent-drop)|tcp-request \w+ reject|stats auth|reqi?deny/,
  /^(?:default-)?server (?:.* )?disabled(?: |$)/,
  // A redirect can hide a path or demand a login. A redirect to HTTPS only changes the scheme.
  /^(?:http-request )?redirect (?!(?:code \d+ )?scheme )/,
  // An application can trust a header because the load balancer removes it from requests.
  /^http-request del-header (?!x-forwarded-)/i,
  /^(?:acl|use_backend|use-server) .*(?:\b(?:src|ssl_c_\w+|http_auth\w*)\b|hdr_ip)/,
  /^use_backend .*(?:!| unless )/,
  /^bind (?!(?:\*|0\.0\.0\.0|\{bindAddr\})?:)/,
  /^bind .* (?:verify|interface|strict-sni)\b/,
];

/** The words of a condition that do not restrict access: operators, and the ACLs of marathon-lb's default routes. */
const PLAIN_WORD = /^(?:if|or|\|\||TRUE|HTTP|host_\{cleanedUpHostname\}|path_\{backend\})$/;
const PLAIN_FETCH = /^(?:(?:req\.)?hdr\w*\(host\)|ssl_fc_sni|path_beg \{path\})/i;

/** Returns true if leaving out the template could allow more access than its author intends. */
export function hasAccessRule(text: string): boolean {
  // Text that cannot be read can contain anything.
  return normalizeLines(text).some((line) => /\p{Cc}/u.test(line) || ACCESS_RULES.some((rule) => rule.test(line)));
}

/** Like {@link hasAccessRule}, for a routing template. There, a condition other than the hostname restricts access. */
export function restrictsRouting(text: string): boolean {
  const lines = normalizeLines(text).map((line) => line.split(" "));
  const acls = lines.filter(([keyword]) => keyword === "acl");
  const names = new Set(acls.map(([, name]) => name));
  const isPlainFetch = (words: readonly string[]): boolean => PLAIN_FETCH.test(words.join(" "));
  const isPlainCondition = (words: readonly string[]): boolean => {
    let isInBraces = false;
    const end = words.findIndex((word) => word.startsWith("#"));
    return words.slice(0, end < 0 ? words.length : end).every((word, at) => {
      if (word === "{" || word === "{{") {
        isInBraces = true;
        return isPlainFetch(words.slice(at + 1, at + 3));
      }
      if (word === "}" || word === "}}") isInBraces = false;
      // Any other name is predefined, such as LOCALHOST, or comes from another template and can test anything.
      else if (!isInBraces) return PLAIN_WORD.test(word) || names.has(word);
      return true;
    });
  };
  return (
    hasAccessRule(text) ||
    !acls.every((words) => isPlainFetch(words.slice(2))) ||
    lines.some((words) => words[0] === "use_backend" && !isPlainCondition(words.slice(2)))
  );
}

/** Returns true if a routing template neither routes nor redirects, which makes the application unreachable. */
export function removesRoute(text: string): boolean {
  return !normalizeLines(text).some((line) =>
    /^(?:use_backend|default_backend|(?:http-request )?redirect) /.test(line),
  );
}

/** Returns the lines with single spaces between words. */
function normalizeLines(text: string): string[] {
  return splitLines(text).map((line) => line.replace(/ +/g, " "));
}

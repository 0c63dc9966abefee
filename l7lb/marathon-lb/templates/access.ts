import { splitLines } from "./line.ts";

/** Lines that can keep a client from a resource. The list is generous, because a miss would expose the resource. */
const ACCESS_RULES: readonly RegExp[] = [
  /^http-(?:request|response) +(?:deny|reject|tarpit|auth|silent-drop|return|use-service|lua\.|send-spoe)/,
  /^tcp-(?:request|response) +\w+ +(?:reject|silent-drop|close|lua\.)/,
  /^(?:block|re?[qs]p?i?(?:deny|tarpit)|reqi?del|stats +(?:auth|http-request)|filter +spoe)\b/,
  // A redirect can hide a path or demand a login. A redirect to HTTPS only changes the scheme.
  /^(?:http-request +)?redirect +(?!(?:code +\d+ +)?scheme )/,
  // An application can trust a header because the load balancer removes it from requests.
  /^http-request +del-header +(?!x-forwarded-)/i,
  /^(?:acl|use_backend|use-server) .*(?:\b(?:src|ssl_c_\w+|http_auth\w*)\b|hdr_ip)/,
  /^use_backend .*(?:!| unless )/,
  /^bind +(?!(?:\*|0\.0\.0\.0|\{bindAddr\})?:)/,
  /^bind .* (?:verify|interface|strict-sni)\b/,
];

/** Returns true if leaving out the template could allow more access than its author intends. */
export function hasAccessRule(text: string): boolean {
  // Text that cannot be read can contain anything.
  return splitLines(text).some((line) => /\p{Cc}/u.test(line) || ACCESS_RULES.some((rule) => rule.test(line)));
}

/** Like {@link hasAccessRule}, for a routing template. There, a condition other than the hostname restricts access. */
export function restrictsRouting(text: string): boolean {
  const isPlain = (fetch: string): boolean =>
    /^(?:(?:req\.)?hdr\w*\(host\)|ssl_fc_sni|path_beg +\{path\})/i.test(fetch);
  const lines = splitLines(text);
  const fetches = lines.flatMap((line) => {
    if (line.startsWith("acl ")) return [line.replace(/^acl +\S+ +/, "")];
    return line.startsWith("use_backend ") ? line.split(/\{+ +/).slice(1) : [];
  });
  return hasAccessRule(text) || !fetches.every(isPlain) || lines.some((line) => /^use_backend .* METH_/.test(line));
}

import { parseObjectOrEmpty } from "../../../lib/formats/lenient-json.ts";

/**
 * Converts a Mesos credentials file to an Authorization header, or undefined if the file is empty. Accepts:
 * - a header value: `Basic …`, `Bearer …` or `token=…`;
 * - a DC/OS `SERVICE_AUTH_TOKEN=…` line;
 * - a Mesos credential: `{"principal": "…", "secret": "…"}`.
 */
export function toAuthorizationHeader(content: string): string | undefined {
  const text = content.trim();
  const [, , token] = /^(?:export\s+)?SERVICE_AUTH_TOKEN=(["']?)(.*?)\1\s*$/m.exec(text) ?? [];
  if (token !== undefined) return token === "" ? undefined : `token=${token}`;
  const { principal, secret } = text.startsWith("{") ? parseObjectOrEmpty(text) : {};
  if (typeof principal === "string" && typeof secret === "string") return formatBasicAuth(principal, secret);
  // Mesos will reject a malformed value, and the source reports that error.
  return text === "" ? undefined : text;
}

export function formatBasicAuth(principal: string, secret: string): string {
  return `Basic ${Buffer.from(`${principal}:${secret}`).toString("base64")}`;
}

import { readMember, stringOrUndefined } from "../../lib/lenient-json.ts";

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
  const credential = parseCredential(text);
  if (credential !== undefined) return formatBasicAuth(credential.principal, credential.secret);
  return text === "" ? undefined : text;
}

export function formatBasicAuth(principal: string, secret: string): string {
  return `Basic ${Buffer.from(`${principal}:${secret}`).toString("base64")}`;
}

function parseCredential(text: string): { readonly principal: string; readonly secret: string } | undefined {
  if (!text.startsWith("{")) return undefined;
  try {
    const value: unknown = JSON.parse(text);
    const [principal, secret] = [
      stringOrUndefined(readMember(value, "principal")),
      stringOrUndefined(readMember(value, "secret")),
    ];
    return principal === undefined || secret === undefined ? undefined : { principal, secret };
  } catch {
    // Mesos will reject the malformed value, and the source reports that error.
    return undefined;
  }
}

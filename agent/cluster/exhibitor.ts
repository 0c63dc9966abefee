import * as v from "valibot";
import { parseMasterAddresses } from "../../cluster/dcos/master-list.ts";
import { tryParseIp } from "../../lib/address.ts";
import { fetchText } from "../../lib/clients/http.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { validateJson } from "../../lib/formats/schema.ts";
import { formatHost } from "../../lib/net/endpoint.ts";

const REQUEST = { proxy: "never", timeoutMs: 5000, maxBytes: 1 << 20 } as const;

const statusSchema = v.array(v.object({ hostname: v.string() }));

/** Throws a NetError `invalid` unless `text` is an HTTP or HTTPS URL. */
export function parseExhibitorUrl(text: string): URL {
  const url = URL.parse(text);
  if (url !== null && (url.protocol === "http:" || url.protocol === "https:")) return url;
  throw new NetError("invalid", {
    tried: "use the setting dcos_exhibitor",
    reason: "the value is not an HTTP or HTTPS URL",
    remedy: "use a URL such as http://10.0.0.1:8181/exhibitor/v1/cluster/status",
  });
}

/**
 * Returns the addresses of all DC/OS masters in Exhibitor's order, including masters that are down. Rejects with a
 * NetError if the request fails or the list is empty or invalid. `lookUpHost` replaces the system resolver, which may
 * depend on the caller's own DNS server.
 */
export async function readExhibitorMasters(
  statusUrl: string,
  lookUpHost?: (hostname: string) => Promise<readonly string[]>,
): Promise<string[]> {
  const url = parseExhibitorUrl(statusUrl);
  try {
    const isNamed = tryParseIp(url.hostname) === undefined && !url.hostname.startsWith("[");
    const addresses = isNamed ? ((await lookUpHost?.(url.hostname)) ?? []) : [];
    const body = await fetchFromAny(url, addresses);
    const servers = validateJson(statusSchema, body, (reason) => new Error(`invalid response: ${reason}`));
    if (servers.length === 0) throw new Error("the response lists no masters");
    return parseMasterAddresses(servers.map(({ hostname }) => hostname));
  } catch (cause) {
    throw new NetError("unavailable", {
      tried: `read the DC/OS masters from ${url.origin}${url.pathname}`,
      reason: (cause instanceof NetError && cause.reason) || messageOf(cause),
      remedy: "check that Exhibitor is running on the masters and that this host can reach the URL",
      cause,
    });
  }
}

/** Tries each address of a load balancer in turn. */
async function fetchFromAny(url: URL, [address, ...others]: readonly string[]): Promise<string> {
  try {
    return await fetchBody(url, address);
  } catch (error) {
    if (others.length === 0) throw error;
    return fetchFromAny(url, others);
  }
}

async function fetchBody(url: URL, address: string | undefined): Promise<string> {
  const target = new URL(url);
  if (address !== undefined) target.hostname = formatHost(address);
  const tls = { rejectUnauthorized: true, ...(address !== undefined && { serverName: url.hostname }) };
  const { status, text } = await fetchText(target.href, { ...REQUEST, headers: { host: url.host }, tls });
  if (status !== 200) throw new Error(`HTTP status ${status}`);
  return text;
}

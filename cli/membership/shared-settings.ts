import type { Config } from "../../agent/config/config.ts";
import type { JoinResponse } from "../../cluster/join/protocol.ts";
import { SHARED_SETTINGS, secretFingerprint } from "../../cluster/join/response.ts";
import type { UsedRange } from "../../cluster/networks/free-range.ts";
import { formatLiteralSecrets, literalSecretsPath } from "../../cluster/trust/literal-secrets.ts";
import { parseEndpoint } from "../../gossip/endpoint.ts";
import { isPassphrase } from "../../gossip/key.ts";
import { formatPrefix, overlaps, type Prefix, parseIp, parsePrefix, prefixesBetween } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { SCHEMA } from "../features.ts";
import type { PlannedFile, Settings } from "./settings-file.ts";

type SharedSettings = { readonly [K in (typeof SHARED_SETTINGS)[number]]: (typeof SCHEMA)[K]["fallback"] };

/**
 * Validates the cluster-wide settings that a new node must adopt. Missing keys get their defaults.
 * Throws a NetError `unsupported` for a value that this release does not accept.
 */
export function parseSharedSettings({ settings, release }: JoinResponse): SharedSettings {
  const entries = SHARED_SETTINGS.map((key) => {
    const value = settings[key] ?? SCHEMA[key].fallback;
    if (SCHEMA[key].accept(value) !== undefined) return [key, value];
    throw new NetError("unsupported", {
      tried: "apply the cluster's settings",
      reason: `the cluster's ${key} is invalid (expected: ${SCHEMA[key].type})`,
      remedy: `install the same release as the cluster, ${release}`,
    });
  });
  return Object.fromEntries(entries) as SharedSettings;
}

/** Plans the record that a new host needs if the cluster does not stretch its secret, despite the prefix. */
export function planLiteralSecret(
  { state_dir: stateDir }: Pick<Config, "state_dir">,
  offer: JoinResponse,
  encoded: string,
): PlannedFile[] {
  const secret = Uint8Array.fromBase64(encoded);
  const identity = parseSharedSettings(offer).cluster_identity;
  if (!isPassphrase(secret) || secretFingerprint(secret, identity, true) !== offer.fingerprint) return [];
  const content = formatLiteralSecrets([secret]);
  return [{ path: literalSecretsPath(stateDir), content, mode: 0o600, isUnchanged: false }];
}

/** Builds the `join` setting: the contacted member first, then other seed nodes as fallbacks. */
export function formatSeeds(contacted: string, { seeds }: JoinResponse, port: number): string {
  const omitDefaultPort = (seed: string): string =>
    parseEndpoint(seed).port === port ? parseEndpoint(seed).host : seed;
  return [...new Set([contacted, ...seeds].map(omitDefaultPort))].join(",");
}

/** Throws a NetError `conflict` if this host uses addresses in one of the cluster's ranges. */
export function checkRanges({ ranges }: JoinResponse, { l4lb_pool }: Settings, used: readonly UsedRange[]): void {
  const pool = poolPrefixes(String(l4lb_pool)).map((prefix) => ({ what: "virtual IPs", prefix }));
  const needed = [...ranges.map(({ what, prefix }) => ({ what, prefix: parsePrefix(prefix) })), ...pool];
  for (const { what, prefix } of needed) {
    const conflict = used.find((range) => overlaps(range.prefix, prefix));
    if (conflict === undefined) continue;
    throw new NetError("conflict", {
      tried: "join",
      reason: `the cluster reserves ${formatPrefix(prefix)} for ${what}, but this host uses ${conflict.by}`,
      remedy:
        "remove the conflicting address or route, or recreate the cluster with other ranges: on its first host, run " +
        `\`dcos-net leave\`, then \`dcos-net init --avoid ${formatPrefix(conflict.prefix)}\``,
    });
  }
}

function poolPrefixes(pool: string): Prefix[] {
  const [first, last] = pool.split("-");
  return first === undefined || last === undefined ? [] : prefixesBetween(parseIp(first), parseIp(last));
}

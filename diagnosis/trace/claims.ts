import { type ApiOptions, queryAgent } from "../../agent/cli/api-option.ts";
import { fetchMatches } from "../../agent/cli/workloads.ts";
import type { App } from "../../agent/feature.ts";
import { formatService } from "../../inventory/workload.ts";
import { formatIp, tryParseIp } from "../../lib/address.ts";
import { asNetError, NetError } from "../../lib/error.ts";
import { formatHost } from "../../lib/net/endpoint.ts";
import type { RefusedClaim } from "../../services/claims/api/claims.ts";
import { asWarning, type Hop } from "./hop.ts";

// The probes of a contested name reach its owner and succeed, so only the claims show that another service is refused.

export interface ClaimQuery {
  /** A hostname, a virtual IP, a task name or any name of a workload. */
  readonly host: string;
  readonly port: number | undefined;
  /** Set for a request through the layer 7 load balancer. */
  readonly path?: string | undefined;
  /** Limits the claims of a workload to this kind. */
  readonly kind?: RefusedClaim["kind"];
  /** Set if the trace should lead to the workload, so that it fails if the workload's own claim is refused. */
  readonly isStrict?: boolean;
}

const CLUSTER_SUFFIX = /\.(?:l4lb|\w+\.dcos)\.thisdcos\.directory$/;

/** Prepends a hop for each refused claim of the destination or to it, unless a hop already reports the refusal. */
export async function addClaimHops(
  app: App,
  options: ApiOptions,
  query: ClaimQuery,
  hops: readonly Hop[],
  missing: Set<string>,
): Promise<Hop[]> {
  const claims = (await queryAgent(app, options, "/v1/claims/refused?all=true").catch(asNetError)) as
    | RefusedClaim[]
    | NetError;
  if (claims instanceof NetError) {
    if (claims.code !== "unsupported") missing.add(`the owners of names are unknown: ${claims.reason ?? claims.code}`);
    return [...hops];
  }
  const services = claims.length === 0 ? [] : (await fetchMatches(app, options, query.host)).map(formatService);
  const found = selectClaims(claims, query, services).filter(
    ({ service, cause, detail }) => !hops.some(({ text }) => text.includes(service) && text.includes(cause + detail)),
  );
  const isBroken = (claim: RefusedClaim): boolean =>
    (query.isStrict === true && services.includes(claim.service)) ||
    (!claim.isServed && isRequested(claim, query) && hops.some(({ ok }) => !ok));
  return [...found.map((claim) => toHop(claim, isBroken(claim))), ...hops];
}

/** `services` are those that the destination names. An implicit claim matters only to a client that uses its name. */
export function selectClaims(
  claims: readonly RefusedClaim[],
  query: ClaimQuery,
  services: readonly string[],
): RefusedClaim[] {
  const isOwn = ({ service, isImplicit, kind }: RefusedClaim): boolean =>
    services.includes(service) && !isImplicit && (query.kind ?? kind) === kind;
  return claims.filter((claim) => isOwn(claim) || isRequested(claim, query));
}

function isRequested({ kind, name, target }: RefusedClaim, { host: word, port, path }: ClaimQuery): boolean {
  const ip = tryParseIp(word);
  const host = ip === undefined ? word.toLowerCase().replace(/\.$/, "") : formatHost(formatIp(ip));
  const short = host.replace(CLUSTER_SUFFIX, "");
  switch (kind) {
    case "route": {
      const isHost = target === host || (target.startsWith("*.") && host.endsWith(target.slice(1)));
      return isHost && (path === undefined || `${target}${path.toLowerCase()}`.startsWith(name));
    }
    case "port":
      return path !== undefined && target === `:${port}`;
    case "vip":
      return name.startsWith(port === undefined ? `${short}:` : `${short}:${port}/`);
    case "name":
      return name === short && !host.includes(".l4lb.");
  }
}

function toHop({ service, cause, detail, remedy }: RefusedClaim, isBroken: boolean): Hop {
  const text = `${service} is refused: ${cause}${detail}`;
  const hop = { hop: "claim", ok: false, text, remedy };
  return isBroken ? hop : asWarning(hop);
}

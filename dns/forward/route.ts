import { NetError } from "../../lib/error.ts";
import { formatEndpoint } from "../../lib/net/endpoint.ts";
import { type Endpoint, tryParseUpstream } from "../endpoint.ts";
import { type Name, parentName, parseName } from "../name.ts";
import type { QueryPolicy } from "./policy.ts";

/** Maximum number of upstreams per zone. */
export const MAX_UPSTREAMS = 16;

/** A domain and the upstreams that resolve it. */
export interface ForwardZone {
  /** Matches this name and its subdomains. The root (an empty name) is the default zone. */
  readonly zone: Name;
  /** Upstreams in order of preference. If empty, queries for the zone are refused. */
  readonly upstreams: readonly Endpoint[];
  /**
   * True if the upstreams were inferred rather than configured. An inferred upstream that has never responded is not
   * reported as a problem.
   */
  readonly assumed?: boolean;
  /** The assumed upstreams that no node announces, as text. Such a server may have just been turned off. */
  readonly unannounced?: readonly string[];
  /** Optional cap on the cache lifetime and on TTLs sent to clients, in seconds. */
  readonly maxTtlSeconds?: number;
  readonly policy?: QueryPolicy;
  /** Set if the upstream is systemd-resolved. */
  readonly relay?: {
    /** The endpoints to which it forwards. */
    readonly servers: readonly string[];
    /** Changes with its routing, which makes cached responses obsolete. */
    readonly revision: string;
  };
}

/** Parses `corp.example=10.0.0.1,10.0.0.2:5353`. Returns undefined for invalid input. */
export function tryParseForwardZone(text: string): ForwardZone | undefined {
  const [name = "", list = ""] = text.split(/=(.*)/s);
  const zone = parseName(name);
  const words = list.split(",").filter(Boolean);
  const upstreams = words.flatMap((word) => tryParseUpstream(word) ?? []);
  const isValid = zone !== undefined && words.length > 0 && upstreams.length === words.length;
  return isValid ? { zone, upstreams } : undefined;
}

/** Selects the forward zone for a name by longest suffix match. */
export class Routes {
  readonly #zones: ReadonlyMap<Name, ForwardZone>;

  /** If a zone is listed twice, the last entry wins. Throws a NetError `invalid` if a zone has too many upstreams. */
  constructor(zones: readonly ForwardZone[]) {
    for (const { zone, upstreams } of zones) {
      if (upstreams.length <= MAX_UPSTREAMS) continue;
      const reason = `the zone has ${upstreams.length} upstreams, but at most ${MAX_UPSTREAMS} are allowed`;
      throw new NetError("invalid", { tried: `forward zone ${zone === "" ? "." : zone}`, reason });
    }
    this.#zones = new Map(zones.map((zone) => [zone.zone, zone]));
  }

  /** Returns undefined if the name is not forwarded. */
  routeOf(name: Name): ForwardZone | undefined {
    for (let rest = name; ; rest = parentName(rest)) {
      const found = this.#zones.get(rest);
      if (found !== undefined) return found.upstreams.length === 0 ? undefined : found;
      if (rest === "") return undefined;
    }
  }

  zones(): readonly ForwardZone[] {
    return [...this.#zones.values()];
  }
}

/**
 * Throws a NetError `invalid` for the first upstream that is this server itself. `own` lists the server's endpoints
 * with wildcard addresses expanded.
 */
export function rejectSelfForwarding(zones: readonly ForwardZone[], own: readonly Endpoint[]): void {
  const localEndpoints = new Set(own.map(formatEndpoint));
  for (const { zone, upstreams } of zones) {
    const looping = upstreams.find((upstream) => localEndpoints.has(formatEndpoint(upstream)));
    if (looping === undefined) continue;
    throw new NetError("invalid", {
      tried: `forward ${zone === "" ? "external names" : `zone ${zone}`} to ${formatEndpoint(looping)}`,
      reason: "this server itself listens on that address, which would create a forwarding loop",
      remedy: "use your network's resolver as the upstream",
    });
  }
}

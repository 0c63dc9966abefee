import type { ErrorPage } from "./error-pages.ts";

/** The file paths, host capabilities and node settings for one pool's HAProxy. */
export interface HaproxyEnvironment {
  readonly config: string;
  /** The directory of map files. */
  readonly maps: string;
  /** Holds the files of a validation if the directory of `config` takes no writes. */
  readonly spareDirectory?: string;
  /** The current worker's socket, used to update servers and routes. */
  readonly runtimeSocket: string;
  /** The master process's socket, used for reloads. */
  readonly masterSocket: string;
  /** The user that workers run as. If undefined, they inherit the master's user. */
  readonly user: string | undefined;
  readonly errorPages?: readonly ErrorPage[];
  /** True if the host supports IPv6. */
  readonly ipv6: boolean;
  /** Returns the current default for `Backend.timeoutMs`, if the operator has set one. */
  readonly timeoutMs?: () => number | undefined;
  /** Returns true if a response rule can change a timeout. */
  readonly hasResponseTimeouts?: () => boolean;
  readonly forwarding?: Forwarding;
  readonly oldWorkers?: OldWorkerLimits;
}

/** The handling of requests that have passed through another proxy. */
export interface Forwarding {
  /** The prefixes of proxies that report the client's address. */
  readonly trustedProxies: readonly string[];
  /** If set, the proxies use the PROXY protocol on these ports. Otherwise they use `X-Forwarded-*` headers. */
  readonly proxyProtocolPorts?: readonly number[];
  /** Keeps any client's `X-Forwarded-Proto` header, as marathon-lb does. */
  readonly keepsProto: boolean;
}

/** Limits on the workers that still serve connections from before a reload. A value of 0 means no limit. */
export interface OldWorkerLimits {
  readonly drainMs: number;
  /** The number of reloads that a worker survives. */
  readonly count: number;
}

/** The map files that HAProxy uses to route requests. */
export const MAPS = ["routes", "loose", "wildcards", "applications", "challenges", "certified"] as const;
export type MapName = (typeof MAPS)[number];

export function mapFile({ maps }: Pick<HaproxyEnvironment, "maps">, name: MapName): string {
  return `${maps}/${name}.map`;
}

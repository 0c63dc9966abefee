import type { ErrorPage } from "./error-pages.ts";

/** The file paths and host capabilities for one pool's HAProxy. */
export interface HaproxyEnvironment {
  readonly config: string;
  /** The directory of map files. */
  readonly maps: string;
  /** The current worker's socket, used to update servers and routes. */
  readonly runtimeSocket: string;
  /** The master process's socket, used for reloads. */
  readonly masterSocket: string;
  /** The user that workers run as. If undefined, they inherit the master's user. */
  readonly user: string | undefined;
  readonly errorPages?: readonly ErrorPage[];
  /** True if the host supports IPv6. */
  readonly ipv6: boolean;
  /** The listener for statistics and metrics. Undefined if disabled. */
  readonly statistics: { readonly address: string; readonly port: number } | undefined;
}

/** The map files that HAProxy uses to route requests. */
export const MAPS = ["routes", "loose", "wildcards", "applications", "challenges"] as const;
export type MapName = (typeof MAPS)[number];

export function mapFile({ maps }: Pick<HaproxyEnvironment, "maps">, name: MapName): string {
  return `${maps}/${name}.map`;
}

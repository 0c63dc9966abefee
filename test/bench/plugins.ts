import { existsSync } from "node:fs";
import { join, resolve } from "node:path";

/** The reference plugins as Debian installs them. */
export const REFERENCE = "/usr/lib/cni";

/**
 * The plugins under test: OUR_PLUGINS if set, otherwise the build output. To check the harness for bias, point it at a
 * copy of the reference plugins; every ratio should be close to 1.
 */
export const DCOS_NET_PLUGINS = process.env["OUR_PLUGINS"] ?? resolve(import.meta.dir, "../../dist/cni");

/** One plugin call of a chain. */
export interface Step {
  /** Path of the executable. */
  readonly plugin: string;
  /** Network configuration, without name, cniVersion and prevResult. */
  readonly config: { readonly type: string; readonly ipam?: object };
}

export interface NetworkOptions {
  readonly masquerade: boolean;
  /** The host port that forwards to container port 80. */
  readonly hostPort?: number;
}

/**
 * Returns the plugin chain that attaches a container: `dcos` alone if `directory` contains it, otherwise `bridge`
 * followed by `portmap`.
 */
export function chainOf(directory: string, { masquerade, hostPort }: NetworkOptions): Step[] {
  const all = existsSync(join(directory, "dcos"));
  const ports = {
    capabilities: { portMappings: true },
    runtimeConfig: { portMappings: [{ hostPort, containerPort: 80, protocol: "tcp" }] },
  };
  const bridge = {
    bridge: "bench0",
    isGateway: true,
    ipMasq: masquerade,
    ipam: { type: "host-local", ranges: [[{ subnet: "10.88.0.0/16" }]], routes: [{ dst: "0.0.0.0/0" }] },
  };
  if (all) {
    const config = hostPort === undefined ? bridge : { ...bridge, ...ports };
    return [{ plugin: join(directory, "dcos"), config: { type: "dcos", ...config } }];
  }
  const first = { plugin: join(directory, "bridge"), config: { type: "bridge", ...bridge } };
  if (hostPort === undefined) return [first];
  return [first, { plugin: join(directory, "portmap"), config: { type: "portmap", ...ports } }];
}

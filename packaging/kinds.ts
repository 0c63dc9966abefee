/** The inputs of one package build. */
export interface PackageOptions {
  readonly arch: Arch;
  readonly executable: string;
  /** Orders packages of the same version; higher is newer. */
  readonly revision: number;
  /** The level of compression from 0 (none) to 9. It takes most of the build time, so tests use 0 or 1. */
  readonly compression: number;
  /** An empty scratch directory. */
  readonly work: string;
  /** The output directory. */
  readonly to: string;
}

export const ARCHES = ["x64", "arm64"] as const;
export type Arch = (typeof ARCHES)[number];
/** Container images use the same names. */
export const DEBIAN_ARCHITECTURES = { x64: "amd64", arm64: "arm64" } as const;

/** The long description in package metadata. Debian limits its lines to 79 characters. */
export const DESCRIPTION = `dcos-net connects containers across hosts with a VXLAN overlay network. It
provides DNS service discovery, layer 4 load balancing with virtual IPs, and
layer 7 load balancing with HAProxy. This package contains the node agent, a
Docker network driver, and CNI plugins for Podman, containerd and Mesos.`;

import type { Kernel } from "../../../kernel/kernel.ts";
import type { Dataplane } from "../../../l4lb/dataplane.ts";
import type { Scheduler } from "../../../l4lb/service.ts";

/** Adapts a data plane to the shared suite in vip-behaviour.ts. */
export interface VipHarness {
  /** The kernel runs in user mode, where traffic is too slow for most cases of `make test`. */
  readonly isEmulated?: boolean;
  readonly name: string;
  /** Returns the reason the data plane cannot run on this machine, or undefined if it can. */
  unavailable(): string | undefined;
  /** Opens the data plane. Instances on the same node share kernel state. `cgroup` comes from `openCgroup`. */
  open(node: Kernel, cgroup: string | undefined): Dataplane;
  /** Maximum backends per service, for schedulers that have a limit. */
  readonly balances?: Partial<Record<Scheduler, number>>;
  /** Overrides the number of connections in the port reuse test. */
  readonly connections?: number;
  /** False if the counters can miss a connection that immediately reuses a source port. */
  readonly countsReused?: false;
  /** True if backends see the node's address instead of a container's. */
  readonly masqueradesAll?: true;
  /** True if a UDP backend on the node sees the node as its client. */
  readonly translatesLocalUdp?: true;
  /** True if `open` passes `isExclusiveInSuite` to the data plane. */
  readonly sharesAddresses?: true;
  /** True for IPVS without nftables, where a service without backends on a shared IPv4 address drops connections. */
  readonly dropsSharedIpv4?: true;
  /** Creates the cgroup for test processes. Only socket-level data planes need one. */
  openCgroup?(): { readonly path: string; close(): void };
  /**
   * Foreign changes that the data plane must repair. Each is applied while `tcp 11.0.0.1:80` and `tcp [fd11::1]:80`
   * exist with three backends each.
   */
  readonly damages: readonly VipDamage[];
  /** Creates and dumps foreign objects. The data plane must leave the dump unchanged. */
  readonly foreign: { make(node: Kernel): void; look(node: Kernel): string };
  /**
   * Dumps the data plane's kernel state, except links, addresses, routes and rules. The dump must be the same before
   * `prepare` and after `remove`.
   */
  left(node: Kernel): string;
}

export interface VipDamage {
  readonly what: string;
  do(node: Kernel): void;
}

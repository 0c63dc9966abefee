import type { Cluster, ClusterNode } from "../../../../cluster/networks/cluster.ts";
import type { Kernel, Link } from "../../../../kernel/kernel.ts";
import { currentAddresses, currentLinks } from "../../../../kernel/listings.ts";
import { ManagedTable } from "../../../../kernel/packet-path/drift/managed-table.ts";
import { TC_PRIORITIES } from "../../../../kernel/packet-path/identifiers.ts";
import { findFilteredLinks, setRangeFilter } from "../../../../kernel/range-filter/range-filter.ts";
import { memoUntilChange } from "../../../../lib/collections/memo.ts";
import { messageOf } from "../../../../lib/error.ts";
import type { Log } from "../../../../lib/log.ts";
import { listUplinks } from "../../../underlay.ts";
import { buildBarrierTable, listPrivateRanges } from "../../barrier-table.ts";
import { ENCRYPTION_TABLE, type EncryptionProblem } from "../../model.ts";
import { listUnderlayAddresses } from "../../routing.ts";

const FILTER_REMEDY = `use Linux 4.5 or later with sch_ingress and cls_bpf, and leave tc filter priority ${TC_PRIORITIES.rangeFilter} free`;

/**
 * Keeps unencrypted container traffic off the uplinks while encryption is required. The traffic filters survive a
 * ruleset flush. New containers wait for the nftables table.
 */
export class PlaintextBarrier {
  problem: EncryptionProblem | undefined;
  readonly #kernel: Kernel;
  readonly #log: Log;
  readonly #findUplinks: (self: ClusterNode) => Link[];
  readonly #table: ManagedTable;
  #isRemoved = false;

  constructor(kernel: Kernel, log: Log) {
    this.#kernel = kernel;
    this.#log = log;
    this.#findUplinks = memoUntilChange(kernel, (self) => findUplinks(kernel, self));
    this.#table = new ManagedTable(kernel.nftables, ENCRYPTION_TABLE);
  }

  get isRemoved(): boolean {
    return this.#isRemoved;
  }

  /** Sets up or repairs the barrier. Call this only after the overlay has added the routes for the cluster. */
  raise(cluster: Cluster, self: ClusterNode): void {
    this.#isRemoved = false;
    this.problem = undefined;
    let uplinks: Link[] = [];
    this.#attempt(FILTER_REMEDY, () => {
      uplinks = this.#findUplinks(self);
      filterUplinks(this.#kernel, this.#log, cluster, self, uplinks);
    });
    this.#attempt("install libnftables and load nf_tables; no container can start until then", () => {
      const names = uplinks.map(({ name }) => name);
      this.#table.put(buildBarrierTable(cluster, self, names));
    });
  }

  remove(): void {
    if (this.#isRemoved) return;
    this.problem = undefined;
    this.#attempt("check the agent's log; the agent retries automatically", () => {
      this.#table.put([]);
      for (const { remove } of listUplinkFilters(this.#kernel)) remove();
      this.#isRemoved = true;
    });
  }

  #attempt(remedy: string, action: () => void): void {
    try {
      action();
    } catch (error) {
      this.problem = { cause: `the filter for unencrypted packets is not in sync: ${messageOf(error)}`, remedy };
    }
  }
}

/** Makes the uplinks drop every packet from or to an overlay address or a tunnel address. */
export function filterUplinks(
  kernel: Kernel,
  log: Log,
  cluster: Cluster,
  self: ClusterNode,
  uplinks: readonly Link[] = findUplinks(kernel, self),
): void {
  const changed = uplinks.filter((link) => setRangeFilter(kernel, link, listPrivateRanges(cluster, self)));
  if (changed.length > 0) log.info("traffic filter set", { links: changed.map(({ name }) => name) });
}

/** Lists the traffic filters, including those of former uplinks. */
export function listUplinkFilters(kernel: Kernel): { readonly what: string; readonly remove: () => void }[] {
  return findFilteredLinks(kernel, kernel.links()).map((link) => ({
    what: `traffic filter of ${link.name}`,
    remove: () => void setRangeFilter(kernel, link, []),
  }));
}

function findUplinks(kernel: Kernel, self: ClusterNode): Link[] {
  const own = listUnderlayAddresses(self).map(({ ip }) => ip);
  return listUplinks(own, { links: currentLinks(kernel), addresses: currentAddresses(kernel) });
}

import { EXCLUSIVE_SCOPE } from "../cluster/networks/scope.ts";
import { planCniFileChanges } from "../cni/managed-files.ts";
import type { Kernel, Operation } from "../kernel/kernel.ts";
import { ManagedTable } from "../kernel/packet-path/drift/managed-table.ts";
import type { Files } from "../lib/storage/files.ts";
import { ISOLATION_TABLE } from "./isolation.ts";
import { observe, readHostNetwork } from "./observe.ts";
import { isOwnLink, planOverlay } from "./plan.ts";
import type { DesiredState } from "./table.ts";

/** Overlay resources left on a node that should have none. */
export interface OverlayLeftovers {
  /** Paths of CNI configuration files. */
  readonly files: readonly string[];
  /** Names of bridges that still have containers attached. */
  readonly inUse: readonly string[];
  /** Operations that remove links, addresses, rules and routes, except bridges in use. */
  readonly operations: readonly Operation[];
  /** True if the isolation table exists. */
  readonly isolation: boolean;
}

/** The desired state of a node without overlays. */
const EMPTY_STATE: DesiredState = {
  vtep: undefined,
  bridges: [],
  flatBridges: [],
  addresses: new Map(),
  rules: new Map(),
  routes: new Map(),
  neighbors: new Map(),
  fdb: new Map(),
  sysctls: [],
  isolation: [],
  networks: [],
  allocated: [],
  claimed: [],
  mtu: { mtu: 0, reason: "no overlay" },
  omitted: [],
  scope: EXCLUSIVE_SCOPE,
};

/** Finds leftover resources by their ownership markers. Read-only, and needs no cluster data. */
export function findOverlayLeftovers(kernel: Kernel, files: Files, cniDir: string): OverlayLeftovers {
  const hostNetwork = readHostNetwork(kernel);
  const isolation = new ManagedTable(kernel.nftables, ISOLATION_TABLE).exists();
  const { links, local, peers } = planOverlay(EMPTY_STATE, observe(kernel, hostNetwork, EMPTY_STATE, "absent"));
  const linksToDelete = new Set(links.flatMap((operation) => (operation.do === "link.delete" ? operation.dev : [])));
  return {
    files: planCniFileChanges(files, cniDir, new Map()).remove,
    inUse: hostNetwork.links.filter((link) => isOwnLink(link) && !linksToDelete.has(link.name)).map(({ name }) => name),
    operations: [...links, ...local, ...peers],
    isolation,
  };
}

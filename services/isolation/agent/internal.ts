import type { Overlay } from "../../../cluster/networks/cluster.ts";
import type { InternalNetworks } from "../../../dns/confinement.ts";
import type { FactView } from "../../../facts/view.ts";
import type { RegisteredTask, TaskPort } from "../../../inventory/task.ts";
import type { Inventory, Workload } from "../../../inventory/workload.ts";
import { parseTaskVips } from "../../../l4lb/declare.ts";
import { FAMILIES, firstAddress, formatIp, formatPrefix, type Prefix, parseIp } from "../../../lib/address.ts";
import type { Cancel } from "../../../lib/clock.ts";
import { VIP_ZONE } from "../../../lib/dcos/names.ts";
import type { ServiceEntry, ServiceSets } from "../../../overlay/service-sets.ts";

const OWNER = "workload ";
const ALL_FAMILIES = new Set(FAMILIES);

interface Network extends Pick<Overlay, "name"> {
  readonly project: string | undefined;
  readonly ranges: readonly Prefix[];
}

/** The access that one workload has from an internal network, and grants to such networks. */
interface Access {
  readonly entries: readonly ServiceEntry[];
  /** The names of virtual IPs, each with the network that may use it. Without a network, the name is shared. */
  readonly names: readonly { readonly name: string; readonly network?: string }[];
}

export interface InternalAccessOptions {
  readonly sets: Pick<ServiceSets, "put" | "removeOwners" | "commit">;
  readonly view: Pick<FactView, "snapshot" | "subscribe">;
  readonly self?: string | undefined;
  /** Can be called from a view subscriber, and before the change is complete. */
  readonly onChange?: (() => void) | undefined;
}

/**
 * Decides which virtual IPs the containers of each internal network can use and resolve: those whose task is on that
 * network, belongs to its project, or is shared. Idle while there is no internal network.
 */
export class InternalAccess {
  readonly #options: InternalAccessOptions;
  readonly #access = new Map<string, Access>();
  #networks: readonly Network[] = [];
  #unsubscribe: Cancel | undefined;
  #described: InternalNetworks | undefined;

  constructor(options: InternalAccessOptions) {
    this.#options = options;
  }

  /** Call `ServiceSets.commit` or `fill` afterward. */
  follow(overlays: readonly Overlay[]): void {
    const { sets, view } = this.#options;
    const networks = overlays.flatMap(({ name, project, internal, v4, v6 }) =>
      internal === true ? { name, project, ranges: [v4, v6].flatMap((range) => range?.subnet ?? []) } : [],
    );
    if (Bun.deepEquals(networks, this.#networks)) return;
    this.stop();
    sets.removeOwners(OWNER);
    this.#networks = networks;
    this.#noteChange();
    if (networks.length === 0) return;
    let known = view.snapshot().inventory;
    for (const workload of listCandidates(known, this.#options.self)) this.#put(workload.id, workload);
    this.#unsubscribe = view.subscribe((_, { inventory }) => {
      for (const id of inventory.since(known)) this.#put(id, inventory.get(id));
      known = inventory;
      sets.commit();
    });
  }

  stop(): void {
    this.#unsubscribe?.();
    this.#unsubscribe = undefined;
    if (this.#networks.length > 0) this.#noteChange();
    this.#networks = [];
    this.#access.clear();
  }

  /** Returns the same object until the result may have changed. */
  describe(): InternalNetworks {
    if (this.#described !== undefined) return this.#described;
    const all = [...this.#access.values()];
    const names = Map.groupBy(
      all.flatMap((each) => each.names),
      ({ network }) => network,
    );
    const listNames = (network?: string) => [...new Set(names.get(network)?.map(({ name }) => name))].sort();
    const listClients = (wanted: ServiceEntry["kind"]) =>
      all.flatMap(({ entries }) => entries.flatMap(({ kind, ip }) => (kind === wanted ? formatIp(ip) : []))).sort();
    this.#described = {
      networks: this.#networks.map(({ name, ranges }) => ({
        overlay: name,
        ranges: ranges.map(formatPrefix),
        vipNames: listNames(name),
      })),
      sharedNames: listNames(),
      routed: listClients("routed"),
      confined: listClients("confined"),
    };
    return this.#described;
  }

  #noteChange(): void {
    this.#described = undefined;
    this.#options.onChange?.();
  }

  #put(id: string, workload: Workload | undefined): void {
    const access = workload && this.#assess(workload);
    if (Bun.deepEquals(access, this.#access.get(id))) return;
    if (access === undefined) this.#access.delete(id);
    else this.#access.set(id, access);
    this.#options.sets.put(OWNER + id, access?.entries ?? []);
    this.#noteChange();
  }

  #assess(workload: Workload): Access | undefined {
    const { group, addresses, tasks, node } = workload;
    const isLocal = node === this.#options.self;
    const related = this.#networks.filter(
      ({ name, project }) => project === group || addresses.some(({ network }) => network === name),
    );
    const grants = tasks.flatMap((task) => task.body.ports.map((port) => grantPort(task, port, related, isLocal)));
    const entries = [...grants.flatMap((each) => each.entries), ...(isLocal ? this.#listClients(workload) : [])];
    const names = grants.flatMap((each) => each.names);
    return entries.length + names.length === 0 ? undefined : { entries, names };
  }

  #listClients({ addresses, container }: Workload): ServiceEntry[] {
    const onOverlays = addresses.filter(({ scope }) => scope === "overlay");
    const own = onOverlays.filter(({ network }) => this.#networks.some(({ name }) => name === network));
    const hasOtherGateway = container?.otherNetworks?.some(({ hasGateway }) => hasGateway) === true;
    const kind = own.length < onOverlays.length || hasOtherGateway ? "routed" : "confined";
    return own.map(({ address }) => ({ kind, ip: parseIp(address) }));
  }
}

/** Visits the workloads that can have any access, without the cost of the others. Some are visited twice. */
function* listCandidates(inventory: Inventory, self: string | undefined): Generator<Workload> {
  yield* inventory.containers();
  for (const task of inventory.registrations.values())
    if (task.owner === self || task.body.ports.some(({ vips }) => vips.length > 0)) yield inventory.ofTask(task);
}

function grantPort(task: RegisteredTask, port: TaskPort, related: readonly Network[], isLocal: boolean): Access {
  const isShared = port.balance?.shared === "true" && port.balance.isImplied !== true;
  if (port.vips.length === 0 || !(isShared || related.length > 0)) return { entries: [], names: [] };
  const single = { ...task, body: { ...task.body, ports: [port] } };
  // The data plane reaches a local task either directly or at its host port.
  const memberships = [false, ...(isLocal ? [true] : [])].flatMap(
    (isOwn) => parseTaskVips(single, isOwn, ALL_FAMILIES).memberships,
  );
  const names = memberships.flatMap(({ vip: { host } }) => (host.kind === "name" ? `${host.name}.${VIP_ZONE}` : []));
  const backends = memberships.flatMap(({ vip: { protocol }, endpoints }) =>
    endpoints.map((endpoint) => ({ ...endpoint, protocol })),
  );
  if (isShared)
    return { entries: backends.map((each) => ({ kind: "offered", ...each })), names: names.map((name) => ({ name })) };
  const ranges = related.flatMap((network) => network.ranges);
  return {
    entries: backends.flatMap((each) =>
      ranges
        .filter(({ ip }) => ip.family === each.ip.family)
        .map((range): ServiceEntry => ({ kind: "related", network: firstAddress(range), ...each })),
    ),
    names: related.flatMap((network) => names.map((name) => ({ name, network: network.name }))),
  };
}

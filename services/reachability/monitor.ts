import type { Cluster } from "../../cluster/networks/cluster.ts";
import type { FactChange, FactView } from "../../facts/view.ts";
import type { HostState } from "../../inventory/reachable.ts";
import { TunnelAlerts } from "./alerts.ts";
import { HostProbes, type HostsInput } from "./hosts.ts";
import { MAX_PEERS_PER_ROUND } from "./prober.ts";
import type { ProbeHost } from "./sockets.ts";
import { type SavedCheck, type Targets, TaskProbes } from "./task-probes.ts";
import { selectTarget } from "./task-targets.ts";

/** The results that a restarted agent needs. It must neither withdraw working tasks nor restore dead ones. */
export interface SavedResults {
  readonly hosts: readonly (readonly [string, HostState])[];
  readonly checks: readonly SavedCheck[];
}

export interface MonitorOptions extends ProbeHost {
  readonly view: FactView;
  readonly saved: SavedResults | undefined;
  readonly save: (results: SavedResults) => void;
  readonly publishSilentPeers: (ids: readonly string[] | undefined) => void;
  /** Returns true if a network policy would refuse or record a probe of a container address. */
  readonly isRestricted: (address: string) => boolean;
  /** Called if a socket cannot be opened. The paths of that socket then count as not probed. */
  readonly onError: (error: unknown) => void;
}

export interface MonitorInput extends Omit<HostsInput, "isCurrent"> {
  readonly cluster: Cluster | undefined;
  /** False while tasks or policies may still be missing after the start. */
  readonly isComplete: boolean;
}

/** Probes the hosts and containers of other nodes, and tells the view which of them are reachable. */
export class ReachabilityMonitor {
  readonly hosts: HostProbes;
  readonly #options: MonitorOptions;
  readonly #tasks: TaskProbes;
  readonly #alerts: TunnelAlerts;
  #savedHosts: SavedResults["hosts"];

  constructor(options: MonitorOptions) {
    const { saved = { hosts: [], checks: [] }, onError } = options;
    this.#options = options;
    this.#savedHosts = saved.hosts;
    this.hosts = new HostProbes(options, saved.hosts, onError);
    this.#tasks = new TaskProbes(options, saved.checks, onError);
    this.#alerts = new TunnelAlerts(options.clock, options.publishSilentPeers);
  }

  /** Runs one round of probes. */
  tick({ peers, cluster, tunnel, underlay, suspects: missed, isComplete }: MonitorInput): void {
    const { view, save } = this.#options;
    const { hosts } = this;
    const { isCurrent } = view;
    const { nodes } = view.snapshot();
    const suspects = new Set([...missed, ...TunnelAlerts.listSuspects(nodes)]);
    const known = new Set(hosts.watched);
    const updated = [...hosts.tick({ peers, tunnel, underlay, suspects, isCurrent })];
    const watched = new Map(
      hosts.watched.values().map((node) => [node, { host: hosts.stateOf(node), isCurrent: isCurrent(node) }]),
    );
    const taskChanges = this.#tasks.tick({
      watched,
      listTargets: isComplete ? (node) => this.#listTargets(node, cluster) : undefined,
      tunnel: tunnel?.from,
      underlay,
      nodeCount: peers.size + 1,
    });
    const hostChanges = updated.map((owner): FactChange => ({ type: "host", owner, state: hosts.stateOf(owner) }));
    if (hostChanges.length + taskChanges.length > 0) view.apply([...hostChanges, ...taskChanges]);

    const isNews = (node: string): boolean => !known.has(node) && !suspects.has(node) && isCurrent(node);
    this.#alerts.update(peers.size > MAX_PEERS_PER_ROUND ? [...watched.keys()].filter(isNews) : [], nodes);

    const states = [...watched].flatMap(([node, { host }]) => (host === undefined ? [] : [[node, host] as const]));
    if (taskChanges.length === 0 && Bun.deepEquals(states, this.#savedHosts)) return;
    this.#savedHosts = states;
    save({ hosts: states, checks: this.#tasks.save() });
  }

  stop(): void {
    this.hosts.stop();
    this.#tasks.stop();
  }

  #listTargets(node: string, cluster: Cluster | undefined): Targets {
    const { view, isRestricted } = this.#options;
    const addresses = view.snapshot().nodes.get(node)?.fact.body.addresses ?? [];
    const subnets = cluster?.nodes.find(({ name }) => name === node)?.subnets;
    return view.listHosted(node).flatMap((fact) => {
      const target = selectTarget(fact, { node, addresses, subnets, cluster, isRestricted });
      return target === undefined ? [] : [[fact.key, target] as const];
    });
  }
}

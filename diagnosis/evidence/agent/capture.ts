import type { Kernel, Netns } from "../../../kernel/kernel.ts";
import { type Drop, type DropLayout, DropTrace } from "../../../kernel/trace/drop-trace.ts";
import type { Packet, PacketFilter } from "../../../kernel/trace/events.ts";
import { RuleTrace, type TraceResult } from "../../../kernel/trace/rule-trace.ts";
import { messageOf } from "../../../lib/error.ts";
import { matchAttempt, matchCarriers, selectAttempt } from "../attempt.ts";
import type { CapturedFlow, ConditionEvent, NamespaceEvidence, NodeCapture } from "../model.ts";
import { listInspections } from "./conditions.ts";
import type { AttachedContainer } from "./containers.ts";
import type { Scene, Site } from "./scene.ts";

/** Each traced container adds a table and two sockets. */
export const MAX_TRACED_CONTAINERS = 4;
/** Includes the host and the containers that are opened only to read their state. */
const MAX_SITES = 12;

export interface CaptureOptions {
  readonly kernel: Kernel;
  readonly table: string;
  readonly flow: CapturedFlow;
  readonly servers: readonly string[];
  readonly containers: readonly AttachedContainer[];
  /** The layout, or the reason that the kernel has none. */
  readonly dropLayout: DropLayout | string;
  readonly listWorkloadAddresses: Scene["listWorkloadAddresses"];
}

/** An open namespace of a capture. */
interface OpenSite extends Site {
  readonly netns: Netns;
  readonly conditions: ConditionEvent[];
  events: Site["events"];
  isTraced: boolean;
  watchesNat: boolean;
  trace?: RuleTrace | undefined;
  result?: TraceResult | undefined;
}

/** A capture on this node: in the host's namespace and in the containers at the flow's ends. */
export class LocalCapture {
  readonly #options: CaptureOptions;
  readonly #limits: string[] = [];
  readonly #host: OpenSite;
  readonly #sites: OpenSite[];
  #drops: DropTrace | undefined;

  /** A part that the kernel does not support becomes a limit in the result. */
  constructor(options: CaptureOptions) {
    const { kernel, table, flow, servers, containers, dropLayout } = options;
    this.#options = options;
    const filter: PacketFilter = {
      family: (flow.source ?? flow.destination ?? "").includes(":") ? 6 : 4,
      protocol: flow.protocol,
      port: flow.sourcePort,
      serverPorts: [...new Set([flow.destinationPort ?? [], flow.serverPorts ?? []].flat())],
      client: flow.source,
      tunnelPorts: [...new Set(kernel.links().flatMap(({ vxlan }) => vxlan?.port ?? []))].slice(0, 4),
    };
    this.#host = createSite(kernel, kernel.netns());
    this.#sites = [this.#host];
    this.#host.trace = this.#attempt("no nftables trace", () => new RuleTrace(kernel, { table, filter, isHost: true }));
    if (this.#host.trace?.tracesBridges === false) this.#limits.push("the kernel lacks nftables' bridge family");
    const ends = [flow.source, flow.destination, ...servers].flatMap((address) =>
      containers.filter(({ addresses }) => address !== undefined && addresses.includes(address)),
    );
    const wanted = new Set([...containers.filter(({ name }) => name !== undefined), ...ends]);
    for (const container of [...wanted].slice(0, MAX_TRACED_CONTAINERS)) {
      this.#attempt(`no nftables trace in container ${container.name ?? container.addresses[0]}`, () => {
        const site = this.#open(container);
        if (site === undefined) return;
        site.trace = new RuleTrace(site.kernel, { table, filter: { ...filter, tunnelPorts: [] }, isHost: false });
      });
    }
    if (typeof dropLayout === "string") this.#limits.push(`no drop reasons: ${dropLayout}`);
    else this.#drops = this.#attempt("no drop reasons", () => new DropTrace(dropLayout, filter));
  }

  /** Ends the capture and returns its events. `attempt` is the client's port, if another node has selected one. */
  finish(attempt?: number): NodeCapture {
    const { flow } = this.#options;
    try {
      const { drops = [], isTruncated = false } = this.#attempt("no drop reasons", () => this.#drops?.finish()) ?? {};
      if (isTruncated) this.#limits.push("some drop reasons were lost");
      const seen = this.#sites.flatMap(({ trace }) => this.#attempt("no nftables trace", () => trace?.read()) ?? []);
      const sourcePort = flow.sourcePort ?? attempt ?? selectAttempt(flow, seen);
      const isOfAttempt = flow.sourcePort === undefined ? matchAttempt(seen, sourcePort) : () => true;
      // A tunnel packet that this node did not unpack may carry any attempt.
      const mayCarry = matchCarriers(seen, sourcePort);
      const isSelected = (packet: Packet) => mayCarry(packet) || isOfAttempt(packet);
      for (const site of this.#sites) {
        site.result = this.#attempt("no nftables trace", () => site.trace?.finish(isSelected));
        // The tracepoint reports the drops of all namespaces, including those that are not part of this node.
        site.events = [...(site.result?.events ?? []), ...selectDrops(site, drops, isSelected)];
        site.isTraced = site.result !== undefined;
        site.watchesNat = site.result?.watchesNat ?? false;
      }
      this.#inspect({ ...flow, sourcePort }, (site) => selectDrops(site, drops, isSelected));
      return { sourcePort, namespaces: this.#sites.map((site) => this.#describe(site)), limits: this.#limits };
    } finally {
      this.close();
    }
  }

  close(): void {
    this.#drops?.close();
    for (const { kernel, netns, container, trace } of this.#sites.splice(0)) {
      this.#attempt("the temporary table was not removed", () => trace?.close());
      if (container !== undefined) kernel.close();
      netns.close();
    }
  }

  /** Returns undefined if the container has exited, or if too many are open. */
  #open(container: AttachedContainer): OpenSite | undefined {
    const known = this.#sites.find((site) => site.container === container);
    if (known !== undefined || this.#sites.length >= MAX_SITES) return known;
    const netns = this.#host.kernel.openNetns(container.path);
    if (netns?.id !== container.id) return void netns?.close();
    const site = { ...createSite(this.#host.kernel.within(netns), netns), container };
    this.#sites.push(site);
    return site;
  }

  #inspect(flow: CapturedFlow, listDrops: (site: OpenSite) => Site["events"]): void {
    const { containers, listWorkloadAddresses } = this.#options;
    const open = (container: AttachedContainer) => {
      const site = this.#open(container);
      if (site !== undefined && site.trace === undefined) site.events = listDrops(site);
      return site;
    };
    for (const inspect of listInspections({
      flow,
      host: this.#host,
      sites: this.#sites,
      containers,
      open,
      listWorkloadAddresses,
    }))
      for (const [where, event] of this.#attempt("the last point was not examined", inspect) ?? [])
        this.#sites.find((site) => site === where)?.conditions.push(event);
  }

  #describe({ container, result, isTraced, events, conditions }: OpenSite): NamespaceEvidence {
    return {
      container: container && { name: container.name ?? this.#pickAddress(container), netns: container.path },
      isTraced,
      isTruncated: result?.isTruncated ?? false,
      events: [...events, ...conditions],
      neighborDrops: result?.neighborDrops,
    };
  }

  #pickAddress({ addresses }: AttachedContainer): string {
    const { source, destination = "" } = this.#options.flow;
    const isOfFamily = (address: string) => address.includes(":") === (source ?? destination).includes(":");
    return addresses.find(isOfFamily) ?? addresses[0] ?? "without address";
  }

  #attempt<T>(consequence: string, action: () => T): T | undefined {
    try {
      return action();
    } catch (error) {
      this.#limits.push(`${consequence}: ${messageOf(error)}`);
      return undefined;
    }
  }
}

function createSite(kernel: Kernel, netns: Netns): OpenSite {
  return { kernel, netns, events: [], conditions: [], isTraced: false, watchesNat: false };
}

function selectDrops({ netns }: OpenSite, drops: readonly Drop[], isSelected: (packet: Packet) => boolean) {
  return drops.flatMap(({ netns: inode, event }) =>
    netns.id.endsWith(`:${inode}`) && isSelected(event.packet) ? event : [],
  );
}

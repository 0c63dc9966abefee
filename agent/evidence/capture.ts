import { matchAttempt, selectAttempt } from "../../diagnosis/evidence/attempt.ts";
import type { CapturedFlow, EvidenceEvent, NamespaceEvidence, NodeCapture } from "../../diagnosis/evidence/model.ts";
import { findLastSighting } from "../../diagnosis/evidence/route.ts";
import type { Kernel, Netns } from "../../kernel/kernel.ts";
import { type Drop, type DropLayout, DropTrace } from "../../kernel/trace/drop-trace.ts";
import type { Packet, PacketFilter } from "../../kernel/trace/events.ts";
import { RuleTrace, type TraceResult } from "../../kernel/trace/rule-trace.ts";
import { messageOf } from "../../lib/error.ts";
import { inspectFilters, inspectHost, inspectServer } from "./conditions.ts";
import type { AttachedContainer } from "./containers.ts";

/** Each traced container adds a table and two sockets. */
export const MAX_TRACED_CONTAINERS = 4;

export interface CaptureOptions {
  readonly kernel: Kernel;
  readonly table: string;
  readonly flow: CapturedFlow;
  readonly servers: readonly string[];
  readonly containers: readonly AttachedContainer[];
  /** The layout, or the reason that the kernel has none. */
  readonly dropLayout: DropLayout | string;
}

/** An open namespace of a capture. */
interface Site {
  readonly kernel: Kernel;
  readonly netns: Netns;
  readonly container?: AttachedContainer;
  trace?: RuleTrace | undefined;
  result?: TraceResult | undefined;
}

/** A capture on this node: in the host's namespace and in the containers at the flow's ends. */
export class LocalCapture {
  readonly #options: CaptureOptions;
  readonly #limits: string[] = [];
  readonly #host: Site;
  readonly #sites: Site[];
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
    this.#host = { kernel, netns: kernel.netns() };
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
      // Only the sender can tell which attempt a tunnel packet carries.
      const isSelected = (packet: Packet) => packet.isTunnel || isOfAttempt(packet);
      for (const site of this.#sites)
        site.result = this.#attempt("no nftables trace", () => site.trace?.finish(isSelected));
      // The backend of a virtual IP is known only now.
      const destination = findLastSighting(this.#host.result?.events ?? [], "request")?.packet.destination ?? "";
      const target = this.#options.containers.find(({ addresses }) => addresses.includes(destination));
      if (target !== undefined) this.#attempt("the server's container was not examined", () => this.#open(target));
      const selected = drops.filter(({ event }) => isSelected(event.packet));
      return {
        sourcePort,
        namespaces: this.#sites.map((site) => this.#describe(site, selected)),
        limits: this.#limits,
      };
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

  /** Returns undefined if the container is already open or has exited. */
  #open(container: AttachedContainer): Site | undefined {
    if (this.#sites.some((site) => site.container === container)) return undefined;
    const netns = this.#host.kernel.openNetns(container.path);
    if (netns?.id !== container.id) return void netns?.close();
    const site = { kernel: this.#host.kernel.within(netns), netns, container };
    this.#sites.push(site);
    return site;
  }

  #describe(site: Site, allDrops: readonly Drop[]): NamespaceEvidence {
    const { kernel, netns, container, result } = site;
    // The tracepoint reports the drops of all namespaces, including those that are not part of this node.
    const drops = allDrops.filter((drop) => netns.id.endsWith(`:${drop.netns}`)).map(({ event }) => event);
    const events: EvidenceEvent[] = [...(result?.events ?? []), ...drops];
    const isTruncated = result?.isTruncated ?? false;
    const conditions = this.#attempt("the last point was not examined", () => {
      const request = this.#findUnansweredRequest(site);
      return [
        ...(container === undefined ? inspectHost(kernel, events, this.#options.containers) : []),
        ...(request === undefined ? [] : inspectServer(kernel, request, this.#options.flow.protocol)),
        ...inspectFilters(kernel, drops),
      ];
    });
    return {
      container: container && { name: container.name ?? this.#pickAddress(container), netns: container.path },
      isTraced: result !== undefined,
      isTruncated,
      events: [...events, ...(isTruncated ? [] : (conditions ?? []))],
    };
  }

  #pickAddress({ addresses }: AttachedContainer): string {
    const { source, destination = "" } = this.#options.flow;
    return addresses.find((each) => each.includes(":") === (source ?? destination).includes(":")) ?? "without address";
  }

  /** Returns the request that was delivered to the namespace, unless the namespace has sent a reply. */
  #findUnansweredRequest({ container, result }: Site): Packet | undefined {
    const events = result?.events ?? this.#host.result?.events ?? [];
    const last = findLastSighting(events, "request");
    if (last?.position !== "end" || last.packet.isTunnel || findLastSighting(events, "reply")) return undefined;
    if (result !== undefined) return last.hook === "input" && last.family !== "bridge" ? last.packet : undefined;
    return last.hook === "postrouting" && container?.addresses.includes(last.packet.destination)
      ? last.packet
      : undefined;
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

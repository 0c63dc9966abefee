import { formatMac } from "../../lib/address.ts";
import { type Hook, isOwnTable, type Packet, type RuleEvent, type SeenEvent } from "./events.ts";
import { decodePacket, type PacketPattern } from "./headers.ts";
import type { TraceMessage } from "./message.ts";
import { type Checkpoint, patternChain } from "./table.ts";

const ETHERNET_BYTES = 14;

/** The state of one marked packet. */
interface MarkedPacket {
  readonly pattern: PacketPattern;
  /** The current hook by table family. With br_netfilter, the IP hooks run in the middle of a bridge hook. */
  readonly hooks: Map<string, Hook>;
  lastHook?: Hook;
  packet?: Packet | undefined;
  incoming?: string | undefined;
  outgoing?: string | undefined;
  /** The previous event, if it was a rule that accepted the packet. A NAT statement is such a rule. */
  accepted?: Omit<RuleEvent, "verdict"> | undefined;
}

type Common = Pick<RuleEvent, "packet" | "traceId" | "family" | "incoming" | "outgoing">;

/** Turns the trace messages of a namespace into the events of one capture, and ignores those of other tracers. */
export class TraceDecoder {
  readonly events: (SeenEvent | RuleEvent)[] = [];
  readonly #marked = new Map<number, MarkedPacket>();

  constructor(
    private readonly table: string,
    private readonly patterns: readonly PacketPattern[],
    private readonly checkpoints: readonly Checkpoint[],
    private readonly linkName: (index: number | undefined) => string | undefined,
  ) {}

  take(message: TraceMessage): void {
    const { traceId, family, mark } = message;
    const checkpoint =
      message.table === this.table ? this.checkpoints.find(({ chain }) => chain === message.chain) : undefined;
    if (checkpoint !== undefined) this.#mark(message, checkpoint.hook);
    const marked = this.#marked.get(traceId);
    if (marked === undefined) return;
    const isMarkChanged = (marked.packet?.mark ?? 0) !== mark;
    this.#readHeaders(marked, message);
    if (marked.packet === undefined) return;
    marked.packet = { ...marked.packet, mark: mark || undefined };
    const common = { packet: marked.packet, traceId, family, incoming: marked.incoming, outgoing: marked.outgoing };
    if (message.table !== this.table) this.#takeVerdict(marked, common, message, isMarkChanged);
    else if (message.isPolicy && checkpoint !== undefined) {
      const { hook, position, legacyTable } = checkpoint;
      marked.hooks.set(family, hook);
      marked.lastHook = hook;
      this.events.push({ type: "seen", ...common, hook, position, legacyTable });
    }
  }

  #mark({ traceId, family, jumpTarget }: TraceMessage, hook: Hook): void {
    if (jumpTarget === undefined) return;
    const pattern = this.patterns.find((_, index) => patternChain(index) === jumpTarget);
    // The kernel reuses IDs, and a tunnel packet can have the same ID as the packet that it carries.
    if (pattern === undefined) return void this.#marked.delete(traceId);
    if (this.#marked.get(traceId)?.pattern !== pattern) this.#marked.set(traceId, { pattern, hooks: new Map() });
    this.#marked.get(traceId)?.hooks.set(family, hook);
  }

  #readHeaders(marked: MarkedPacket, { family, headers }: TraceMessage): void {
    const { accepted } = marked;
    marked.accepted = undefined;
    if (headers === undefined) return;
    const packet = decodePacket(marked.pattern, headers.network, headers.transport);
    const link = family === "bridge" ? headers.link : undefined;
    const hasMac = link !== undefined && link.length >= ETHERNET_BYTES;
    marked.packet = packet && hasMac ? { ...packet, destinationMac: formatMac(link.subarray(0, 6)) } : packet;
    [marked.incoming, marked.outgoing] = [headers.incoming, headers.outgoing].map(this.linkName);
    if (accepted === undefined || packet === undefined || (packet.direction === "reply" && !packet.isTunnel)) return;
    const { source, sourcePort, destination, destinationPort } = packet;
    if (destination !== accepted.packet.destination || destinationPort !== accepted.packet.destinationPort)
      this.events.push({ ...accepted, verdict: "dnat", target: { address: destination, port: destinationPort } });
    else if (source !== accepted.packet.source)
      this.events.push({ ...accepted, verdict: "snat", target: { address: source, port: sourcePort } });
  }

  #takeVerdict(marked: MarkedPacket, common: Common, message: TraceMessage, isMarkChanged: boolean): void {
    const { table, chain, handle, verdict } = message;
    const hook = marked.hooks.get(common.family.startsWith("ip") ? "inet" : common.family) ?? marked.lastHook;
    if (hook === undefined) return;
    const event = { type: "rule", ...common, hook, table, chain, handle } as const;
    if (verdict === "drop" || verdict === "queue" || verdict === "steal") this.events.push({ ...event, verdict });
    else if (handle === undefined) return;
    else if (isMarkChanged) this.events.push({ ...event, verdict: "mark" });
    else if (verdict === "continue" && !isOwnTable(table)) this.events.push({ ...event, verdict: "alter" });
    if (verdict === "accept") marked.accepted = event;
  }
}

import { fromCString } from "../../lib/bytes.ts";
import { type Attributes, readAttributes, readU8, readU16Network } from "../attribute.ts";
import type { Message } from "../netlink.ts";
import type { Hook, Packet, RuleEvent, SeenEvent } from "./events.ts";
import { decodePacket, formatMac, type PacketPattern } from "./headers.ts";
import { type Checkpoint, patternChain } from "./table.ts";

/** Constants from linux/netfilter/nf_tables.h and linux/netfilter.h. */
const NFT_MSG_TRACE = (10 << 8) | 17;
const TRACE = {
  table: 1,
  chain: 2,
  handle: 3,
  type: 4,
  verdict: 5,
  id: 6,
  link: 7,
  network: 8,
  transport: 9,
  incoming: 10,
  outgoing: 12,
  policy: 16,
} as const;
const TYPE_POLICY = 1;
const TYPE_RULE = 3;
const VERDICT_CODE = 1;
const VERDICT_CHAIN = 2;
const VERDICTS: Readonly<Record<number, "drop" | "accept" | "queue">> = { 0: "drop", 1: "accept", 3: "queue" };
const FAMILIES: Readonly<Record<number, string>> = { 1: "inet", 2: "ip", 5: "netdev", 7: "bridge", 10: "ip6" };
const ETHERNET_BYTES = 14;

/** The state of one marked packet. The kernel sends the headers only with the first event of each base chain. */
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

/** Turns the trace messages of a namespace into the events of one capture, and ignores those of other tracers. */
export class TraceDecoder {
  readonly events: (SeenEvent | RuleEvent)[] = [];
  readonly #marked = new Map<number, MarkedPacket>();

  constructor(
    private readonly table: string,
    private readonly patterns: readonly PacketPattern[],
    private readonly checkpoints: readonly Checkpoint[],
    private readonly linkName: (index: number) => string | undefined,
  ) {}

  take({ type, payload }: Message): void {
    if (type !== NFT_MSG_TRACE) return;
    const attributes = readAttributes(payload, 4);
    const traceId = readNumber(attributes, TRACE.id) ?? 0;
    const family = FAMILIES[readU8(payload)] ?? "unknown";
    const isOwn = readText(attributes, TRACE.table) === this.table;
    if (isOwn) this.#mark(traceId, family, attributes);
    const marked = this.#marked.get(traceId);
    if (marked === undefined) return;
    this.#readHeaders(marked, family, attributes);
    const { packet, incoming, outgoing } = marked;
    if (packet === undefined) return;
    const common = { packet, traceId, family, incoming, outgoing };
    if (!isOwn) this.#takeVerdict(marked, common, attributes);
    else if (readNumber(attributes, TRACE.type) === TYPE_POLICY) {
      const checkpoint = this.#findCheckpoint(attributes);
      if (checkpoint === undefined) return;
      const { hook, position, legacyTable } = checkpoint;
      marked.hooks.set(family, hook);
      marked.lastHook = hook;
      this.events.push({ type: "seen", ...common, hook, position, legacyTable });
    }
  }

  #findCheckpoint(attributes: Attributes): Checkpoint | undefined {
    const name = readText(attributes, TRACE.chain);
    return this.checkpoints.find(({ chain }) => chain === name);
  }

  #mark(traceId: number, family: string, attributes: Attributes): void {
    const target = readText(readVerdict(attributes), VERDICT_CHAIN);
    const pattern = this.patterns.find((_, index) => patternChain(index) === target);
    const hook = this.#findCheckpoint(attributes)?.hook;
    if (pattern === undefined || hook === undefined) return;
    // A tunnel packet can have the same ID as the packet that it carries.
    if (this.#marked.get(traceId)?.pattern !== pattern) this.#marked.set(traceId, { pattern, hooks: new Map() });
    this.#marked.get(traceId)?.hooks.set(family, hook);
  }

  #readHeaders(marked: MarkedPacket, family: string, attributes: Attributes): void {
    const { accepted } = marked;
    marked.accepted = undefined;
    const network = attributes.get(TRACE.network);
    if (network === undefined) return;
    const packet = decodePacket(marked.pattern, network, attributes.get(TRACE.transport) ?? new Uint8Array());
    const link = family === "bridge" ? attributes.get(TRACE.link) : undefined;
    const hasMac = link !== undefined && link.length >= ETHERNET_BYTES;
    marked.packet = packet && hasMac ? { ...packet, destinationMac: formatMac(link) } : packet;
    [marked.incoming, marked.outgoing] = [TRACE.incoming, TRACE.outgoing].map((type) => {
      const index = readNumber(attributes, type);
      return index === undefined ? undefined : this.linkName(index);
    });
    if (accepted === undefined || packet?.direction !== "request") return;
    const { destination: address, destinationPort: port } = packet;
    if (address !== accepted.packet.destination || port !== accepted.packet.destinationPort)
      this.events.push({ ...accepted, verdict: "dnat", target: { address, port } });
  }

  #takeVerdict(
    marked: MarkedPacket,
    common: Pick<RuleEvent, "packet" | "traceId" | "family" | "incoming" | "outgoing">,
    attributes: Attributes,
  ): void {
    const isRule = readNumber(attributes, TRACE.type) === TYPE_RULE;
    const code = isRule ? readNumber(readVerdict(attributes), VERDICT_CODE) : readNumber(attributes, TRACE.policy);
    // The upper bits of a verdict can hold an errno or a queue number. Jumps have other low bits.
    const verdict = code === undefined ? undefined : VERDICTS[code & 0xff];
    const hook = marked.hooks.get(common.family.startsWith("ip") ? "inet" : common.family) ?? marked.lastHook;
    if (verdict === undefined || hook === undefined) return;
    const [table = "", chain = ""] = [TRACE.table, TRACE.chain].map((type) => readText(attributes, type));
    const handle = isRule ? readNumber(attributes, TRACE.handle) : undefined;
    const event = { type: "rule", ...common, hook, table, chain, handle } as const;
    if (verdict !== "accept") this.events.push({ ...event, verdict });
    else if (isRule) marked.accepted = event;
  }
}

function readVerdict(attributes: Attributes): Attributes {
  return readAttributes(attributes.get(TRACE.verdict) ?? new Uint8Array());
}

/** Reads a big-endian integer of 32 or 64 bits. */
function readNumber(attributes: Attributes, type: number): number | undefined {
  const bytes = attributes.get(type);
  if (bytes === undefined) return undefined;
  let value = 0;
  for (let offset = 0; offset < bytes.length; offset += 2) value = value * 0x10000 + readU16Network(bytes, offset);
  return value;
}

function readText(attributes: Attributes, type: number): string | undefined {
  const bytes = attributes.get(type);
  return bytes === undefined ? undefined : fromCString(bytes);
}

import type { Comparison, Register } from "../../../kernel/bpf/assembler.ts";
import { defineStruct, type Field, type Operand, StructAssembler, split } from "../../../kernel/bpf/struct.ts";
import type { Family } from "../../../lib/address.ts";
import { defineKey } from "./headers.ts";
import {
  CONTROL,
  defineDeparture,
  defineEvent,
  definePeerKey,
  END,
  ENTRY,
  EVENT,
  MAX_KEY_BYTES,
  type MapDescriptors,
  type MapName,
  NOTE,
  NOTES,
} from "./layout.ts";

/** Registers that survive helper calls. Any building block may overwrite r0 to r5 unless it says otherwise. */
export const R = { skb: "r6", packet: "r7", entry: "r8", note: "r9", stack: "r10" } as const;

const word = (offset: number): Operand => [R.skb, { offset, bytes: 4 }];

/** Fields of struct __sk_buff (linux/bpf.h). Older kernels accept only a register as the source of a store. */
export const SKB = {
  length: word(0),
  mark: word(8),
  protocol: word(16),
  hasVlan: word(20),
  priority: word(32),
  ingressLink: word(36),
  link: word(40),
  tcIndex: word(44),
  data: word(76),
  dataEnd: word(80),
  gsoSegments: word(164),
  gsoSize: word(176),
} as const;

const LOCAL_SIZES = {
  /** An event directly precedes the key, so that sending both needs no copy. */
  event: defineEvent().bytes,
  key: MAX_KEY_BYTES,
  departure: defineDeparture(0).bytes,
  now: 8,
  /** The length of the IP packet. */
  length: 4,
  /** The length of the largest IP packet after segmentation. */
  segment: 4,
  /** The FIN, SYN, RST and ACK flags, or a value of `RELATED`. A UDP datagram counts as an ACK. */
  flags: 4,
  trafficClass: 4,
  dscpAndTtl: 4,
  /** The key for an array lookup. */
  index: 4,
  /** The link on which a plain or raw packet has arrived, and the one on which it leaves. */
  from: 4,
  to: 4,
  /** The size that the route's MTU must admit. */
  demand: 4,
  /** The bits of the packet's mark that belong to the flow cache. */
  verdict: 4,
  outerId: 8,
  peer: definePeerKey().bytes,
  portHash: 8,
  routeResult: 8,
  /** The arguments of helper calls. */
  otherKey: MAX_KEY_BYTES,
  scratch: 64,
};

/** The stack frame of all programs. */
export const LOCAL = defineStruct(LOCAL_SIZES, -defineStruct(LOCAL_SIZES).bytes);
export const LOCAL_EVENT = defineEvent(LOCAL.event.offset);
export const LOCAL_DEPARTURE = defineDeparture(LOCAL.departure.offset);
export const LOCAL_PEER = definePeerKey(LOCAL.peer.offset);
export const localKey = (family: Family) => defineKey(family, LOCAL.key.offset);

export const inPacket = (field: Field): Operand => [R.packet, field];
export const inEntry = (field: Field): Operand => [R.entry, field];
export const inNote = (field: Field): Operand => [R.note, field];
export const onStack = (field: Field): Operand => [R.stack, field];

/** Leaves the packet to the next filter and the kernel, or ends the enclosing {@link Program.attempt}. */
export const PASS = "pass";
const TC_ACT_UNSPEC = -1;
/** BPF_ANY and BPF_NOEXIST. */
const UPDATE_MODE = { replace: 0, add: 1 } as const;
/** A prime near 2^32 divided by the golden ratio, as a signed number. */
const HASH_MULTIPLIER = 0x9e3779b1 | 0;

/** A tc program under construction, with the building blocks that all flow cache programs share. */
export class Program extends StructAssembler {
  readonly #maps: MapDescriptors;
  #pass = PASS;

  private constructor(maps: MapDescriptors) {
    super();
    this.#maps = maps;
  }

  /** Returns the bytecode of a program that runs `body` and then passes the packet on. */
  static assemble(maps: MapDescriptors, body: (program: Program) => void): Uint8Array {
    const program = new Program(maps).move(R.skb, "r1");
    body(program);
    return program.label(PASS).leave().finish();
  }

  /** Emits `body`, in which {@link PASS} continues with the instruction that follows it. */
  attempt(body: () => void): this {
    const outer = this.#pass;
    this.block((end) => {
      this.#pass = end;
      body();
    });
    this.#pass = outer;
    return this;
  }

  override jump(label: string): this {
    return super.jump(label === PASS ? this.#pass : label);
  }

  override jumpIf(dst: Register, comparison: Comparison, src: Register | number, label: string): this {
    return super.jumpIf(dst, comparison, src, label === PASS ? this.#pass : label);
  }

  /** Ends the program, and leaves the packet to the next filter and the kernel. */
  leave(): this {
    return this.move("r0", TC_ACT_UNSPEC).exit();
  }

  /** Jumps unless the field has this value. Overwrites only r0. */
  require(operand: Operand, value: number, otherwise = PASS): this {
    return this.get("r0", operand).jumpIf("r0", "!=", value, otherwise);
  }

  /** Jumps unless the linear data includes `field`. The verifier demands this check. Overwrites only r0 and r1. */
  requireData({ offset, bytes }: Field, otherwise = PASS): this {
    this.address("r0", inPacket({ offset: offset + bytes, bytes: 0 }));
    return this.get("r1", SKB.dataEnd).jumpIf("r0", ">", "r1", otherwise);
  }

  /** Loads the packet pointer. Helpers that can move the data invalidate it. */
  loadPacket(field: Field, otherwise = PASS): this {
    return this.get(R.packet, SKB.data).requireData(field, otherwise);
  }

  /** Loads the address of the control block. */
  loadControl(dst: Register): this {
    return this.mapValue(dst, this.#maps("control"));
  }

  /** Jumps unless the agent lets the programs learn and start flows. Leaves the control block in r2. */
  requireOpenTerms(otherwise = PASS): this {
    this.loadControl("r2").get("r0", ["r2", CONTROL.ruleset]).jumpIf("r0", "==", 0, otherwise);
    return this.requireBefore(["r2", CONTROL.deadline], otherwise);
  }

  /** Jumps if the time has come. Overwrites r0 and r1. */
  requireBefore(time: Operand, otherwise = PASS): this {
    return this.get("r1", time).get("r0", onStack(LOCAL.now)).jumpIf("r0", ">=", "r1", otherwise);
  }

  /** Loads the entry of a link whose packets the programs may take. */
  findLink(link: Operand, otherwise = PASS): this {
    return this.copy(onStack(LOCAL.index), link).lookUp(R.entry, "links", onStack(LOCAL.index), otherwise);
  }

  /** Jumps for all packets but a random one in `rate`, which must be a power of two. */
  requireSample(rate: number, otherwise = PASS): this {
    return this.call("get_prandom_u32")
      .compute("and", "r0", rate - 1)
      .jumpIf("r0", "!=", 0, otherwise);
  }

  delete(map: MapName, key: Operand): this {
    return this.address("r2", key).map("r1", this.#maps(map)).call("map_delete_elem");
  }

  /** Adds an element, or replaces it. Leaves 0 in r0 on success. */
  update(map: MapName, key: Operand, value: Operand, mode: keyof typeof UPDATE_MODE): this {
    this.address("r2", key).address("r3", value).map("r1", this.#maps(map));
    return this.move("r4", UPDATE_MODE[mode]).call("map_update_elem");
  }

  /** Fills a field, which must be aligned to eight bytes, with zeros. */
  clear([base, field]: Operand): this {
    for (const piece of split(field, 8)) this.put([base, piece], 0);
    return this;
  }

  /** Loads a 32-bit hash of a field on the stack. Overwrites only r0. */
  hash(dst: Register, field: Field): this {
    this.move(dst, 0);
    for (const piece of split(field, 4)) {
      this.get("r0", onStack(piece)).compute32("xor", dst, "r0").compute32("mul", dst, HASH_MULTIPLIER);
      this.move("r0", dst).compute32("rsh", "r0", 15).compute32("xor", dst, "r0");
    }
    return this;
  }

  /** Loads a pointer to the element with this key, or jumps. */
  lookUp(dst: Register, map: MapName, key: Operand, otherwise = PASS): this {
    this.address("r2", key).map("r1", this.#maps(map)).call("map_lookup_elem");
    return this.jumpIf("r0", "==", 0, otherwise).move(dst, "r0");
  }

  /** Loads a pointer to this CPU's note for a token, whichever packet it describes. */
  selectNote(token: Register): this {
    this.move("r0", token).compute("and", "r0", NOTES - 1);
    return this.put(onStack(LOCAL.index), "r0").lookUp(R.note, "notes", onStack(LOCAL.index));
  }

  /** Like {@link selectNote}, but passes the packet on if the note has been reused. `token` must survive calls. */
  findNote(token: Register): this {
    return this.selectNote(token).get("r0", inNote(NOTE.token)).jumpIf("r0", "!=", token, PASS);
  }

  /** Sends the event on the stack to the agent, with a family also the key. Leaves 0 in r0 on success. */
  sendEvent(kind: keyof typeof EVENT, family?: Family): this {
    this.put(onStack(LOCAL_EVENT.kind), EVENT[kind]).put(onStack(LOCAL_EVENT.family), family ?? 0);
    this.map("r1", this.#maps("events")).address("r2", onStack(LOCAL_EVENT));
    this.move("r3", LOCAL_EVENT.bytes + (family === undefined ? 0 : localKey(family).bytes));
    return this.move("r4", 0).call("ringbuf_output");
  }

  /** Stops caching the entry and reports that. */
  endEntry(reason: keyof typeof END): this {
    this.put(inEntry(ENTRY.ended), END[reason]).put(onStack(LOCAL_EVENT.detail), END[reason]);
    return this.copy(onStack(LOCAL_EVENT.subject), inEntry(ENTRY.id)).sendEvent("ended");
  }

  /** Adds the words of a field, which starts at an even offset of the packet, to `sum`. Overwrites only r0. */
  addWords(sum: Register, field: Field): this {
    for (const piece of split(field, 4)) this.get("r0", inPacket(piece)).compute("add", sum, "r0");
    return this;
  }

  /** Reduces a sum of less than 48 bits to its 16-bit one's complement sum (RFC 1071). Overwrites only r0. */
  fold(sum: Register): this {
    for (let round = 0; round < 4; round++) {
      this.move("r0", sum).compute("rsh", "r0", 16).compute("and", sum, 0xffff).compute("add", sum, "r0");
    }
    return this;
  }
}

import type { Answer } from "../forward/answer.ts";
import type { AnswerTable } from "../forward/cache.ts";
import type { Question } from "../forward/question.ts";
import type { Name } from "../name.ts";
import { SIZE_CLASSES, sizeClass, wordsOfClass } from "../store/size-class.ts";
import type { Zone } from "../zone.ts";
import type { NameData } from "../zones.ts";
import { answerBytes, encodeAnswer, encodeAnswerKey } from "./answer-entry.ts";
import { EntryBuilder, type LocalEntry, sizeOfEntry, writeEntry } from "./entry.ts";
import {
  A_BYTES,
  AAAA_BYTES,
  ANSWER_ENTRY,
  ARENA,
  CONTAINER_TAIL_BYTES,
  CONTROL,
  EMPTY,
  ENTRY_WORDS,
  FNV_OFFSET_BASIS,
  FNV_PRIME,
  IDLE,
  LIFETIME_BITS,
  MAX_WORKERS,
  NO_SOA,
  REGION_WORDS,
  REMOVED,
  ZONE_TAIL_BYTES,
} from "./layout.ts";
import { MarkSet, type SlotAllocator } from "./marks.ts";

const FIRST_SLOTS_LOG2 = 10;
/** Small blocks are reclaimed in batches of this size. */
const RECLAIM_BATCH = 64;

/** An unlinked block that a worker may still be reading. */
interface RetiredBlock {
  readonly epoch: number;
  readonly offset: number;
  readonly words: number;
}

/**
 * A shared-memory hash table of local names and cached responses. The main thread is the only writer. Entries are fully
 * written before they are linked, and their memory is reused only when no worker can be reading it. The buffer is
 * reserved up front, but only used pages consume memory.
 */
export class SharedTable implements AnswerTable {
  readonly memory: SharedArrayBuffer;
  readonly nameMarks: MarkSet;
  readonly domainMarks: MarkSet;
  readonly #words: Int32Array;
  readonly #bytes: Uint8Array;
  readonly #entries = new EntryBuilder((soa) => this.#shareSoa(soa));
  /** SOA record offsets by content. Each zone has only a few distinct encodings, so the records are never freed. */
  readonly #soas = new Map<string, number>();
  /** Free blocks by size class. */
  readonly #freeBlocks: number[][] = Array.from({ length: SIZE_CLASSES }, () => []);
  #retired: RetiredBlock[] = [];
  #arenaEnd = ARENA;
  #liveEntries = 0;
  #zoneEntries = 0;
  #usedSlots = 0;

  /** `bytes` is the amount of memory to reserve. */
  constructor(bytes: number) {
    this.memory = new SharedArrayBuffer(bytes);
    this.#words = new Int32Array(this.memory);
    this.#bytes = new Uint8Array(this.memory);
    for (let worker = 0; worker < MAX_WORKERS; worker++) this.#words[CONTROL.workers + worker] = IDLE;
    const slots = this.#allocateSlots(2 * 2 ** FIRST_SLOTS_LOG2);
    if (slots === undefined) throw new Error(`the DNS table size of ${bytes} bytes is too small`);
    this.#setSlots(FIRST_SLOTS_LOG2, slots);
    const allocator: SlotAllocator = {
      allocate: (words) => this.#allocateSlots(words),
      retire: (offset, words) => this.#retire(offset, words),
    };
    this.nameMarks = new MarkSet(this.#words, CONTROL.nameMarks, allocator);
    this.domainMarks = new MarkSet(this.#words, CONTROL.domainMarks, allocator);
  }

  /** Number of names and cached responses. */
  get size(): number {
    return this.#liveEntries - this.#zoneEntries;
  }

  /** The number of bytes from the start of the table to the end of the last block ever allocated. */
  get bytesUsed(): number {
    return this.#arenaEnd * 4;
  }

  /** Publishes a name. Removes its entry instead if `data` is undefined, is a CNAME, or does not fit. */
  put(name: Name, data: NameData | undefined): void {
    const key = this.#entries.keyOf(name);
    if (key.keyBytes > 0) this.#putEntry(key, data && this.#entries.entryOf(name, data));
  }

  /** Publishes the SOA record with which the workers deny a zone's missing names, or removes it. */
  putZone(name: Name, zone: Zone | undefined): void {
    const apex = zone && this.#entries.entryOf(name, { zone, sets: [] });
    const key = this.#entries.keyOf(name, 0, ZONE_TAIL_BYTES);
    const before = this.#liveEntries;
    if (key.keyBytes > 0) this.#putEntry(key, apex && { ...apex, ...key });
    this.#zoneEntries += this.#liveEntries - before;
  }

  /** Publishes or removes a name that only one container can resolve. `container` is its socket's descriptor. */
  putShortName(name: Name, container: number, records: Pick<LocalEntry, "a" | "aaaa"> | undefined): void {
    const key = this.#entries.keyOf(name, container, CONTAINER_TAIL_BYTES);
    if (key.keyBytes > 0) this.#putEntry(key, records && { ...key, ...records, soa: NO_SOA, otherTypes: true });
  }

  /** The workers deny names only while the marks are current. */
  setMarksCurrent(isCurrent: boolean): void {
    const wasCurrent = ((this.#words[CONTROL.marksVersion] ?? 0) & 1) === 0;
    if (isCurrent !== wasCurrent) Atomics.add(this.#words, CONTROL.marksVersion, 1);
  }

  putAnswer(question: Question, answer: Answer, receivedAtSeconds: number): void {
    const key = encodeAnswerKey(question);
    const entry = key && encodeAnswer(key, question, answer, receivedAtSeconds);
    const offset = entry === undefined ? undefined : this.#store(entry);
    if (key === undefined) return;
    this.#linkEntry(key, key.length, offset);
    this.#reclaimRetiredBlocks();
  }

  removeAnswer(question: Question): void {
    const key = encodeAnswerKey(question);
    if (key === undefined) return;
    this.#linkEntry(key, key.length, undefined);
    this.#reclaimRetiredBlocks();
  }

  takeUses(question: Question): number {
    const key = encodeAnswerKey(question);
    if (key === undefined) return 0;
    const entry = this.#words[this.#findSlot(key, key.length, hashKey(key, key.length)) + 1] ?? EMPTY;
    if (entry === EMPTY || entry === REMOVED) return 0;
    const lifetimeAndHits = this.#words[entry + 2] ?? 0;
    this.#words[entry + 2] = lifetimeAndHits & (2 ** LIFETIME_BITS - 1);
    return lifetimeAndHits >>> LIFETIME_BITS;
  }

  /** Publishes the monotonic time to the workers. */
  setSeconds(seconds: number): void {
    Atomics.store(this.#words, CONTROL.seconds, seconds);
  }

  #putEntry({ key, keyBytes }: Pick<LocalEntry, "key" | "keyBytes">, entry: LocalEntry | undefined): void {
    const offset = entry === undefined ? undefined : this.#allocate(Math.ceil(sizeOfEntry(entry) / 4));
    if (entry !== undefined && offset !== undefined) writeEntry(entry, this.#words, this.#bytes, offset);
    this.#linkEntry(key, keyBytes, offset);
    this.#reclaimRetiredBlocks();
  }

  #shareSoa(soa: Uint8Array): number | undefined {
    const key = soa.toBase64();
    const offset =
      this.#soas.get(key) ?? this.#store(Buffer.concat([new Uint8Array(Int32Array.of(soa.length).buffer), soa]));
    if (offset !== undefined) this.#soas.set(key, offset);
    return offset;
  }

  #store(entry: Uint8Array): number | undefined {
    const words = Math.ceil(entry.length / 4);
    const offset = this.#allocate(words);
    if (offset === undefined) return undefined;
    this.#bytes.set(entry, offset * 4);
    return offset;
  }

  #linkEntry(key: Uint8Array, keyBytes: number, offset: number | undefined): void {
    const hash = hashKey(key, keyBytes);
    const slot = this.#findSlot(key, keyBytes, hash);
    const before = Atomics.load(this.#words, slot + 1);
    if (before === EMPTY && offset !== undefined && !this.#hasFreeSlots()) {
      this.#freeBlocks[sizeClass(this.#countEntryWords(offset))]?.push(offset);
      return;
    }
    if (offset === undefined) {
      if (before !== EMPTY && before !== REMOVED) {
        Atomics.store(this.#words, slot + 1, REMOVED);
        this.#liveEntries--;
      }
    } else {
      this.#words[slot] = hash;
      Atomics.store(this.#words, slot + 1, offset);
      if (before === EMPTY) this.#usedSlots++;
      if (before === EMPTY || before === REMOVED) this.#liveEntries++;
    }
    if (before !== EMPTY && before !== REMOVED) this.#retire(before, this.#countEntryWords(before));
    this.#growIfFull();
  }

  /** Returns the key's slot, or the first free slot if the key is absent. */
  #findSlot(key: Uint8Array, keyBytes: number, hash: number): number {
    const { first, mask } = this.#slots();
    let free: number | undefined;
    for (let index = hash & mask; ; index = (index + 1) & mask) {
      const slot = first + index * 2;
      const entry = this.#words[slot + 1] ?? 0;
      if (entry === EMPTY) return free ?? slot;
      if (entry === REMOVED) free ??= slot;
      else if (this.#words[slot] === hash && this.#hasKey(entry, key, keyBytes)) return slot;
    }
  }

  #hasKey(entry: number, key: Uint8Array, keyBytes: number): boolean {
    if (((this.#words[entry] ?? 0) & 0xffff) !== keyBytes) return false;
    const from = (entry + ENTRY_WORDS) * 4;
    for (let index = 0; index < keyBytes; index++) if (this.#bytes[from + index] !== key[index]) return false;
    return true;
  }

  /**
   * Rebuilds the slot array when 75% of the slots are in use, which discards the `REMOVED` markers. Doubles the size if
   * at least half of the slots hold live entries.
   */
  #growIfFull(): void {
    const { first, log2, mask } = this.#slots();
    if (this.#usedSlots * 4 < (mask + 1) * 3) return;
    const newLog2 = this.#liveEntries * 2 > mask ? log2 + 1 : log2;
    const region = this.#allocateSlots(2 * 2 ** newLog2);
    if (region === undefined) return;
    const newMask = 2 ** newLog2 - 1;
    for (let index = 0; index <= mask; index++) {
      const entry = this.#words[first + index * 2 + 1] ?? 0;
      if (entry === EMPTY || entry === REMOVED) continue;
      const hash = this.#words[first + index * 2] ?? 0;
      let to = hash & newMask;
      while (this.#words[region + to * 2 + 1] !== EMPTY) to = (to + 1) & newMask;
      this.#words[region + to * 2] = hash;
      this.#words[region + to * 2 + 1] = entry;
    }
    this.#usedSlots = this.#liveEntries;
    this.#setSlots(newLog2, region);
    this.#retire(first, (mask + 1) * 2);
  }

  /** If the table cannot grow, one slot in eight must stay empty so that lookups terminate. */
  #hasFreeSlots(): boolean {
    const { mask } = this.#slots();
    return this.#usedSlots * 8 < (mask + 1) * 7;
  }

  #countEntryWords(entry: number): number {
    const [head = 0, counts = 0] = this.#words.subarray(entry, entry + ENTRY_WORDS);
    const key = ENTRY_WORDS * 4 + (head & 0xffff);
    if ((head & ANSWER_ENTRY) !== 0) return Math.ceil((key + answerBytes(this.#bytes, entry * 4 + key)) / 4);
    return Math.ceil((key + (counts & 0xffff) * A_BYTES + (counts >>> 16) * AAAA_BYTES) / 4);
  }

  #slots(): { first: number; log2: number; mask: number } {
    const slots = this.#words[CONTROL.slots] ?? 0;
    const log2 = slots & 31;
    return { first: (slots >>> 5) * REGION_WORDS, log2, mask: 2 ** log2 - 1 };
  }

  #setSlots(log2: number, region: number): void {
    Atomics.store(this.#words, CONTROL.slots, ((region / REGION_WORDS) << 5) | log2);
  }

  #allocateSlots(words: number): number | undefined {
    // Marks retire no other blocks, so their slot arrays would pile up before a batch is complete.
    this.#reclaimRetiredBlocks(1);
    const offset = this.#allocate(words);
    if (offset === undefined) return undefined;
    this.#words.fill(EMPTY, offset, offset + words);
    return offset;
  }

  #allocate(words: number): number | undefined {
    const size = sizeClass(words);
    const free = this.#freeBlocks[size]?.pop();
    if (free !== undefined) return free;
    const block = wordsOfClass(size);
    const unit = block >= REGION_WORDS ? REGION_WORDS : 1;
    const offset = Math.ceil(this.#arenaEnd / unit) * unit;
    if (offset + block > this.#words.length) return undefined;
    this.#arenaEnd = offset + block;
    return offset;
  }

  /** Marks a block for reuse once every worker has finished its current batch. */
  #retire(offset: number, words: number): void {
    this.#retired.push({ epoch: Atomics.add(this.#words, CONTROL.epoch, 1), offset, words });
  }

  #reclaimRetiredBlocks(minBlocks = RECLAIM_BATCH): void {
    if (this.#retired.length < minBlocks) return;
    let oldest = Number.POSITIVE_INFINITY;
    for (let worker = 0; worker < MAX_WORKERS; worker++) {
      const epoch = Atomics.load(this.#words, CONTROL.workers + worker);
      if (epoch !== IDLE) oldest = Math.min(oldest, epoch);
    }
    const reclaimable = this.#retired.filter(({ epoch }) => epoch < oldest);
    for (const { offset, words } of reclaimable) this.#freeBlocks[sizeClass(words)]?.push(offset);
    if (reclaimable.length > 0) this.#retired = this.#retired.filter(({ epoch }) => epoch >= oldest);
  }
}

function hashKey(key: Uint8Array, keyBytes: number): number {
  let hash = FNV_OFFSET_BASIS;
  for (let index = 0; index < keyBytes; index++) hash = Math.imul(hash ^ (key[index] ?? 0), FNV_PRIME);
  return hash;
}

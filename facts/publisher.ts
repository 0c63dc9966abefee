import { messageOf, NetError } from "../lib/error.ts";
import { canonicalFact, type EncodedFact } from "./codec.ts";
import { type Fact, type FactKind, type FactOf, factName, KIND_BY_NAME } from "./fact.ts";
import type { GossipedValue } from "./gossiped.ts";
import { TaskWords } from "./task-words.ts";

/** Writes of one batch at most. */
const BATCH = 4096;

/** What a node has to say, before it is numbered and dated. */
export type Statement = { [K in FactKind]: Pick<FactOf<K>, "kind" | "key" | "body"> }[FactKind];

export interface PublisherOptions {
  /** Id of this node. */
  readonly owner: string;
  /** Wall clock, milliseconds since 1970. */
  readonly now: () => number;
  /** Takes one batch of writes: gossip. Throws a NetError, taking nothing of it, when there is no room. */
  readonly write: (values: readonly GossipedValue[]) => void;
}

/** What this node says to the cluster. A statement that is made again unchanged costs nothing and keeps its date. */
export class Publisher {
  /** Of tasks several sources may tell. */
  readonly tasks = new TaskWords(this);
  readonly #options: PublisherOptions;
  readonly #said = new Map<string, Fact>();
  readonly #noted = new Map<string, EncodedFact | undefined>();
  /** The facts that are being written, by their bytes. */
  #written: ReadonlyMap<Uint8Array, Fact> = new Map();
  #version = 0;
  #problem: NetError | undefined;

  constructor(options: PublisherOptions) {
    this.#options = options;
  }

  /** Notes a statement for the next `flush`, in the place of the last one under its kind and key. Throws a NetError
   *  `invalid`, and takes back what was said before, for one that other nodes would refuse. */
  put(statement: Statement): void {
    const name = factName(statement);
    const before = this.#said.get(name);
    if (before !== undefined && Bun.deepEquals(before.body, statement.body, true)) return;
    const { owner, now } = this.#options;
    try {
      const { fact, bytes } = canonicalFact({
        owner,
        version: ++this.#version,
        observedAt: now(),
        ...statement,
      } as Fact);
      if (before !== undefined && Bun.deepEquals(before.body, fact.body, true)) return;
      // Whoever made the statement has its body in memory already.
      const isCanonical = Bun.deepEquals(fact.body, statement.body, true);
      const shared = isCanonical ? ({ ...fact, body: statement.body } as Fact) : fact;
      this.#said.set(name, shared);
      this.#noted.set(name, { fact: shared, bytes });
    } catch (error) {
      this.take(statement);
      throw error;
    }
  }

  /** Publishes a fact immediately, under the key that its kind derives from the body. If the body is invalid, throws a
   *  NetError `invalid` and, unlike `put`, keeps the previous fact. For many facts, use `put` and `flush`. */
  publish<K extends FactKind>(kind: K, body: FactOf<K>["body"]): void {
    const { owner, now } = this.#options;
    const statement = { kind, key: KIND_BY_NAME[kind].keyOf(body, owner), body } as Statement;
    canonicalFact({ owner, version: this.#version + 1, observedAt: now(), ...statement });
    this.put(statement);
    this.flush();
  }

  /** Withdraws a fact immediately. For facts left by a previous run, see `NodeFacts.forgetUnsaid`. */
  withdraw(kind: FactKind, key: string): void {
    this.take({ kind, key });
    this.flush();
  }

  /** Number of statements. */
  get size(): number {
    return this.#said.size;
  }

  /** True when something is said under this name (`factName`). */
  says(name: string): boolean {
    return this.#said.has(name);
  }

  /** The fact that these very bytes stand for, while `flush` writes them: so that who shows this node's own facts needs
   *  neither read nor hold them twice. */
  writes(bytes: Uint8Array): Fact | undefined {
    return this.#written.get(bytes);
  }

  /** Notes that a statement is taken back. */
  take(statement: Pick<Statement, "kind" | "key">): void {
    const name = factName(statement);
    if (this.#said.delete(name)) this.#noted.set(name, undefined);
  }

  /** Statements that are noted and not published: since the last `flush`, or because that was refused. */
  get waiting(): number {
    return this.#noted.size;
  }

  /** Why the last `flush` left something; undefined when it left nothing. */
  get problem(): NetError | undefined {
    return this.#problem;
  }

  /** Publishes what was noted, in batches; what is taken back comes first, since it makes room. What gossip refuses
   *  stays noted for the next call. */
  flush(): void {
    this.#problem = undefined;
    if (this.#noted.size === 0) return;
    const taken = [...this.#noted].filter(([, said]) => said === undefined);
    const put = taken.length === this.#noted.size ? [] : [...this.#noted].filter(([, said]) => said !== undefined);
    const all = taken.length === 0 ? put : [...taken, ...put];
    let size = BATCH;
    for (let at = 0; at < all.length; ) {
      const batch = all.slice(at, at + size);
      const refusal = this.#write(batch);
      if (refusal === undefined) {
        at += batch.length;
        size = Math.min(BATCH, size * 2);
      } else {
        this.#problem = refusal;
        // The part that fits is published; of what is refused one by one, what follows may still fit.
        if (batch.length === 1 && refusal.code === "exhausted") return;
        if (batch.length === 1) at += 1;
        size = Math.max(1, Math.floor(batch.length / 2));
      }
    }
  }

  #write(batch: readonly (readonly [string, EncodedFact | undefined])[]): NetError | undefined {
    this.#written = new Map(batch.flatMap(([, said]) => (said === undefined ? [] : [[said.bytes, said.fact]])));
    try {
      this.#options.write(batch.map(([key, said]) => ({ key, value: said?.bytes })));
      for (const [key, said] of batch) if (this.#noted.get(key) === said) this.#noted.delete(key);
      return undefined;
    } catch (error) {
      if (error instanceof NetError) return error;
      return new NetError("internal", { tried: "publish facts", said: messageOf(error), cause: error });
    } finally {
      this.#written = new Map();
    }
  }
}

import { NetError } from "../../../lib/error.ts";
import type { Change, DefinitionRecord } from "../record.ts";
import { type Electorate, isMajority, listVoters } from "./majority.ts";
import { isDiscarded, type ObjectType } from "./objects.ts";

/** Each failed attempt means that another change of the same object has succeeded. */
const MAX_ATTEMPTS = 16;

/** Tells the operator how far a change has spread. */
export interface Receipt {
  /** The IDs of the nodes that have the change on disk. */
  readonly storedOn: readonly string[];
  /** The number of nodes in the cluster. */
  readonly nodes: number;
  readonly hasMajority: boolean;
  /** The name of the engine that has ordered and stored the change. */
  readonly engine?: string;
}

export interface EngineRequest {
  readonly tried: string;
  /** Whether the operator has forced the change. Undefined if the client has no way to force it. */
  readonly force: boolean | undefined;
}

export interface ChangeRequest extends EngineRequest {
  /** Set if only the leader can apply the change. Without its engine there is no leader, so `force` does not help. */
  readonly needsLeader?: boolean;
  /** Set if the change replaces the leader or its engine, which therefore cannot order it. */
  readonly bypassesEngine?: boolean;
}

/** Orders changes in etcd or ZooKeeper. The methods reject with a NetError. */
export interface ChangeEngine {
  /** The product's name, for messages. */
  readonly name: string;
  /** Merges every change that the engine has stored so far into this node's definition. */
  sync(request: EngineRequest): Promise<void>;
  /** Resolves to false, and stores nothing, if an object has a change that the records do not replace. */
  propose(request: EngineRequest, records: readonly DefinitionRecord[]): Promise<boolean>;
}

export interface ReplicatedRecords extends Electorate {
  readonly maxVersion: number;
  merge(records: readonly DefinitionRecord[]): void;
  stage(write: () => void): DefinitionRecord[];
  replicate(): Promise<{ readonly stored: readonly string[] }>;
}

interface ChangeContext {
  readonly definition: ReplicatedRecords;
  readonly engine: ChangeEngine | undefined;
  record(type: ObjectType, keys: readonly string[]): { key: string; change: Change }[];
  /** Runs this node's proposals one at a time, because two staged changes of an object would have the same vector. */
  enqueue(work: () => Promise<void>): Promise<void>;
}

/** The path of one operator's change: call {@link admit}, validate the request, {@link store} and {@link confirm}. */
export class OperatorChange {
  readonly #request: ChangeRequest;
  readonly #engineRequest: EngineRequest;
  readonly #context: ChangeContext;
  /** Undefined once a forced change has given up on the engine. */
  #engine: ChangeEngine | undefined;
  #isOrdered = false;
  /** The objects of the last call of {@link store}. */
  #recorded: readonly { readonly type: ObjectType; readonly key: string; readonly change: Change }[] = [];

  constructor(request: ChangeRequest, context: ChangeContext) {
    this.#request = request;
    this.#engineRequest = request.needsLeader ? { ...request, force: undefined } : request;
    this.#context = context;
    this.#engine = context.engine;
  }

  get tried(): string {
    return this.#request.tried;
  }

  /**
   * Fetches the changes that the engine or a majority has confirmed. Throws a NetError if they are out of reach. A dry
   * run calls this too, in order to predict that refusal.
   */
  async admit(): Promise<void> {
    const { definition } = this.#context;
    const { tried, force } = this.#request;
    if (this.#engine !== undefined)
      return this.#engine.sync(this.#engineRequest).catch((error) => this.#abandonEngine(error));
    if (force === true) return;
    const voters = listVoters(definition);
    const reached = await definition.consult((side) => isMajority(definition, voters, side));
    if (isMajority(definition, voters, reached)) return;
    const override = force === undefined ? "forget the nodes that are lost" : "pass --force";
    const own = voters.has(definition.self) ? "including itself" : "and has no vote until it has joined a majority";
    const reach = `this node reaches only ${reached.intersection(voters).size} of ${voters.size} nodes, ${own}`;
    throw new NetError("unavailable", {
      tried,
      reason: voters.size === 0 ? "this node has not completed its join" : reach,
      remedy: `nothing was changed; start the other nodes, use a node that reaches them, or ${override}`,
    });
  }

  /**
   * Puts the change into effect, wholly or not at all. `write` updates the objects' records and returns their keys. It is
   * a trial that runs again if another change comes first, so it must do its own reads and have no other effects.
   */
  store(type: ObjectType, write: () => readonly string[]): Promise<void> {
    return this.storeRecords(() => {
      this.#recorded = this.#context.record(type, write()).map((each) => ({ type, ...each }));
    });
  }

  /** Like {@link store}, for records whose concurrent writes are no conflict, such as a counter or an epoch. */
  async storeRecords(write: () => void): Promise<void> {
    const { definition, enqueue } = this.#context;
    const engine = this.#engine;
    if (engine !== undefined) return enqueue(() => this.#order(engine, write));
    definition.merge(definition.stage(write));
  }

  /** Replicates the change. Throws a NetError if it lacks a majority, or if a concurrent change has won. */
  async confirm(): Promise<Receipt> {
    const { definition } = this.#context;
    const { tried, force } = this.#request;
    const { stored } = await definition.replicate();
    const voters = listVoters(definition);
    const side = new Set([...stored, ...definition.listLivePeers().separated]);
    const nodes = voters.union(new Set(stored)).size;
    const receipt = { storedOn: stored, nodes, hasMajority: isMajority(definition, voters, side) };
    if (this.#isOrdered && this.#engine !== undefined) return { ...receipt, engine: this.#engine.name };
    if (!receipt.hasMajority && force !== true) {
      throw new NetError("unavailable", {
        tried,
        reason: `only ${stored.length} of ${receipt.nodes} nodes have stored the change`,
        remedy:
          "it is in effect on these nodes, and is lost if they fail; check `dcos-net status`, and run the command again",
      });
    }
    const replaced = this.#recorded.find(({ type, key, change }) => isDiscarded(definition, type, key, change));
    if (replaced === undefined || this.#isOrdered) return receipt;
    const reason = `a concurrent change has replaced the ${replaced.type} ${replaced.key}`;
    throw new NetError("conflict", { tried, reason, remedy: "check its value, and run the command again" });
  }

  async #order(engine: ChangeEngine, write: () => void): Promise<void> {
    const { definition } = this.#context;
    const { tried } = this.#request;
    for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
      const records = definition.stage(write);
      try {
        if (records.length > 0 && !(await engine.propose(this.#engineRequest, records))) {
          await engine.sync(this.#engineRequest);
          continue;
        }
      } catch (error) {
        this.#abandonEngine(error);
      }
      this.#isOrdered = true;
      return definition.merge(records);
    }
    const remedy = "nothing was changed; run the command again";
    throw new NetError("busy", { tried, reason: "other changes to the same object keep arriving", remedy });
  }

  /** A forced change continues as it would without an engine. */
  #abandonEngine(error: unknown): void {
    if (this.#engineRequest.force !== true) throw error;
    this.#engine = undefined;
  }
}

import { NetError } from "../../../lib/error.ts";
import type { Change } from "../kinds/change.ts";
import type { DefinitionRecord } from "../record.ts";
import { type ChangeEngine, computeBasis, type EngineRequest } from "./engine.ts";
import { isDiscarded } from "./history.ts";
import { type Electorate, isMajority, listVoters } from "./majority.ts";
import type { SubjectName } from "./subjects.ts";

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

export interface ChangeRequest {
  readonly tried: string;
  /** Undefined if the client has no way to force the change. */
  readonly force: boolean | undefined;
  /** Set if only the leader can apply the change. Without its engine there is no leader, so `force` does not help. */
  readonly needsLeader?: boolean;
}

export interface ReplicatedRecords extends Electorate {
  merge(records: readonly DefinitionRecord[]): void;
  stage(write: () => void): DefinitionRecord[];
  replicate(): Promise<{ readonly stored: readonly string[] }>;
}

interface ChangeContext {
  readonly definition: ReplicatedRecords;
  readonly engine: ChangeEngine | undefined;
  record(subject: SubjectName, keys: readonly string[]): Change[];
  /** Runs this node's proposals one at a time, because its changes to different policies share a record. */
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
  /** The history records of the last unordered call of {@link store}. */
  #recorded: readonly Change[] = [];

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
    const voters = listVoters(definition, definition.self);
    const reached = await definition.consult((side) => isMajority(definition, voters, side));
    if (isMajority(definition, voters, reached)) return;
    const override = force === undefined ? "forget the nodes that are lost" : "pass --force";
    const own = voters.has(definition.self) ? "including itself" : "and has no vote until it reaches a majority";
    throw new NetError("unavailable", {
      tried,
      said: `this node reaches only ${reached.intersection(voters).size} of ${voters.size} nodes, ${own}`,
      remedy: `nothing was changed; start the other nodes, use a node that reaches them, or ${override}`,
    });
  }

  /**
   * Puts the change into effect. `write` updates the objects' own records and returns the objects' keys. With an engine,
   * it is a trial that runs again if another change comes first, so it must do its own reads and have no other effects.
   */
  async store(subject: SubjectName, write: () => readonly string[]): Promise<void> {
    const { record, enqueue } = this.#context;
    const engine = this.#engine;
    if (engine !== undefined) return enqueue(() => this.#order(engine, () => record(subject, write())));
    this.#recorded = record(subject, write());
  }

  /** Replicates the change. Throws a NetError if it lacks a majority, or if a concurrent change has won. */
  async confirm(): Promise<Receipt> {
    const { definition } = this.#context;
    const { tried, force } = this.#request;
    const { stored } = await definition.replicate();
    const voters = listVoters(definition, definition.self);
    const side = new Set([...stored, ...definition.listLivePeers().separated]);
    const nodes = voters.union(new Set(stored)).size;
    const receipt = { storedOn: stored, nodes, hasMajority: isMajority(definition, voters, side) };
    if (this.#isOrdered && this.#engine !== undefined) return { ...receipt, engine: this.#engine.name };
    if (!receipt.hasMajority && force !== true) {
      throw new NetError("unavailable", {
        tried,
        said: `only ${stored.length} of ${receipt.nodes} nodes have stored the change`,
        remedy:
          "it is in effect on these nodes, and is lost if they fail; check `dcos-net status`, and run the command again",
      });
    }
    const replaced = this.#recorded.find((change) => isDiscarded(definition, change));
    if (replaced === undefined) return receipt;
    const said = `a concurrent change has replaced the ${replaced.subject} ${replaced.key}`;
    throw new NetError("conflict", { tried, said, remedy: "check its value, and run the command again" });
  }

  async #order(engine: ChangeEngine, write: () => void): Promise<void> {
    const { definition } = this.#context;
    const { tried } = this.#request;
    for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
      const records = definition.stage(write);
      try {
        if (
          records.length > 0 &&
          !(await engine.propose(this.#engineRequest, { records, basis: computeBasis(definition, records) }))
        ) {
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
    throw new NetError("busy", { tried, said: "other changes to the same object keep arriving", remedy });
  }

  /** A forced change continues as it would without an engine. */
  #abandonEngine(error: unknown): void {
    if (this.#engineRequest.force !== true) throw error;
    this.#engine = undefined;
  }
}

import type { NodeBody, NodeTrouble, OverlayWish, StatusBody } from "../facts/fact.ts";
import type { ContainerCounter } from "./containers.ts";
import type { NodeFacts } from "./node-facts.ts";
import type { PassOutcome } from "./source.ts";
import type { TaskVoice } from "./task-sources.ts";

/** The descriptive fields of a node fact. */
export interface NodeWord {
  readonly name: string;
  readonly role: NodeBody["role"];
  /** Canonical addresses in order of preference. */
  readonly addresses: readonly string[];
  readonly wish: OverlayWish;
  readonly versions: Readonly<Record<string, string>>;
}

/** Publishes this node's node fact and the local status of each overlay. */
export class OwnFacts {
  readonly #facts: NodeFacts;
  #word: NodeWord;
  readonly #containers: ContainerCounter;
  #overlayEpoch: number | undefined;
  #tasks: TaskVoice = { agents: [] };
  #troubles: readonly NodeTrouble[] = [];
  #statuses: readonly StatusBody[] = [];
  /** Overlays that have a published status. */
  #told: readonly string[] = [];

  constructor(facts: NodeFacts, word: NodeWord, containers: ContainerCounter) {
    this.#facts = facts;
    this.#word = word;
    this.#containers = containers;
    // The previous run's assignments are still published, so its claim remains valid.
    this.#overlayEpoch = facts.view.snapshot().nodes.get(facts.id)?.fact.body.speaks.overlayEpoch;
    this.#sayNode();
  }

  /** Publishes a change of the host's name or addresses. */
  sayHost(host: Pick<NodeWord, "name" | "addresses">): void {
    this.#word = { ...this.#word, ...host };
    this.#sayNode();
  }

  /** Declares that all assignments of `epoch` are published. Undefined withdraws the claim. */
  claimOverlay(epoch: number | undefined): void {
    if (this.#overlayEpoch === epoch) return;
    this.#overlayEpoch = epoch;
    this.#sayNode();
  }

  /** Declares which task lists are complete. Call after publishing the tasks. */
  claimTasks(voice: TaskVoice): void {
    if (Bun.deepEquals(this.#tasks, voice)) return;
    this.#tasks = voice;
    this.#sayNode();
  }

  /** Publishes the local problems that affect other nodes. */
  sayTroubles(troubles: readonly NodeTrouble[]): void {
    if (Bun.deepEquals(this.#troubles, troubles)) return;
    this.#troubles = troubles;
    this.#sayNode();
  }

  /** Publishes the result of a reconciliation pass. */
  passed({ cluster, failure }: PassOutcome): void {
    const own = cluster.nodes.find(({ name }) => name === this.#facts.id);
    const held = cluster.overlays.map(({ name }) => name).filter((name) => own?.subnets.has(name));
    this.#statuses = held.map((overlay) => {
      return failure === undefined
        ? { overlay, state: "ok" }
        : { overlay, state: "failed", error: failure.slice(0, 4000) };
    });
    this.sayStatuses();
    this.#facts.forgetUnsaid(["status"]);
  }

  /** Publishes each overlay's status with its current container count. */
  sayStatuses(): void {
    const { publisher } = this.#facts;
    const present = new Set(this.#statuses.map(({ overlay }) => overlay));
    for (const key of this.#told) if (!present.has(key)) publisher.take({ kind: "status", key });
    for (const status of this.#statuses) {
      const body = { ...status, containers: this.#containers.count(status.overlay) };
      publisher.put({ kind: "status", key: status.overlay, body });
    }
    this.#told = [...present];
    publisher.flush();
  }

  #sayNode(): void {
    const speaks = {
      ...this.#tasks,
      ...(this.#overlayEpoch === undefined ? {} : { overlayEpoch: this.#overlayEpoch }),
    };
    const troubles = this.#troubles.length === 0 ? {} : { troubles: this.#troubles };
    this.#facts.publisher.put({ kind: "node", key: this.#facts.id, body: { ...this.#word, speaks, ...troubles } });
    this.#facts.publisher.flush();
  }
}

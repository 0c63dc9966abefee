import type { NodeBody, NodeProblem, StatusBody } from "../../facts/fact.ts";
import type { NodeDcos, NodeKeys } from "../../facts/kinds/node.ts";
import type { TaskAuthority } from "../../inventory/local/sources.ts";
import type { ContainerCounter } from "../allocation/containers.ts";
import type { NodeFields, PassOutcome } from "../source.ts";
import type { NodeFacts } from "./node-facts.ts";

/** The descriptive fields of a node fact. */
export type NodeInfo = Pick<
  NodeBody,
  | "name"
  | "role"
  | "addresses"
  | "allocationRequest"
  | "allocated"
  | "standby"
  | "versions"
  | "bootId"
  | "keys"
  | "protocol"
  | "features"
  | "mesosDns"
  | "l7"
  | "dcos"
  | "nat"
>;

/** Publishes this node's node fact and the local status of each overlay. */
export class OwnFacts {
  readonly #facts: NodeFacts;
  #info: NodeInfo;
  readonly #containers: ContainerCounter;
  #overlayEpoch: number | undefined;
  #tasks: TaskAuthority = { agents: [] };
  #problems: readonly NodeProblem[] = [];
  #fields: NodeFields;
  #statuses: readonly StatusBody[];
  /** Overlays that have a published status. */
  #publishedOverlays: readonly string[];

  constructor(facts: NodeFacts, info: NodeInfo, containers: ContainerCounter) {
    this.#facts = facts;
    this.#info = info;
    this.#containers = containers;
    // The previous run's assignments are still published, so the previous run's claim to the epoch remains valid.
    const previous = facts.view.snapshot().nodes.get(facts.id)?.fact.body;
    this.#overlayEpoch = previous?.authority.overlayEpoch;
    this.#fields = {
      // Without these addresses, the other nodes would accept refused labels while this agent starts.
      reserved: previous?.reserved,
      // Peers would remove this node's tunnel if a restart withdrew the key, however briefly.
      encryption: previous?.encryption,
    };
    // A node whose subnet is contested runs no pass, and its container counts must still follow its containers.
    this.#statuses = facts.view.ownedBy(facts.id, "status").map(({ body: { docker: _, ...status } }) => status);
    this.#publishedOverlays = this.#statuses.map(({ overlay }) => overlay);
    this.#publishNode();
  }

  /** Publishes a change of the host's name or addresses. */
  publishHost(host: Pick<NodeInfo, "name" | "addresses">): void {
    this.#info = { ...this.#info, ...host };
    this.#publishNode();
  }

  publishKeys(keys: NodeKeys): void {
    this.#info = { ...this.#info, keys };
    this.#publishNode();
  }

  publishDcos(dcos: NodeDcos): void {
    if (Bun.deepEquals(this.#info.dcos, dcos)) return;
    this.#info = { ...this.#info, dcos };
    this.#publishNode();
  }

  /** Publishes a change of the node's role or allocation request. */
  publishRole(fields: Pick<NodeInfo, "role" | "allocationRequest" | "allocated">, isStandby = false): void {
    const { standby: _previous, ...rest } = this.#info;
    const info = { ...rest, ...fields, ...(isStandby && { standby: true }) };
    if (Bun.deepEquals(this.#info, info)) return;
    this.#info = info;
    this.#publishNode();
  }

  /** Declares that all assignments of `epoch` are published. Undefined withdraws the claim. */
  claimOverlay(epoch: number | undefined): void {
    if (this.#overlayEpoch === epoch) return;
    this.#overlayEpoch = epoch;
    this.#publishNode();
  }

  /** Declares which task lists are complete. Call after publishing the tasks. */
  claimTasks(authority: TaskAuthority): void {
    if (Bun.deepEquals(this.#tasks, authority)) return;
    this.#tasks = authority;
    this.#publishNode();
  }

  /** Publishes the local problems that affect other nodes. */
  publishProblems(problems: readonly NodeProblem[]): void {
    if (Bun.deepEquals(this.#problems, problems)) return;
    this.#problems = problems;
    this.#publishNode();
  }

  publishFields(fields: NodeFields): void {
    const next = { ...this.#fields, ...fields };
    if (Bun.deepEquals(this.#fields, next)) return;
    this.#fields = next;
    this.#publishNode();
  }

  /** Publishes the result of a reconciliation pass. */
  recordPass({ cluster, failure }: PassOutcome): void {
    const own = cluster.nodes.find(({ name }) => name === this.#facts.id);
    const localOverlays = cluster.overlays.filter(({ name }) => own?.subnets.has(name));
    // A pass fails as a whole, and its cause can be long and can change with every retry. There can be hundreds of
    // networks, so the others refer to one copy.
    const first = localOverlays[0]?.name ?? "";
    this.#statuses = localOverlays.map(({ name: overlay }) => {
      if (failure === undefined) return { overlay, state: "ok" };
      return overlay === first
        ? { overlay, state: "failed", error: failure.slice(0, 4000) }
        : { overlay, state: "failed", error: `see the error of overlay ${first}`, errorOverlay: first };
    });
    this.publishStatuses();
    this.#facts.withdrawStale(["status"]);
  }

  /** Publishes each overlay's status with its current container count. */
  publishStatuses(): void {
    const { publisher } = this.#facts;
    const present = new Set(this.#statuses.map(({ overlay }) => overlay));
    for (const key of this.#publishedOverlays) if (!present.has(key)) publisher.remove({ kind: "status", key });
    for (const status of this.#statuses) {
      const containers = this.#containers.count(status.overlay);
      const docker = containers > 0 && { docker: this.#containers.countDocker(status.overlay) };
      const body = { ...status, containers, ...docker };
      publisher.put({ kind: "status", key: status.overlay, body });
    }
    this.#publishedOverlays = [...present];
    publisher.flush();
  }

  #publishNode(): void {
    const authority = {
      ...this.#tasks,
      ...(this.#overlayEpoch === undefined ? {} : { overlayEpoch: this.#overlayEpoch }),
    };
    const problems = this.#problems.length === 0 ? {} : { troubles: this.#problems };
    const fields = Object.fromEntries(Object.entries(this.#fields).filter(([, value]) => value !== undefined));
    this.#facts.publisher.put({
      kind: "node",
      key: this.#facts.id,
      body: { ...this.#info, ...fields, authority, ...problems },
    });
    this.#facts.publisher.flush();
  }
}

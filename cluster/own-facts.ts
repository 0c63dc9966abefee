import type { NodeBody, NodeProblem, OverlayRequest, StatusBody } from "../facts/fact.ts";
import type {
  Enforcement,
  NodeDcos,
  NodeEncryption,
  NodeKeys,
  NodeL7,
  NodeMetadata,
  NodeReserved,
} from "../facts/kinds/node.ts";
import type { ContainerCounter } from "./containers.ts";
import type { NodeFacts } from "./node-facts.ts";
import type { PassOutcome } from "./source.ts";
import type { TaskAuthority } from "./task-sources.ts";

/** The descriptive fields of a node fact. */
export interface NodeInfo {
  readonly name: string;
  readonly role: NodeBody["role"];
  /** Canonical addresses in order of preference. */
  readonly addresses: readonly string[];
  readonly tunnelSources?: readonly string[];
  readonly nextHops?: readonly string[];
  readonly uplinkObstacles?: readonly string[];
  readonly wish: OverlayRequest;
  readonly allocated?: boolean;
  readonly versions: Readonly<Record<string, string>>;
  readonly bootId?: string;
  readonly keys?: NodeKeys;
  readonly features?: readonly string[];
  readonly l7?: NodeL7;
  readonly dcos?: NodeDcos;
}

/** Publishes this node's node fact and the local status of each overlay. */
export class OwnFacts {
  readonly #facts: NodeFacts;
  #info: NodeInfo;
  readonly #containers: ContainerCounter;
  #overlayEpoch: number | undefined;
  #tasks: TaskAuthority = { agents: [] };
  #problems: readonly NodeProblem[] = [];
  #metadata: NodeMetadata = {};
  #enforcement: Enforcement | undefined;
  #encryption: NodeEncryption | undefined;
  #reserved: NodeReserved | undefined;
  #statuses: readonly StatusBody[] = [];
  /** Overlays that have a published status. */
  #publishedOverlays: readonly string[] = [];

  constructor(facts: NodeFacts, info: NodeInfo, containers: ContainerCounter) {
    this.#facts = facts;
    this.#info = info;
    this.#containers = containers;
    // The previous run's assignments are still published, so the previous run's claim to the epoch remains valid.
    const previous = facts.view.snapshot().nodes.get(facts.id)?.fact.body;
    this.#overlayEpoch = previous?.speaks.overlayEpoch;
    // Without these addresses, the other nodes would accept refused labels while this agent starts.
    this.#reserved = previous?.reserved;
    // Peers would remove this node's tunnel if a restart withdrew the key, however briefly.
    this.#encryption = previous?.encryption;
    this.#publishNode();
  }

  /** Publishes a change of the host's name or addresses. */
  publishHost(host: Pick<NodeInfo, "name" | "addresses">): void {
    this.#info = { ...this.#info, ...host };
    this.#publishNode();
  }

  publishTunnelSources(sources: readonly string[] | undefined): void {
    const { tunnelSources, ...info } = this.#info;
    if (Bun.deepEquals(tunnelSources, sources)) return;
    this.#info = { ...info, ...(sources && { tunnelSources: sources }) };
    this.#publishNode();
  }

  publishNextHops(addresses: readonly string[] | undefined, obstacles: readonly string[]): void {
    const { nextHops, uplinkObstacles = [], ...info } = this.#info;
    if (Bun.deepEquals([nextHops, uplinkObstacles], [addresses, obstacles])) return;
    this.#info = {
      ...info,
      ...(addresses && { nextHops: addresses }),
      ...(obstacles.length > 0 && { uplinkObstacles: obstacles }),
    };
    this.#publishNode();
  }

  publishKeys(keys: NodeKeys): void {
    this.#info = { ...this.#info, keys };
    this.#publishNode();
  }

  publishEncryption(encryption: NodeEncryption | undefined): void {
    if (Bun.deepEquals(this.#encryption, encryption)) return;
    this.#encryption = encryption;
    this.#publishNode();
  }

  publishDcos(dcos: NodeDcos): void {
    if (Bun.deepEquals(this.#info.dcos, dcos)) return;
    this.#info = { ...this.#info, dcos };
    this.#publishNode();
  }

  /** Publishes a change of the node's role or allocation request. */
  publishRole(fields: Pick<NodeInfo, "role" | "wish" | "allocated">): void {
    const info = { ...this.#info, ...fields };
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

  publishMetadata(metadata: NodeMetadata): void {
    if (Bun.deepEquals(this.#metadata, metadata)) return;
    this.#metadata = metadata;
    this.#publishNode();
  }

  publishEnforcement(enforcement: Enforcement | undefined): void {
    if (Bun.deepEquals(this.#enforcement, enforcement)) return;
    this.#enforcement = enforcement;
    this.#publishNode();
  }

  publishReserved(reserved: NodeReserved): void {
    if (Bun.deepEquals(this.#reserved, reserved)) return;
    this.#reserved = reserved;
    this.#publishNode();
  }

  /** Publishes the result of a reconciliation pass. */
  recordPass({ cluster, failure }: PassOutcome): void {
    const own = cluster.nodes.find(({ name }) => name === this.#facts.id);
    const localOverlays = cluster.overlays.filter(({ name }) => own?.subnets.has(name));
    // A pass fails as a whole, and its cause can be long and can change with every retry. There can be hundreds of
    // closed networks, so they refer to one copy. Clients of older releases expect the cause in the other statuses.
    const first = localOverlays[0]?.name ?? "";
    this.#statuses = localOverlays.map(({ name: overlay, closed }) => {
      if (failure === undefined) return { overlay, state: "ok" };
      return overlay === first || closed !== true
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
    const reserved = this.#reserved === undefined ? {} : { reserved: this.#reserved };
    const problems = this.#problems.length === 0 ? {} : { troubles: this.#problems };
    const policy = this.#enforcement && { policy: this.#enforcement };
    const encryption = this.#encryption && { encryption: this.#encryption };
    this.#facts.publisher.put({
      kind: "node",
      key: this.#facts.id,
      body: { ...this.#info, ...this.#metadata, ...encryption, ...reserved, speaks: authority, ...problems, ...policy },
    });
    this.#facts.publisher.flush();
  }
}

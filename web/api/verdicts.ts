import type { Finding, Subject } from "../../agent/health/finding.ts";
import type { ApiState } from "../../agent/http/state.ts";
import { PATH_STATE } from "../../diagnosis/agent/state.ts";
import type { Snapshot } from "../../facts/view.ts";
import type { RegisteredTask } from "../../inventory/task.ts";
import type { PathObservation } from "../../services/reachability/observation.ts";
import { findingKey } from "./link.ts";
import { CONDITIONS, type Condition, type Verdict } from "./shape.ts";
import { getWorkloadIndex, type IndexedWorkload, type WorkloadIndex } from "./workload-index.ts";

/** An object's condition and the findings that explain it, most important first. */
export interface Assessment {
  readonly condition: Condition;
  /** A short description of the condition. */
  readonly state: string;
  readonly findings: readonly Finding[];
}

export const OK: Assessment = { condition: "ok", state: "ok", findings: [] };

/** Findings that interrupt or impair container traffic between this node and each node that they name. */
const PATH_KINDS = /^(?:tunnel-|detour$|dropped$|cut-off$|link-dead$|overlay-failing$)/;

const CANARY_KIND = "traffic-fails";

/** Returns the most severe assessment, with the findings of all. The earlier assessment wins a tie. */
export function combine(...all: readonly Assessment[]): Assessment {
  // A list calls this for each of its rows on every refresh, and nearly all of them have no findings.
  if (all.every(hasNoFindings)) return all.reduce(selectWorse, all[0] ?? OK);
  const sorted = all.toSorted((a, b) => rankCondition(a) - rankCondition(b));
  return { ...(sorted[0] ?? OK), findings: [...new Set(sorted.flatMap(({ findings }) => findings))] };
}

function hasNoFindings({ findings }: Assessment): boolean {
  return findings.length === 0;
}

function selectWorse(a: Assessment, b: Assessment): Assessment {
  return rankCondition(b) < rankCondition(a) ? b : a;
}

export function rankCondition({ condition }: { readonly condition: Condition }): number {
  return CONDITIONS.indexOf(condition);
}

export function assessAs(condition: Condition, state: string): Assessment {
  return { condition, state, findings: [] };
}

/** A notice is listed with its object, but does not change the object's condition. */
export function assessFindings(findings: readonly Finding[]): Assessment {
  if (findings.length === 0) return OK;
  return combine(
    ...findings.map((finding): Assessment => {
      const { severity, cause } = finding;
      return { ...(severity === "notice" ? OK : assessAs(severity, cause)), findings: [finding] };
    }),
  );
}

/** A refused claim concerns only the refused service. The owner of the hostname keeps working. */
export function affectsOwner({ kind }: Finding): boolean {
  return kind !== "claim-refused";
}

export function toVerdict({ condition, state, findings: [first] }: Assessment): Verdict {
  return { condition, state, ...(first && condition !== "ok" && { finding: findingKey(first) }) };
}

/** Derives the condition of objects from the findings about them and about the objects that they depend on. */
export class Verdicts {
  readonly #findings: readonly Finding[];
  /** Findings by subject type, then by ID. A combined key would allocate a string for each lookup. */
  readonly #bySubject = new Map<Subject["type"], Map<string, Finding[]>>();
  readonly #silentPeers = new Set<string>();
  /** The other nodes that have more failing tasks than they name. */
  readonly #partlyReported: ReadonlySet<string>;
  readonly #readPaths: () => readonly PathObservation[];
  /** Built on demand, because only the node views show the probe results. */
  #paths: ReadonlyMap<string, PathObservation> | undefined;
  readonly #byPeer = new Map<string, Assessment>();
  readonly #self: string;
  readonly #nodes: Snapshot["nodes"];
  readonly #readIndex: () => WorkloadIndex;
  /** Built on demand, because a backend's node matters only if something is wrong. */
  #index: WorkloadIndex | undefined;

  constructor(state: Pick<ApiState, "findings" | "self" | "facts" | "now">) {
    this.#readIndex = () => getWorkloadIndex(state);
    this.#findings = state.findings("all");
    this.#self = state.self.id;
    this.#nodes = state.facts().nodes;
    this.#readPaths = () => PATH_STATE.get(state);
    for (const path of PATH_STATE.get(state)) if (isSilent(path)) this.#silentPeers.add(path.node);
    for (const finding of this.#findings)
      for (const { type, id } of finding.subjects) {
        const byId = this.#bySubject.getOrInsertComputed(type, () => new Map());
        byId.getOrInsertComputed(id, () => []).push(finding);
      }
    const omitsTasks = (node: string) =>
      this.#nodes.get(node)?.fact.body.troubles?.some(({ omitted }) => omitted === "tasks");
    this.#partlyReported = new Set(
      this.ofKind("elsewhere")
        .flatMap(({ owner }) => owner ?? [])
        .filter(omitsTasks),
    );
  }

  /** False if no workload can be affected, so that callers can skip a pass over all of them. */
  get mayAffectWorkloads(): boolean {
    return this.#findings.length > 0 || this.#silentPeers.size > 0;
  }

  about(type: Subject["type"], ...ids: readonly string[]): Finding[] {
    const byId = this.#bySubject.get(type);
    return byId === undefined ? [] : [...new Set(ids.flatMap((id) => byId.get(id) ?? []))];
  }

  ofKind(kind: string): Finding[] {
    return this.#findings.filter((finding) => finding.kind === kind);
  }

  pathTo(node: string): PathObservation | undefined {
    this.#paths ??= new Map(this.#readPaths().map((path) => [path.node, path]));
    return this.#paths.get(node);
  }

  /** Assesses the overlay path from this node to the containers of a node. */
  assessPath(node: string): Assessment {
    if (node === this.#self || !this.#mayAffectPath(node)) return OK;
    return this.#byPeer.getOrInsertComputed(node, () => this.#assessPeer(node));
  }

  /** Returns the ID of a task's node, or the Mesos agent ID if no node matches. */
  findNode(task: RegisteredTask): string {
    this.#index ??= this.#readIndex();
    return this.#index.findNode(task);
  }

  /** Assesses a workload by its findings and by the path to it. Ignores its own state and health check. */
  assessWorkload({ subject, node, usesTunnel }: IndexedWorkload): Assessment {
    const own = this.#assessOwnFindings(subject, node);
    const path = usesTunnel ? this.assessPath(node) : OK;
    return own === OK ? path : combine(path, own);
  }

  /** `withoutAgent` is the condition of a workload whose node cannot confirm that it still runs. */
  assessUnreachable(id: string, withoutAgent: "failing" | "unknown" = "failing"): Assessment {
    const node = this.#nodes.get(id);
    const hasAgent = node?.liveness === "alive";
    const path = hasAgent ? this.assessPath(id) : OK;
    if (path.condition === "failing") return path;
    const state = node?.host === "serving" ? "no answer" : "node unreachable";
    return { condition: hasAgent ? "failing" : withoutAgent, state, findings: this.about("node", id) };
  }

  #assessOwnFindings(subject: string, node: string): Assessment {
    const findings = this.#bySubject.get("task")?.get(subject);
    if (findings === undefined) {
      const isUnknown = this.#partlyReported.has(node);
      return isUnknown ? assessAs("unknown", "its node has more failing tasks than it can report") : OK;
    }
    // A node relays only failing findings. They rank lower here because this node needs no fix.
    const relayed = findings.find(({ kind }) => kind === "elsewhere");
    return combine(assessFindings(findings), relayed === undefined ? OK : assessAs("failing", relayed.cause));
  }

  /** Assesses a task as a backend on one of its ports. The path to it matters only if this node is the client. */
  assessBackend(fact: RegisteredTask, isLocalClient = true): Assessment {
    if (!this.mayAffectWorkloads) return OK;
    const node = this.findNode(fact);
    const own = this.#assessOwnFindings(fact.body.id, node);
    // Clients reach tasks in host and bridge mode at the node's address, without the tunnel.
    const path = isLocalClient && fact.body.mode === "container" ? this.assessPath(node) : OK;
    if (own === OK) return path;
    // A finding names no port, so the task's other ports may still work.
    const hasSeveralPorts = new Set(fact.body.ports.map(({ container, host }) => container ?? host)).size > 1;
    const isUncertain = own.condition === "failing" && hasSeveralPorts;
    return combine(path, isUncertain ? { ...own, condition: "degraded" } : own);
  }

  /** Rules out most peers without allocating, because lists assess every peer on every refresh. */
  #mayAffectPath(node: string): boolean {
    const byNode = this.#bySubject.get("node");
    return byNode?.has(node) || byNode?.has(this.#self) || this.#silentPeers.has(node);
  }

  #assessPeer(node: string): Assessment {
    const isAboutPath = ({ kind, severity, area }: Finding): boolean =>
      PATH_KINDS.test(kind) || (kind === "elsewhere" && area === "network" && severity === "failing");
    const remote = this.about("node", node).filter((finding) => isAboutPath(finding) || finding.kind === CANARY_KIND);
    const local = this.about("node", this.#self).filter(
      (finding) => isAboutPath(finding) && finding.subjects.length === 1,
    );
    const name = this.#nodes.get(node)?.fact.body.name ?? node;
    const { condition, findings } = assessFindings(remote);
    // A local fault can concern only some peers, so only the probes show whether this peer is one of them.
    if (this.#silentPeers.has(node))
      return { condition: "failing", state: `no tunnel to ${name}`, findings: [...remote, ...local] };
    if (remote.some(cutsPath)) return { condition: "failing", state: `path to ${name} fails`, findings };
    if (condition !== "ok") return { condition: "degraded", state: `path to ${name} is impaired`, findings };
    const faults = local.filter(({ severity }) => severity === "failing");
    return faults.length === 0 ? OK : { condition: "degraded", state: "network fault on this node", findings: faults };
  }
}

/** A failed canary check of only IPv6 or only a host port leaves the other traffic to the peer working. */
function cutsPath({ kind, severity, blocks }: Finding): boolean {
  return severity === "failing" && (kind !== CANARY_KIND || blocks === "containers");
}

/** A peer that drops only pings still carries connections. */
export function isSilent({ silentMs, dropsPings }: PathObservation): boolean {
  return silentMs !== undefined && dropsPings === undefined;
}

/** Assesses a service by the backends that receive its new connections. */
export function assessBackends(backends: readonly Assessment[]): Assessment {
  const worst = combine(...backends);
  if (worst.condition === "ok") return worst;
  const count = backends.filter(({ condition }) => condition === worst.condition).length;
  if (count === backends.length && worst.condition === "failing")
    return { ...worst, state: `no working backends: ${worst.state}` };
  const state = `${count} of ${backends.length} backends ${worst.condition}: ${worst.state}`;
  return { ...worst, condition: worst.condition === "unknown" ? "unknown" : "degraded", state };
}

import type { Task } from "../inventory/task.ts";
import { IndexedKeys } from "../lib/collections/indexed-keys.ts";
import type { NodeBody, NodeFact, WorkloadFact } from "./fact.ts";
import type { MasterAuthority } from "./kind.ts";

/** The effects of a change to a node's claims. */
export interface AuthorityChange {
  /** Agent IDs and addresses that the node added or removed. */
  readonly agentKeys: readonly string[];
  /** True if the authoritative master snapshot changed. */
  readonly master: boolean;
  /** True if the latest fully published overlay epoch changed. */
  readonly epoch: boolean;
}

/** Indexes the authority claims (`NodeAuthority`) and addresses in node facts. */
export class AuthorityIndex {
  readonly #authorities = new IndexedKeys();
  readonly #hosts = new IndexedKeys();
  readonly #masters = new Map<string, number>();
  readonly #epochs = new Map<string, number>();
  readonly #streams = new Set<string>();
  #master: MasterAuthority | undefined;
  #epoch = 0;

  /** The node with the latest complete Mesos master snapshot, or undefined if no node has a snapshot. */
  get master(): MasterAuthority | undefined {
    return this.#master;
  }

  /** The highest fully published epoch, or 0 if there is none. */
  get epoch(): number {
    return this.#epoch;
  }

  /** The owners that claim a working event stream from a Mesos master. */
  get streams(): ReadonlySet<string> {
    return this.#streams;
  }

  /** Owners that claim to know all tasks of this agent. */
  authoritiesFor(agent: string): IteratorObject<string> {
    return this.#authorities.at(agent);
  }

  /** Owners that have this address. */
  hostsAt(address: string): IteratorObject<string> {
    return this.#hosts.at(address);
  }

  /** Replaces one node's claims. */
  update(owner: string, before: NodeFact | undefined, after: NodeFact | undefined): AuthorityChange {
    const [master, epoch] = [this.#master, this.#epoch];
    setClaim(this.#masters, owner, after?.body.authority.masterSince);
    setClaim(this.#epochs, owner, after?.body.authority.overlayEpoch);
    if (after?.body.authority.streaming) this.#streams.add(owner);
    else this.#streams.delete(owner);
    this.#master = findLatestClaim(this.#masters);
    this.#epoch = Math.max(0, ...this.#epochs.values());
    const agentKeys = [
      ...this.#authorities.move(owner, before?.body.authority.agents, after?.body.authority.agents),
      ...this.#hosts.move(owner, before?.body.addresses, after?.body.addresses),
    ];
    const isSame = master?.owner === this.#master?.owner && master?.since === this.#master?.since;
    return { agentKeys, master: !isSame, epoch: epoch !== this.#epoch };
  }
}

function setClaim(claims: Map<string, number>, owner: string, claim: number | undefined): void {
  if (claim === undefined) claims.delete(owner);
  else claims.set(owner, claim);
}

/** Returns the latest claim. Ties go to the lower owner ID. */
function findLatestClaim(claims: ReadonlyMap<string, number>): MasterAuthority | undefined {
  let best: MasterAuthority | undefined;
  for (const [owner, since] of claims) {
    const isGreater = best === undefined || since > best.since || (since === best.since && owner < best.owner);
    if (isGreater) best = { owner, since };
  }
  return best;
}

/** Returns the IDs and addresses by which a master's report can name a node. */
export function listAgentKeys({ authority, addresses }: NodeBody): readonly string[] {
  return [...authority.agents, ...addresses];
}

/** Returns the record's task if a Mesos master has reported it. */
export function findMasterTask({ body: { tasks } }: WorkloadFact): Task | undefined {
  return tasks[0]?.observer === "master" ? tasks[0] : undefined;
}

export function listMasterKeys(fact: WorkloadFact): readonly string[] {
  const agent = findMasterTask(fact)?.agent;
  return agent === undefined ? [] : [agent.id, ...agent.addresses];
}

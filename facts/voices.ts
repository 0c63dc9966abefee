import { IndexedKeys } from "../lib/indexed-keys.ts";
import type { NodeFact } from "./fact.ts";
import type { MasterVoice } from "./kind.ts";

/** What of the claims in node facts became different. */
export interface VoiceChange {
  /** Ids of agents that a node began or ceased to speak for, and addresses that it got or lost. */
  readonly places: readonly string[];
  /** Another snapshot is the master's word. */
  readonly master: boolean;
  /** Another epoch of the overlay's leadership is the complete one. */
  readonly epoch: boolean;
}

/** Who has the say about what, from the claims that nodes make in their facts (`NodeVoice`), and where they are. */
export class Voices {
  readonly #speakers = new IndexedKeys();
  readonly #hosts = new IndexedKeys();
  readonly #masters = new Map<string, number>();
  readonly #epochs = new Map<string, number>();
  #master: MasterVoice | undefined;
  #epoch = 0;

  /** Undefined when no node claims one. */
  get master(): MasterVoice | undefined {
    return this.#master;
  }

  /** Greatest epoch of which all assignments are published; 0 when none is. */
  get epoch(): number {
    return this.#epoch;
  }

  /** Owners that claim to know all tasks of this agent. */
  speakersOf(agent: string): IteratorObject<string> {
    return this.#speakers.at(agent);
  }

  /** Owners that have this address. */
  hostsAt(address: string): IteratorObject<string> {
    return this.#hosts.at(address);
  }

  /** Takes the claims of one node as they were and as they are. */
  update(owner: string, before: NodeFact | undefined, after: NodeFact | undefined): VoiceChange {
    const [master, epoch] = [this.#master, this.#epoch];
    note(this.#masters, owner, after?.body.speaks.masterSince);
    note(this.#epochs, owner, after?.body.speaks.overlayEpoch);
    this.#master = greatest(this.#masters);
    this.#epoch = Math.max(0, ...this.#epochs.values());
    const places = [
      ...this.#speakers.move(owner, before?.body.speaks.agents, after?.body.speaks.agents),
      ...this.#hosts.move(owner, before?.body.addresses, after?.body.addresses),
    ];
    const isSame = master?.owner === this.#master?.owner && master?.since === this.#master?.since;
    return { places, master: !isSame, epoch: epoch !== this.#epoch };
  }
}

function note(claims: Map<string, number>, owner: string, claim: number | undefined): void {
  if (claim === undefined) claims.delete(owner);
  else claims.set(owner, claim);
}

/** The owner with the greatest claim; of equal ones the one whose id sorts first. */
function greatest(claims: ReadonlyMap<string, number>): MasterVoice | undefined {
  let best: MasterVoice | undefined;
  for (const [owner, since] of claims) {
    const isGreater = best === undefined || since > best.since || (since === best.since && owner < best.owner);
    if (isGreater) best = { owner, since };
  }
  return best;
}

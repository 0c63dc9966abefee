import type { MemberStatus } from "../../gossip/membership.ts";

const KEPT = 20_000;

interface Line {
  readonly at: number;
  readonly actor: string;
  readonly what: string;
}

/** A bounded log of a run's most recent events, for debugging failures. */
export class EventLog {
  readonly #now: () => number;
  readonly #lines: Line[] = [];
  #next = 0;

  constructor(now: () => number) {
    this.#now = now;
  }

  record(actor: string, what: string): void {
    this.#lines[this.#next % KEPT] = { at: this.#now(), actor, what };
    this.#next++;
  }

  recordStatus(actor: string, about: string, status: MemberStatus): void {
    this.record(actor, `counts ${about} as ${status}`);
  }

  /** Returns the latest lines, oldest first. Near-simultaneous identical events from many nodes are merged. */
  text(limit = 200): string {
    const start = Math.max(0, this.#next - KEPT);
    const lines = Array.from({ length: this.#next - start }, (_, index) => this.#lines[(start + index) % KEPT]);
    const groups = new Map<
      string,
      { readonly at: number; until: number; readonly actor: string[]; readonly what: string }
    >();
    for (const line of lines) {
      if (line === undefined) continue;
      const key = `${line.what} ${Math.floor(line.at / 2000)}`;
      const group = groups.get(key);
      if (group === undefined) groups.set(key, { at: line.at, until: line.at, actor: [line.actor], what: line.what });
      else {
        group.actor.push(line.actor);
        group.until = line.at;
      }
    }
    return [...groups.values()].slice(-limit).map(sentence).join("\n");
  }
}

function sentence(group: { at: number; until: number; actor: readonly string[]; what: string }): string {
  const { at, until, actor, what } = group;
  const first = actor[0] ?? "";
  const time = `${(at / 1000).toFixed(3).padStart(10)} s`;
  if (actor.length === 1) return `${time}  ${first} ${what}`;
  return `${time}  ${first} and ${actor.length - 1} others until ${(until / 1000).toFixed(3)} s: ${what}`;
}

import type { BindingChange } from "../../../services/claims/api/bindings.ts";
import type { ClusterLab } from "./cluster.ts";
import { tryPost } from "./engine.ts";

// Clients on all hosts add unique words to shared bindings, and create policies. A response shows the words that the
// binding had before, so the responses reveal the order of the changes.

/** A binding has at most 64 frameworks. */
const WORDS_PER_BINDING = 48;
const PAUSE_MS = 250;

export interface Operation {
  readonly host: number;
  readonly word: string;
  /** The binding's target. Undefined if the operation created the policy named `word`. */
  readonly target: string | undefined;
  readonly startedAt: number;
  readonly endedAt: number;
  /** After `unknown`, the change may or may not take effect. */
  readonly outcome: "confirmed" | "refused" | "unknown";
  readonly before: readonly string[];
}

/** Makes changes on all hosts until it is stopped, and records them. */
export class ChangeHistory {
  readonly operations: Operation[] = [];
  readonly #lab: ClusterLab;
  readonly #clients: Promise<void>[];
  #count = 0;
  #isStopped = false;

  constructor(lab: ClusterLab) {
    this.#lab = lab;
    this.#clients = [...lab.hosts, ...lab.hosts].map((host, index) => this.#run(host, index < lab.hosts.length));
  }

  countConfirmed(since: number, hosts: readonly number[]): number {
    return this.operations.filter(
      ({ outcome, startedAt, host }) => outcome === "confirmed" && startedAt > since && hosts.includes(host),
    ).length;
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#clients);
  }

  async #run(host: number, changesBindings: boolean): Promise<void> {
    while (!this.#isStopped) {
      const number = this.#count++;
      const word = `w${number}`;
      const target = changesBindings ? `b${Math.floor(number / WORDS_PER_BINDING)}.example.com` : undefined;
      const [path, request] = target
        ? ["/v1/bindings", { action: "add", target, frameworks: [word] }]
        : ["/v1/policies", { apply: [{ name: word, tasks: { name: word }, ingress: [] }] }];
      const startedAt = performance.now();
      const { body, text } = await tryPost<Partial<BindingChange>>(this.#lab, host, path, request);
      const outcome = body ? "confirmed" : text.includes("nothing was changed") ? "refused" : "unknown";
      this.operations.push({
        host,
        word,
        target,
        startedAt,
        endedAt: performance.now(),
        outcome,
        before: body?.before ?? [],
      });
      await Bun.sleep(changesBindings ? PAUSE_MS : 8 * PAUSE_MS);
    }
  }
}

/** Returns the ways in which the operations and the words that are finally in effect contradict a single order. */
export function findViolations(operations: readonly Operation[], inEffect: ReadonlySet<string>): string[] {
  const violations = operations.flatMap(({ word, outcome }) => {
    if (outcome === "confirmed" && !inEffect.has(word)) return `${word} was confirmed and lost`;
    return outcome === "refused" && inEffect.has(word) ? `${word} was refused and took effect` : [];
  });
  const confirmed = operations.filter(({ outcome, target }) => outcome === "confirmed" && target !== undefined);
  for (const group of Map.groupBy(confirmed, ({ target }) => target).values()) {
    const ordered = group.toSorted((a, b) => a.before.length - b.before.length);
    for (const [index, earlier] of ordered.entries()) {
      for (const later of ordered.slice(index + 1)) {
        if (![earlier.word, ...earlier.before].every((word) => later.before.includes(word)))
          violations.push(`${later.word} replaced a version without ${earlier.word} or its predecessors`);
        if (later.endedAt < earlier.startedAt)
          violations.push(`${later.word} was ordered after the later ${earlier.word}`);
      }
    }
  }
  return violations;
}

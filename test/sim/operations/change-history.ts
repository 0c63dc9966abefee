import { listConflicts } from "../../../cluster/definition/changes/objects.ts";
import type { ClusterDefinition } from "../../../cluster/definition/definition.ts";
import { bindingKind } from "../../../cluster/definition/kinds/binding.ts";
import { policyKind } from "../../../cluster/definition/kinds/policy.ts";
import { poolKind } from "../../../cluster/definition/kinds/pool.ts";
import { settingKind } from "../../../cluster/definition/kinds/setting.ts";
import type { DefinitionRecord } from "../../../cluster/definition/record.ts";
import { PolicyStore } from "../../../policy/agent/policy-store.ts";
import { parsePolicy } from "../../../policy/document.ts";
import { memoryDefinition } from "../../support/cluster/definition.ts";
import { fakeClock } from "../../support/fake-clock.ts";
import { pick, seededRandom } from "../../support/random.ts";

// Operators change one object on several nodes, while the nodes receive arbitrary subsets of each other's records.

const KEY = "object";
const NODES = ["n1", "n2", "n3", "n4"];
const STEPS = 24;
const DAY_MS = 86_400_000;

/** Each value is a word that no other change uses. Undefined stands for a removal. */
interface Store {
  write(definition: ClusterDefinition, now: number, word: string | undefined): void;
  read(definition: ClusterDefinition): string | undefined;
}

const findWord = (text: string | undefined) => text?.match(/word\d+/)?.[0];

const STORES = {
  setting: {
    write: (definition, _, value) =>
      value === undefined ? definition.delete(settingKind, KEY) : definition.put(settingKind, KEY, { value }),
    read: (definition) => definition.get(settingKind, KEY)?.value.toString(),
  },
  binding: {
    write: (definition, _, word) =>
      word === undefined
        ? definition.delete(bindingKind, KEY)
        : definition.put(bindingKind, KEY, { frameworks: [word] }),
    read: (definition) => definition.get(bindingKind, KEY)?.frameworks[0],
  },
  policy: {
    write(definition, _, word) {
      const put = word === undefined ? [] : [parsePolicy({ name: KEY, tasks: { name: word }, ingress: [] })];
      new PolicyStore(definition).write({ put, remove: word === undefined ? [KEY] : [] });
    },
    read: (definition) => findWord(definition.get(policyKind, KEY)),
  },
  pool: {
    write(definition, now, name) {
      const at = Math.max(now, (definition.get(poolKind, KEY)?.at ?? 0) + 1);
      definition.put(poolKind, KEY, { at, ...(name && { document: JSON.stringify({ name }) }) });
    },
    read: (definition) => findWord(definition.get(poolKind, KEY)?.document),
  },
} satisfies Record<string, Store>;

interface Node {
  definition: ClusterDefinition;
  skewMs: number;
  side: number;
  /** The numbers of the changes of which any record has reached the node. */
  known: Set<number>;
  saved: { readonly records: DefinitionRecord[]; readonly known: Set<number> };
}

export interface HistoryOptions {
  readonly seed: number;
  /** Without version vectors, the record with the highest version wins. */
  readonly recordsChanges: boolean;
}

/** Runs one history until all nodes have all records. Returns the violations of the invariants. */
export async function runHistory({ seed, recordsChanges }: HistoryOptions): Promise<string[]> {
  const random = seededRandom(seed);
  const subject = pick(random, ["setting", "binding", "policy", "pool"] as const);
  const store: Store = STORES[subject];
  // If clocks are wrong only before the first partition, the last change must win.
  const hasLateClockErrors = random() < 0.5;
  const changes: { readonly word: string | undefined; readonly replaces: Set<number> }[] = [];
  const carried = new Map<string, Set<number>>();
  let now = Date.UTC(2027, 0, 1);

  const open = (id: string, readSkew: () => number) =>
    memoryDefinition(id, { clock: { ...fakeClock(), now: () => now + readSkew() } });
  const nodes = NODES.map((id) => {
    const definition = open(id, () => node.skewMs);
    const node: Node = { definition, skewMs: 0, side: 0, known: new Set(), saved: { records: [], known: new Set() } };
    return node;
  });
  const save = (node: Node): void => {
    node.saved = { records: node.definition.records(), known: new Set(node.known) };
  };
  const change = (node: Node): void => {
    const { definition } = node;
    const word = random() < 0.2 ? undefined : `word${changes.length}`;
    const before = new Set(definition.records());
    store.write(definition, now + node.skewMs, word);
    if (recordsChanges) definition.changes.record(subject, [KEY]);
    node.known.add(changes.push({ word, replaces: new Set(node.known) }) - 1);
    for (const record of definition.records())
      if (!before.has(record)) carried.set(JSON.stringify(record), new Set(node.known));
    save(node);
  };
  const deliver = async (from: Node, to: Node, share: number): Promise<void> => {
    const records = from.definition.records().filter(() => random() < share);
    const readCarried = (record?: DefinitionRecord) => carried.get(JSON.stringify(record)) ?? new Set<number>();
    for (const record of records) {
      const read = () => to.definition.record({ name: record.kind }, record.key);
      const both = readCarried(read()).union(readCarried(record));
      to.definition.merge([record]);
      // A record that is merged from two versions carries the changes of both.
      carried.getOrInsert(JSON.stringify(read()), both);
    }
    for (const record of records) to.known = to.known.union(readCarried(record));
    await Promise.resolve();
  };
  const converge = async (): Promise<void> => {
    while (new Set(nodes.map(({ definition }) => definition.report().digest)).size > 1)
      for (const [index, node] of nodes.entries()) await deliver(node, nodes[(index + 1) % nodes.length] ?? node, 1);
  };

  const first = pick(random, nodes);
  first.skewMs = pick(random, [0, 8000, DAY_MS]);
  change(first);
  first.skewMs = 0;
  await converge();
  nodes.forEach(save);
  for (let step = 0; step < STEPS; step++) {
    now += 1 + Math.floor(random() * 1000);
    const [node, other, draw] = [pick(random, nodes), pick(random, nodes), random()];
    if (draw < 0.3) change(node);
    else if (draw < 0.7) await deliver(other, node, node.side === other.side ? pick(random, [0.5, 1]) : 0);
    else if (draw < 0.8) node.side = Math.floor(random() * 3);
    else if (draw < 0.85) save(node);
    else if (draw < 0.92) {
      node.definition = open(node.definition.self, () => node.skewMs);
      node.known = new Set(node.saved.known);
      node.definition.merge(node.saved.records);
    } else if (hasLateClockErrors) node.skewMs = pick(random, [0, -DAY_MS, -500, 500, DAY_MS]);
    await Promise.resolve();
  }
  await converge();

  const value = store.read(first.definition);
  const reported = listConflicts(first.definition).flatMap(({ discarded }) =>
    discarded.map((each) => findWord(each.value)),
  );
  const lost = changes.filter(
    ({ word }, number) =>
      word !== value && !reported.includes(word) && !changes.some(({ replaces }) => replaces.has(number)),
  );
  return [
    ...lost.map(({ word }) => `${word ?? "a removal"} was lost silently`),
    ...(hasLateClockErrors || value === changes.at(-1)?.word ? [] : [`${value} has overridden the last change`]),
  ].map((violation) => `seed ${seed}, ${subject}: ${violation}`);
}

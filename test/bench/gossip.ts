import { parseArgs } from "node:util";
import { type Host, World } from "../sim/world.ts";

// Measures gossip in the seeded simulator:
//   bun test/bench/gossip.ts [--seed N] [spread | idle | deaths | hour | large] ...
// Exit status: 0 when every figure is within its budget, 1 otherwise.

const NODES = 1_000;
const TASKS_PER_NODE = 10;
const TASK_BYTES = 300;
const CHANGES = 20;
const KILLS = 20;
const LARGE = 10_000;
const LARGE_CHANGES = 5;
const HOUR_S = 3_600;

let allBudgetsMet = true;

function report(name: string, value: string, budget: string, isMet: boolean): void {
  allBudgetsMet &&= isMet;
  console.log(`${name.padEnd(58)} ${value.padEnd(34)} ${budget.padEnd(16)} ${isMet ? "met" : "missed"}`);
}

const seconds = (ms: number): string => `${(ms / 1000).toFixed(2)} s`;
const task = (fill: number): Uint8Array => new Uint8Array(TASK_BYTES).fill(fill);

function formatTimes(times: readonly number[]): string {
  const sorted = times.toSorted((a, b) => a - b);
  return `median ${seconds(sorted[sorted.length >> 1] ?? 0)}, worst ${seconds(sorted.at(-1) ?? 0)}`;
}

/** Returns a converged cluster that joined through three seed nodes and has published its tasks. */
function cluster(seed: number, loss: number, nodes: number, tasks: number): World {
  const world = new World({ seed, loss });
  for (let count = 0; count < nodes; count++) world.addHost();
  for (const host of world.hosts) world.start(host, world.hosts.slice(0, 3));
  for (const host of world.hosts) {
    world.write(
      host,
      Array.from({ length: tasks }, (_, index) => ({ key: `task-${index}`, value: task(0) })),
    );
  }
  const elapsed = world.runUntil(() => hasConverged(world), 120_000, 50);
  report(
    `${nodes} nodes: initial convergence (seed ${seed})`,
    seconds(elapsed ?? Number.NaN),
    "",
    elapsed !== undefined,
  );
  world.run(10_000);
  return world;
}

function hasConverged(world: World): boolean {
  const up = world.up();
  const first = up[0]?.node;
  return up.every(({ node }) => node?.members.present === up.length && first?.summary.isEqual(node.summary.root()));
}

function randomUp(world: World): Host {
  const up = world.up();
  const host = up[Math.floor(world.random() * up.length)];
  if (host === undefined) throw new Error("no node is up");
  return host;
}

function spread(world: World, changes = CHANGES): void {
  const [sentBefore, startedAt] = [sentBy(world), world.now];
  const p99Times: number[] = [];
  const all: number[] = [];
  for (let change = 1; change <= changes; change++) {
    const owner = randomUp(world);
    const up = world.up();
    world.write(owner, [{ key: "task-0", value: task(change) }]);
    const countUpdatedNodes = (): number =>
      up.filter(({ node }) => node?.replica.get(owner.name, "task-0")?.[0] === change).length;
    const start = world.now;
    p99Times.push(world.runUntil(() => countUpdatedNodes() >= 0.99 * up.length, 30_000, 5) ?? Number.POSITIVE_INFINITY);
    world.runUntil(() => countUpdatedNodes() === up.length, 30_000, 5);
    all.push(world.now - start);
    world.run(2_000);
  }
  report(
    `${changes} changes, 1 % loss: propagation to 99 %`,
    formatTimes(p99Times),
    "≤ 1 s",
    Math.max(...p99Times) <= 1_000,
  );
  report(
    `${changes} changes, 1 % loss: propagation to all nodes`,
    formatTimes(all),
    "≤ 3 s",
    Math.max(...all) <= 3_000,
  );
  const each = `${((sentBy(world) - sentBefore) / changes).toFixed(0)} B in ${seconds((world.now - startedAt) / changes)}`;
  report("Traffic per node and change, including probes", each, "", true);
}

/** Returns the mean number of bytes sent per node. */
function sentBy({ hosts }: World): number {
  return hosts.reduce((sum, { sentBytes }) => sum + sentBytes, 0) / hosts.length;
}

function idle(world: World, spanSeconds = 60): void {
  const start = world.hosts.map(({ sentBytes }) => sentBytes);
  world.run(spanSeconds * 1000);
  const rates = world.hosts.map(({ sentBytes }, index) => (sentBytes - (start[index] ?? 0)) / spanSeconds);
  const mean = rates.reduce((sum, rate) => sum + rate, 0) / rates.length;
  const worst = Math.max(...rates);
  const text = `mean ${mean.toFixed(0)} B/s, max ${worst.toFixed(0)} B/s`;
  report("Idle traffic per node, with encryption and UDP/IP headers", text, "≤ 16 KB/s", worst <= 16_000);
}

function deaths(world: World): void {
  const all: number[] = [];
  for (let kill = 0; kill < KILLS; kill++) {
    const target = randomUp(world);
    world.kill(target);
    const up = world.up();
    const countUpdatedNodes = (): boolean => up.every(({ node }) => node?.members.get(target.name)?.state === "dead");
    all.push(world.runUntil(countUpdatedNodes, 30_000, 20) ?? Number.POSITIVE_INFINITY);
    world.run(2_000);
  }
  report(`${KILLS} sequential failures: detection by all nodes`, formatTimes(all), "≤ 5 s", Math.max(...all) <= 5_000);
}

function hour(seed: number): void {
  const world = cluster(seed, 0.05, NODES, 1);
  let falseDeaths = 0;
  let suspected = 0;
  world.listeners.push((_, event) => {
    if (event.type === "member" && event.status === "unreachable") falseDeaths++;
  });
  const start = performance.now();
  for (let minute = 0; minute < HOUR_S / 60; minute++) {
    world.run(60_000);
    suspected = Math.max(suspected, ...world.up().map(({ node }) => node?.self.incarnation ?? 0));
  }
  const elapsed = seconds(performance.now() - start);
  const text = `${falseDeaths} (${elapsed} to simulate)`;
  report(`1 hour, 5 % loss, ${NODES} nodes (seed ${seed}): false positives`, text, "0", falseDeaths === 0);
  console.log(`  maximum refutations by one node: ${suspected}; packets: ${world.packets}`);
}

/** Measures a large cluster whose nodes start with the full member list, as if restored from snapshots. */
function large(seed: number): void {
  const start = performance.now();
  const world = new World({ seed, loss: 0.01 });
  for (let count = 0; count < LARGE; count++) world.addHost();
  // Configure no seeds. A node with a preloaded member list cannot identify them and would keep trying to join.
  for (const host of world.hosts) world.start(host, []);
  const records = world.hosts.flatMap(({ node }) => node?.self ?? []);
  for (const { node } of world.hosts) for (const record of records) node?.members.set(record, 0);
  world.run(5_000);
  idle(world, 10);
  spread(world, LARGE_CHANGES);
  const target = randomUp(world);
  world.kill(target);
  const up = world.up();
  const elapsed = world.runUntil(
    () => up.every(({ node }) => node?.members.get(target.name)?.state === "dead"),
    30_000,
    100,
  );
  world.start(target, world.hosts.slice(0, 3));
  const joined = world.runUntil(() => hasConverged(world), 60_000, 250);
  const memory = `${(process.memoryUsage.rss() / 1e9).toFixed(1)} GB`;
  const name = `${LARGE} nodes (seed ${seed})`;
  report(`${name}: failure detection by all nodes`, seconds(elapsed ?? Number.NaN), "≤ 5 s", (elapsed ?? 9e9) <= 5_000);
  report(`${name}: convergence after a join`, seconds(joined ?? Number.NaN), "", joined !== undefined);
  console.log(
    `  ${seconds(world.now)} simulated in ${seconds(performance.now() - start)}, ${memory}, ${world.packets} packets`,
  );
}

const { values, positionals } = parseArgs({
  options: { seed: { type: "string", default: "1" } },
  allowPositionals: true,
});
const seed = Number(values.seed);
const wants = (name: string): boolean => positionals.length === 0 || positionals.includes(name);
if (["spread", "idle", "deaths"].some(wants)) {
  const world = cluster(seed, 0.01, NODES, TASKS_PER_NODE);
  if (wants("spread")) spread(world);
  if (wants("idle")) idle(world);
  if (wants("deaths")) deaths(world);
}
if (wants("hour")) hour(seed);
if (wants("large")) large(seed);
process.exitCode = allBudgetsMet ? 0 : 1;

import { listBackendEntries, type PoolReport } from "../../../l7lb/report.ts";
import { diffLines } from "../compare.ts";
import { DEADLINE_MS } from "../host.ts";
import { expectAnswers, expectProblems, expectServing } from "./expect.ts";
import type { Instance } from "./instance.ts";
import { formatProbe, PROBES, type Probe } from "./probe.ts";
import { APPS } from "./world.ts";

const FIRST_POLL_MS = 20;
const MAX_POLL_MS = 400;

/** The differences from the expectation, and the complete observation. */
interface Result {
  readonly differences: readonly string[];
  readonly observed: readonly string[];
}

type Check = (instance: Instance) => Result | Promise<Result>;

const CHECKS: readonly Check[] = [
  ...PROBES.map(
    (probe): Check =>
      (instance) =>
        checkProbe(instance, probe),
  ),
  checkReport,
];

/**
 * Waits until all checks pass in a row, and returns their observations. Throws the remaining differences at the
 * deadline.
 */
export async function waitForExpectation(instance: Instance): Promise<string[]> {
  const deadline = performance.now() + DEADLINE_MS;
  let passed: Result[] = [];
  let [index, pauseMs] = [0, FIRST_POLL_MS];
  while (passed.length < CHECKS.length) {
    const result = await (CHECKS[index % CHECKS.length] as Check)(instance);
    if (result.differences.length === 0) {
      passed.push(result);
      index += 1;
      continue;
    }
    if (performance.now() > deadline) {
      const report = index % CHECKS.length === PROBES.length ? [] : checkReport(instance).differences;
      throw new Error(["differences (- expected, + observed):", ...result.differences, ...report].join("\n"));
    }
    passed = [];
    await Bun.sleep(pauseMs);
    pauseMs = Math.min(MAX_POLL_MS, 2 * pauseMs);
  }
  return passed.flatMap(({ observed }) => observed);
}

async function checkProbe(instance: Instance, probe: Probe): Promise<Result> {
  const expected = expectAnswers(instance.world, probe);
  const [summaries, details] = [new Set<string>(), new Set<string>()];
  // With round robin, these requests reach every expected server, and one more if there is one.
  const count = expected[0]?.startsWith("200") ? expected.length + 1 : 1;
  for (let sent = 0; sent < count; sent++) {
    const answer = await instance.send(probe);
    summaries.add(answer.summary);
    details.add(instance.normalize(answer.details));
    if (!expected.includes(answer.summary)) break;
  }
  const describe = (lines: Iterable<string>): string[] => [...lines].map((line) => `${formatProbe(probe)}: ${line}`);
  return {
    differences: diffLines(describe(expected), describe(summaries)),
    observed: describe([...summaries, ...details]),
  };
}

function checkReport(instance: Instance): Result {
  const { world, pools } = instance;
  const serving = pools.flatMap((pool) => listServing(instance, pool));
  const problems = pools.flatMap((pool) => listProblems(pool).map((line) => instance.normalize(line)));
  const patterns = expectProblems(world);
  const missing = patterns.filter((pattern) => !problems.some((line) => pattern.test(line)));
  const surplus = problems.filter((line) => !patterns.some((pattern) => pattern.test(line)));
  const entries = pools.flatMap((pool) =>
    listBackendEntries(pool).flatMap(({ name, mode, reachedBy, servers }) => [
      `${pool.name} ${name} ${mode}`,
      ...reachedBy.map((route) => `${pool.name} ${name} reached by ${route}`),
      ...servers.map(({ task, port, weight, haproxy }) => `${pool.name} ${name} ${task} ${port} ${weight} ${haproxy}`),
    ]),
  );
  return {
    differences: [
      ...diffLines(expectServing(world), serving),
      ...missing.map((pattern) => `- problem ${pattern}`),
      ...surplus.map((line) => `+ problem ${line}`),
    ],
    observed: entries.map((line) => instance.normalize(line)),
  };
}

/** Lists the servers that the report shows as receiving traffic. */
function listServing({ ports }: Instance, pool: PoolReport): string[] {
  const balancer = pool.balancer();
  const servers = listBackendEntries(pool).flatMap(({ name, servers }) => {
    const app = APPS.find((each) => name.startsWith(each));
    return servers
      .filter(
        ({ weight, haproxy, health }) => weight > 0 && haproxy === "ok" && (health === "up" || health === "unchecked"),
      )
      .map(({ port }) => `${pool.name} sends ${app} to server${ports.servers.indexOf(port)}`);
  });
  const state = balancer?.failure ?? (balancer?.isApplied === true ? "runs" : "has pending changes");
  return [`${pool.name} ${state}`, ...servers];
}

function listProblems({ name, problems }: PoolReport): string[] {
  const serious = [...problems()].filter(({ isNote }) => isNote !== true);
  return serious.map(({ object, problem }) => `${name}: ${object}: ${problem}`);
}

import type { Command } from "commander";
import { type ApiOptions, queryAgent, queryAgentPages, withApi } from "../../agent/cli/api-option.ts";
import { EXIT } from "../../agent/cli/app.ts";
import { type Line, show, table } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import type { TaskPage } from "../../agent/http/tasks.ts";
import { NetError } from "../../lib/error.ts";
import type { PoolEntry } from "../api/l7.ts";
import type { PoolStatus } from "../api/pool-status.ts";
import { type DocumentEntry, poolNotFoundError } from "../api/pools.ts";
import { endpointOf } from "../pool.ts";
import { explainServer } from "../report.ts";
import { formatPools, isServed } from "./l7.ts";
import { formatNodeResults, isUnhealthy } from "./pool-results.ts";
import { addPoolWrites } from "./pool-write.ts";

export function addPool(program: Command, app: App): void {
  const pool = program.command("pool").description("manage cluster-wide layer 7 pools in Edge-LB format");
  addPoolWrites(pool, app);
  withApi(pool.command("list"))
    .description("list all pools")
    .action((options: ApiOptions) => list(app, options));
  const addQuery = (command: string, description: string, action: typeof showStatus): void => {
    withApi(pool.command(command))
      .description(description)
      .argument("<name>")
      .action((name: string, options: ApiOptions) => action(app, options, name));
  };
  addQuery("show", "print a pool's definition as it was submitted", showDefinition);
  addQuery("status", "show a pool's state on its nodes; exits 1 if the pool has problems", showStatus);
  addQuery("endpoints", "show a pool's ports, addresses and virtual IP; exits 1 if no node serves it", showEndpoints);
  addQuery("lb-config", "print a pool's HAProxy configuration on this node, without secrets", showConfig);
}

function fetchDefinitions(app: App, options: ApiOptions): Promise<readonly DocumentEntry[]> {
  return queryAgent(app, options, "/v1/pools") as Promise<readonly DocumentEntry[]>;
}

async function list(app: App, options: ApiOptions): Promise<void> {
  show(app.out, options.json === true, await fetchDefinitions(app, options), (all) =>
    table(
      ["POOL", "WRITTEN"],
      all.map(({ name, written }) => [name, written]),
    ),
  );
}

async function showDefinition(app: App, options: ApiOptions, name: string): Promise<void> {
  const found = (await fetchDefinitions(app, options)).find((each) => each.name === name);
  if (found === undefined) throw poolNotFoundError(`show pool ${name}`);
  app.out.line(JSON.stringify(found.pool, null, 2));
}

async function showConfig(app: App, options: ApiOptions, name: string): Promise<void> {
  const body = (await queryAgent(app, options, `/v1/pools/${encodeURIComponent(name)}/config`)) as { config: string };
  show(app.out, options.json === true, body, ({ config }) => [config.trimEnd()]);
}

/** Returns the pool's cluster-wide status, which a label pool lacks, and its load balancer on this node, if any. */
async function fetchState(app: App, options: ApiOptions, name: string) {
  const isDefined = (await fetchDefinitions(app, options)).some((each) => each.name === name);
  const status = isDefined ? ((await queryAgent(app, options, `/v1/pools/${name}`)) as PoolStatus) : undefined;
  const all = (await queryAgent(app, options, "/v1/l7")) as readonly PoolEntry[];
  return { status, local: all.filter((each) => each.name === name) };
}

async function showStatus(app: App, options: ApiOptions, name: string): Promise<void> {
  const { status, local } = await fetchState(app, options, name);
  if (status === undefined && local.length === 0) throw poolNotFoundError(`show pool ${name}`);
  const entries = (local.length === 0 ? [{ backends: [], problems: [] }] : local).map((each) => ({
    ...each,
    ...status,
  }));
  // The results of a definition include this node's problems.
  const shown = local.map((pool) =>
    status ? { ...pool, problems: pool.problems.filter(({ isNote }) => isNote) } : pool,
  );
  show(app.out, options.json === true, entries, () => [
    ...(local.length === 0 ? [`pool ${name}: not served by this node`] : formatPools(shown)),
    ...(status === undefined ? [] : formatStatus(status)),
  ]);
  const isWorking = local.every(isServed) && (status === undefined || isHealthy(status));
  if (!isWorking || !local.every(isApplied)) app.exitCode = EXIT.bad;
}

function isApplied({ failure, problems, blockedPorts = [] }: PoolEntry): boolean {
  return failure === undefined && blockedPorts.length === 0 && problems.every(({ isNote }) => isNote);
}

/** A node's published ports can lag behind its result, so they count only if the result is unknown. */
function isHealthy({ placement, nodes, results }: PoolStatus): boolean {
  const unknown = new Set(results.flatMap(({ node, state }) => (state === "unknown" ? node : [])));
  const hasClosedPorts = nodes.some(({ name, closedPorts }) => unknown.has(name) && closedPorts.length > 0);
  return placement === undefined && !hasClosedPorts && !results.some(isUnhealthy);
}

function formatStatus({ nodes, placement, warnings, results }: PoolStatus): Line[] {
  const rows = nodes.map(({ name, address, state, ports, closedPorts }) => {
    const closed = closedPorts.length === 0 ? [] : [`(closed: ${closedPorts.join(" ")})`];
    return [name, address, state, [...ports, ...closed].join(" ")];
  });
  return [
    ...(rows.length === 0 ? [] : ["", ...table(["NODE", "ADDRESS", "STATE", "PORTS"], rows)]),
    ...formatNodeResults(results),
    ...(placement === undefined ? [] : [`! ${placement.problem}; ${placement.remedy}`]),
    ...warnings.map((warning) => `warning: ${warning}`),
  ];
}

async function showEndpoints(app: App, options: ApiOptions, name: string): Promise<void> {
  const { status, local } = await fetchState(app, options, name);
  const filters = { framework: "dcos-net", name };
  const tasks = await queryAgentPages(app, options, "/v1/tasks", filters, (page: TaskPage) => page.tasks);
  const tried = `show the endpoints of pool ${name}`;
  const listeners = tasks.flatMap(({ agent, ports }) => ports.map(({ container: port = 0 }) => ({ port, agent })));
  for (const line of formatNodeResults(status?.results.filter(isUnhealthy) ?? [])) app.out.note(line);
  if (listeners.length === 0) {
    const remedy = `run \`dcos-net pool status ${name}\``;
    throw status === undefined && local.length + tasks.length === 0
      ? poolNotFoundError(tried)
      : new NetError("unavailable", { tried, reason: "no node has opened a port of the pool", remedy });
  }
  const found = [...Map.groupBy(listeners, ({ port }) => port)].map(([port, entries]) => ({
    port,
    addresses: [...new Set(entries.flatMap(({ agent }) => agent.addresses.slice(0, 1)))].sort(),
    name: `${name}.dcos-net.l4lb.thisdcos.directory`,
  }));
  show(app.out, options.json === true, found, (all) =>
    table(
      ["PORT", "BALANCERS", "VIRTUAL IP"],
      all.map((each) => [String(each.port), each.addresses.join(" "), each.name]),
    ),
  );
  for (const { name: backend, servers } of local.flatMap(({ backends }) => backends)) {
    for (const server of servers.filter(({ health }) => health === "down")) {
      app.out.note(`warning: backend ${backend}, ${endpointOf(server)}: ${explainServer(server)}`);
    }
  }
}

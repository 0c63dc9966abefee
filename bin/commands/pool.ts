import type { Command } from "commander";
import type { PoolEntry } from "../../api/l7.ts";
import type { DocumentEntry, WrittenPool } from "../../api/pools.ts";
import type { TaskPage } from "../../api/tasks.ts";
import { show, table } from "../../host/output.ts";
import { parseFileContent } from "../../lib/document.ts";
import { NetError } from "../../lib/error.ts";
import { readTextFile } from "../../lib/text-file.ts";
import { type App, EXIT } from "../app.ts";
import { type ApiOptions, queryAgent, withApi } from "./api-option.ts";
import { formatPools } from "./l7.ts";

interface WriteOptions extends ApiOptions {
  readonly dryRun?: boolean;
}

export function addPool(program: Command, app: App): void {
  const pool = program.command("pool").description("manage cluster-wide layer 7 pools in Edge-LB V2 format");
  const addWriteCommand = (name: "create" | "update", description: string): void => {
    withApi(pool.command(name))
      .description(description)
      .argument("<file>", "pool definition in JSON or YAML, or - for standard input")
      .option("--dry-run", "preview the changes and show which require a reload")
      .action((file: string, options: WriteOptions) =>
        write(app, options, { action: name, pool: readDefinition(file) }),
      );
  };
  addWriteCommand("create", "create a pool on all nodes that have l7 enabled");
  addWriteCommand("update", "replace a pool's definition");
  withApi(pool.command("diff"))
    .description("compare a definition with the current pool")
    .argument("<file>", "pool definition in JSON or YAML, or - for standard input")
    .action((file: string, options: ApiOptions) => diff(app, options, readDefinition(file)));
  withApi(pool.command("delete"))
    .description("delete a pool and stop its processes")
    .argument("<name>")
    .option("--dry-run", "preview the changes")
    .action((name: string, options: WriteOptions) => write(app, options, { action: "delete", name }));
  withApi(pool.command("list"))
    .description("list all pools")
    .action((options: ApiOptions) => list(app, options));
  withApi(pool.command("show"))
    .description("print a pool's definition as it was submitted")
    .argument("<name>")
    .action(async (name: string, options: ApiOptions) => {
      const { pool: document } = await fetchDefinition(app, options, name);
      app.out.line(JSON.stringify(document, null, 2));
    });
  withApi(pool.command("status"))
    .description("show a pool's state on this node; exits 1 if the pool has problems")
    .argument("<name>")
    .action((name: string, options: ApiOptions) => showStatus(app, options, name));
  withApi(pool.command("endpoints"))
    .description("show a pool's ports, load balancer addresses and virtual IP")
    .argument("<name>")
    .action((name: string, options: ApiOptions) => showEndpoints(app, options, name));
}

function readDefinition(file: string): unknown {
  const bytes = readTextFile(file === "-" ? "/dev/stdin" : file);
  if (bytes === undefined) throw new NetError("not-found", { tried: `read ${file}`, said: "the file does not exist" });
  // Standard input has no file extension, and the YAML reader also accepts JSON.
  return file === "-" ? parseFileContent(bytes, "standard input", "yaml") : parseFileContent(bytes, file);
}

async function write(app: App, { dryRun, ...options }: WriteOptions, body: object): Promise<void> {
  const answer = await queryAgent(app, options, "/v1/pools", { ...body, ...(dryRun && { dryRun }) });
  show(app.out, options.json === true, answer as WrittenPool, formatWriteResult);
}

function formatWriteResult({ name, did, live, reload }: WrittenPool): string[] {
  const done = did === "nothing" ? `pool ${name} would change` : `pool ${name} ${did}`;
  return [
    live.length + reload.length === 0 ? `${done}: no difference` : done,
    ...(live.length === 0 ? [] : ["without a reload:", ...live.map((change) => `  ${change}`)]),
    ...(reload.length === 0
      ? []
      : ["with a reload (connections stay open):", ...reload.map((change) => `  ${change}`)]),
  ];
}

async function diff(app: App, options: ApiOptions, pool: unknown): Promise<void> {
  const name = typeof pool === "object" && pool !== null && "name" in pool ? pool.name : undefined;
  const exists = ((await queryAgent(app, options, "/v1/pools")) as readonly DocumentEntry[]).some(
    (each) => each.name === name,
  );
  return write(app, { ...options, dryRun: true }, { action: exists ? "update" : "create", pool });
}

async function list(app: App, options: ApiOptions): Promise<void> {
  const pools = (await queryAgent(app, options, "/v1/pools")) as readonly DocumentEntry[];
  show(app.out, options.json === true, pools, (all) =>
    table(
      ["POOL", "WRITTEN"],
      all.map(({ name, written }) => [name, written]),
    ),
  );
}

async function fetchDefinition(app: App, options: ApiOptions, name: string): Promise<DocumentEntry> {
  const pools = (await queryAgent(app, options, "/v1/pools")) as readonly DocumentEntry[];
  const found = pools.find((each) => each.name === name);
  if (found !== undefined) return found;
  const reason = "the pool does not exist";
  throw new NetError("not-found", { tried: `show pool ${name}`, said: reason, remedy: "see `dcos-net pool list`" });
}

async function showStatus(app: App, options: ApiOptions, name: string): Promise<void> {
  const pools = (await queryAgent(app, options, "/v1/l7")) as readonly PoolEntry[];
  const found = pools.filter((each) => each.name === name);
  if (found.length === 0) {
    const remedy = "check `dcos-net pool list`, and make sure that l7 is enabled on this node";
    throw new NetError("not-found", { tried: `show pool ${name}`, said: "this node does not serve the pool", remedy });
  }
  show(app.out, options.json === true, found, formatPools);
  if (found.some(({ failure, problems }) => failure !== undefined || problems.length > 0)) app.exitCode = EXIT.bad;
}

async function showEndpoints(app: App, options: ApiOptions, name: string): Promise<void> {
  const query = new URLSearchParams({ framework: "dcos-net", name });
  const { tasks } = (await queryAgent(app, options, `/v1/tasks?${query}`)) as TaskPage;
  const ports = [...new Set(tasks.flatMap((task) => task.ports.flatMap(({ container }) => container ?? [])))];
  const found = ports.map((port) => ({
    port,
    addresses: tasks.flatMap(({ agent }) => agent.addresses.slice(0, 1)).sort(),
    name: `${name}.dcos-net.l4lb.thisdcos.directory`,
  }));
  show(app.out, options.json === true, found, (all) =>
    table(
      ["PORT", "BALANCERS", "VIRTUAL IP"],
      all.map((each) => [String(each.port), each.addresses.join(" "), each.name]),
    ),
  );
}

import type { Command } from "commander";
import type { PoolEntry } from "../../api/l7.ts";
import type { DocumentEntry, WrittenPool } from "../../api/pools.ts";
import type { TaskPage } from "../../api/tasks.ts";
import { show, table } from "../../host/output.ts";
import { parseFileContent } from "../../lib/document.ts";
import { NetError } from "../../lib/error.ts";
import { readTextFile } from "../../lib/text-file.ts";
import { type App, EXIT } from "../app.ts";
import { type ApiOptions, askAgent, withApi } from "./api-option.ts";
import { poolLines } from "./l7.ts";

interface WriteOptions extends ApiOptions {
  readonly dryRun?: boolean;
}

/** `dcos-net pool`: balancers by documents of Edge-LB. */
export function addPool(program: Command, app: App): void {
  const pool = program.command("pool").description("pools of layer 7 by documents of Edge-LB (V2), for all nodes");
  const written = (name: "create" | "update", description: string): void => {
    withApi(pool.command(name))
      .description(description)
      .argument("<file>", "the document, JSON or YAML; - for standard input")
      .option("--dry-run", "change nothing, and say what would change without a reload and what with one")
      .action((file: string, options: WriteOptions) => write(app, options, { action: name, pool: documentIn(file) }));
  };
  written("create", "make a pool; every node with the setting l7 serves it");
  written("update", "give a pool another document");
  withApi(pool.command("diff"))
    .description("what a document would change")
    .argument("<file>", "the document, JSON or YAML; - for standard input")
    .action((file: string, options: ApiOptions) => diff(app, options, documentIn(file)));
  withApi(pool.command("delete"))
    .description("end a pool and its processes")
    .argument("<name>")
    .option("--dry-run", "change nothing, and say what would change")
    .action((name: string, options: WriteOptions) => write(app, options, { action: "delete", name }));
  withApi(pool.command("list"))
    .description("every pool with its ports")
    .action((options: ApiOptions) => list(app, options));
  withApi(pool.command("show"))
    .description("the document of a pool, as it was given")
    .argument("<name>")
    .action(async (name: string, options: ApiOptions) => {
      const { pool: document } = await documentOf(app, options, name);
      app.out.line(JSON.stringify(document, null, 2));
    });
  withApi(pool.command("status"))
    .description("how this node serves a pool; exit status 1 when it isn't as it should be")
    .argument("<name>")
    .action((name: string, options: ApiOptions) => status(app, options, name));
  withApi(pool.command("endpoints"))
    .description("where a pool is reached: the ports and addresses of its balancers, and its virtual IP")
    .argument("<name>")
    .action((name: string, options: ApiOptions) => endpoints(app, options, name));
}

function documentIn(file: string): unknown {
  const bytes = readTextFile(file === "-" ? "/dev/stdin" : file);
  if (bytes === undefined) throw new NetError("not-found", { tried: `read ${file}`, said: "there is no such file" });
  // Standard input has no file extension, and the YAML reader also accepts JSON.
  return file === "-" ? parseFileContent(bytes, "standard input", "yaml") : parseFileContent(bytes, file);
}

async function write(app: App, { dryRun, ...options }: WriteOptions, body: object): Promise<void> {
  const answer = await askAgent(app, options, "/v1/pools", { ...body, ...(dryRun && { dryRun }) });
  show(app.out, options.json === true, answer as WrittenPool, writtenLines);
}

function writtenLines({ name, did, live, reload }: WrittenPool): string[] {
  const done = did === "nothing" ? `pool ${name} would change` : `pool ${name} ${did}`;
  return [
    live.length + reload.length === 0 ? `${done}: no difference` : done,
    ...(live.length === 0 ? [] : ["without a reload:", ...live.map((change) => `  ${change}`)]),
    ...(reload.length === 0
      ? []
      : ["with a reload, which cuts no connection:", ...reload.map((change) => `  ${change}`)]),
  ];
}

async function diff(app: App, options: ApiOptions, pool: unknown): Promise<void> {
  const name = typeof pool === "object" && pool !== null && "name" in pool ? pool.name : undefined;
  const known = ((await askAgent(app, options, "/v1/pools")) as readonly DocumentEntry[]).some(
    (each) => each.name === name,
  );
  return write(app, { ...options, dryRun: true }, { action: known ? "update" : "create", pool });
}

async function list(app: App, options: ApiOptions): Promise<void> {
  const pools = (await askAgent(app, options, "/v1/pools")) as readonly DocumentEntry[];
  show(app.out, options.json === true, pools, (all) =>
    table(
      ["POOL", "WRITTEN"],
      all.map(({ name, written }) => [name, written]),
    ),
  );
}

async function documentOf(app: App, options: ApiOptions, name: string): Promise<DocumentEntry> {
  const pools = (await askAgent(app, options, "/v1/pools")) as readonly DocumentEntry[];
  const found = pools.find((each) => each.name === name);
  if (found !== undefined) return found;
  const said = "there is none of this name";
  throw new NetError("not-found", { tried: `show pool ${name}`, said, remedy: "see `dcos-net pool list`" });
}

async function status(app: App, options: ApiOptions, name: string): Promise<void> {
  const pools = (await askAgent(app, options, "/v1/l7")) as readonly PoolEntry[];
  const found = pools.filter((each) => each.name === name);
  if (found.length === 0) {
    const remedy = "see `dcos-net pool list`, and whether the setting l7 is on here";
    throw new NetError("not-found", { tried: `show pool ${name}`, said: "this node doesn't serve it", remedy });
  }
  show(app.out, options.json === true, found, poolLines);
  if (found.some(({ failure, problems }) => failure !== undefined || problems.length > 0)) app.exitCode = EXIT.bad;
}

async function endpoints(app: App, options: ApiOptions, name: string): Promise<void> {
  const query = new URLSearchParams({ framework: "dcos-net", name });
  const { tasks } = (await askAgent(app, options, `/v1/tasks?${query}`)) as TaskPage;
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

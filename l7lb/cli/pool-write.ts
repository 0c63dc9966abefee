import type { Command } from "commander";
import {
  type ApiOptions,
  queryAgent,
  WITHOUT_MAJORITY,
  type WriteOptions,
  withApi,
  withForce,
} from "../../agent/cli/api-option.ts";
import { EXIT } from "../../agent/cli/app.ts";
import { show } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import { NetError } from "../../lib/error.ts";
import { parseFileContent } from "../../lib/formats/document.ts";
import { readField } from "../../lib/formats/shape.ts";
import { readTextFile } from "../../lib/storage/text-file.ts";
import type { NodeResult } from "../api/pool-status.ts";
import type { DocumentEntry, WrittenPool } from "../api/pools.ts";
import { RELOAD_EFFECT } from "../edge-lb/difference.ts";
import { unwrapDefinitions } from "../edge-lb/document.ts";
import { formatNodeResults, isFailing } from "./pool-results.ts";

type WriteResult = WrittenPool & { readonly results?: readonly NodeResult[] };

const FILE_HELP = "pool definition in JSON or YAML, or - for standard input";

export function addPoolWrites(pool: Command, app: App): void {
  const addWriteCommand = (action: "create" | "update", description: string): void => {
    withApi(pool.command(action))
      .description(`${description}; exits 1 if a node cannot apply the definition`)
      .argument("<file>", FILE_HELP)
      .option("--dry-run", "preview the changes and show which require a reload")
      .option("--force", `store the definition even if another pool uses one of its ports, ${WITHOUT_MAJORITY}`)
      .action((file: string, options: WriteOptions) => {
        const requests = readDefinitions(file).map((definition) => ({ action, pool: definition }));
        return write(app, options, requests);
      });
  };
  addWriteCommand("create", "create a pool");
  addWriteCommand("update", "replace a pool's definition");
  withApi(pool.command("diff"))
    .description("compare a definition with the current pool")
    .argument("<file>", FILE_HELP)
    .action((file: string, options: ApiOptions) => diff(app, options, readDefinitions(file)));
  withForce(withApi(pool.command("delete")))
    .description("delete a pool and stop its processes")
    .argument("<name>")
    .option("--dry-run", "preview the changes")
    .action((name: string, options: WriteOptions) => write(app, options, [{ action: "delete", name }]));
}

/** Returns the pools in a file. An export from Edge-LB can contain several. */
function readDefinitions(file: string): unknown[] {
  const bytes = readTextFile(file === "-" ? "/dev/stdin" : file);
  if (bytes === undefined)
    throw new NetError("not-found", { tried: `read ${file}`, reason: "the file does not exist" });
  // Standard input has no file extension, and the YAML reader also accepts JSON.
  const content = file === "-" ? parseFileContent(bytes, "standard input", "yaml") : parseFileContent(bytes, file);
  const definitions = unwrapDefinitions(content);
  if (definitions.length > 0) return definitions;
  throw new NetError("invalid", { tried: `read ${file}`, reason: "the file contains no pool" });
}

async function diff(app: App, options: ApiOptions, definitions: readonly unknown[]): Promise<void> {
  const stored = (await queryAgent(app, options, "/v1/pools")) as readonly DocumentEntry[];
  const requests = definitions.map((pool) => {
    const exists = stored.some(({ name }) => name === readField(pool, "name"));
    return { action: exists ? "update" : "create", pool };
  });
  return write(app, { ...options, dryRun: true, force: true }, requests);
}

async function write(app: App, options: WriteOptions, requests: readonly object[]): Promise<void> {
  const send = (request: object, dryRun: boolean | undefined): Promise<WriteResult> => {
    const body = { ...request, ...(dryRun && { dryRun }), ...(options.force && { force: true }) };
    return queryAgent(app, options, "/v1/pools", body) as Promise<WriteResult>;
  };
  // Check all pools first, so that an invalid pool does not leave the file partly applied.
  if (requests.length > 1 && !options.dryRun) for (const request of requests) await send(request, true);
  const results: WriteResult[] = [];
  try {
    for (const request of requests) results.push(await send(request, options.dryRun));
  } finally {
    const value = requests.length === 1 ? results[0] : results;
    if (results.length > 0) show(app.out, options.json === true, value, () => results.flatMap(formatResult));
  }
  if (results.some((result) => result.results?.some(isFailing))) app.exitCode = EXIT.bad;
}

function formatResult(result: WriteResult): string[] {
  const { name, did, live, reload, nodes, warnings, notes, results = [] } = result;
  const done = did === "nothing" ? `pool ${name} would change` : `pool ${name} ${did}`;
  const section = (heading: string, changes: readonly string[]): string[] =>
    changes.length === 0 ? [] : [heading, ...changes.map((change) => `  ${change}`)];
  const changes =
    did === "created" || did === "deleted"
      ? reload.map((change) => `  ${change}`)
      : [...section("without a reload:", live), ...section(`with a reload (${RELOAD_EFFECT}):`, reload)];
  return [
    live.length + reload.length === 0 ? `${done}: no difference in frontends or backends` : done,
    ...changes,
    ...(nodes.length === 0 || results.length > 0 ? [] : [`placed on: ${nodes.join(", ")}`]),
    ...formatNodeResults(results),
    ...warnings.map((warning) => `warning: ${warning}`),
    ...notes.map((note) => `note: ${note}`),
  ];
}

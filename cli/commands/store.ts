import type { Command } from "commander";
import { type ApiOptions, queryAgent, withApi } from "../../agent/cli/api-option.ts";
import { UsageError } from "../../agent/cli/checked.ts";
import { fields, type Line, show } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import type { NodeEntry } from "../../agent/http/nodes.ts";
import type { StoreStatus } from "../../cluster/allocation/operations.ts";
import { NetError } from "../../lib/error.ts";
import { readText } from "../../lib/storage/text-file.ts";

const MAX_URL_FILE_BYTES = 4096;

interface MoveOptions extends ApiOptions {
  readonly urlFile?: string;
}

export function addStore(program: Command, app: App): void {
  const store = program
    .command("store")
    .description("inspect the allocation store, or move it to or from etcd or ZooKeeper");
  withApi(store.command("show"))
    .description("show the allocation store, the reachable masters and the leader")
    .action((options: ApiOptions) => requestStore(app, options));
  withApi(store.command("move"))
    .description("move the allocations to etcd, to ZooKeeper or back to a file while the cluster runs")
    .argument("[store]", "file, or etcd://[USER:PASSWORD@]HOST:PORT,.../PATH, or the same with zk://")
    .option("--url-file <file>", "read the URL from a file, which keeps its password out of the process list")
    .addHelpText(
      "after",
      `
Run this command on any node. If the command is interrupted, the cluster uses either the previous store
or the new store, and you can repeat the command. After a move to a file, the leader is the only
master.

For etcd with TLS, append ?ca=FILE or ?ca=system to the URL, and &cert=FILE&key=FILE for a client
certificate. Every master needs these files.`,
    )
    .action((target: string | undefined, options: MoveOptions) =>
      requestStore(app, options, { store: readTarget(target, options) }),
    );
}

function readTarget(target: string | undefined, { urlFile }: MoveOptions): string {
  if (target !== undefined && urlFile === undefined) return target;
  if (target !== undefined || urlFile === undefined) {
    const remedy = "pass file, an etcd:// or zk:// URL, or --url-file FILE";
    throw new UsageError("invalid", {
      tried: "move the allocation store",
      reason: "expected exactly one destination",
      remedy,
    });
  }
  const text = readText(urlFile, MAX_URL_FILE_BYTES);
  if (text === undefined)
    throw new NetError("not-found", { tried: "read the file given by --url-file", reason: "the file does not exist" });
  return text.trim();
}

async function requestStore(app: App, options: ApiOptions, body?: object): Promise<void> {
  const nodes = (await queryAgent(app, options, "/v1/nodes")) as readonly NodeEntry[];
  const status = (await queryAgent(app, options, "/v1/store", body)) as StoreStatus;
  const heading = body === undefined ? "allocation store" : "the cluster now uses this allocation store";
  show(app.out, options.json === true, status, () => [heading, ...formatStoreStatus(status, nodes)]);
}

export function formatStoreStatus(
  { store, masters, leader, problem }: StoreStatus,
  nodes: readonly NodeEntry[],
): Line[] {
  const displayName = (id: string): string => nodes.find((node) => node.id === id)?.hostname || id;
  return fields({
    store,
    masters: masters.map(displayName).sort().join(", ") || "none reachable",
    leader: leader === undefined ? "none" : displayName(leader),
    ...(problem && { problem }),
  });
}

import type { Command } from "commander";
import type { NodeEntry } from "../../api/nodes.ts";
import { fields, formatAge, show, table } from "../../host/output.ts";
import { NetError } from "../../lib/error.ts";
import { findClosestMatch } from "../../lib/nearest.ts";
import type { App } from "../app.ts";
import { type ApiOptions, queryAgent, withApi } from "./api-option.ts";

export function addNode(program: Command, app: App): void {
  const node = program.command("node").description("inspect and remove cluster nodes");
  withApi(node.command("ls"))
    .description("list all known nodes with their status and subnets")
    .action((options: ApiOptions) => list(app, options));
  withApi(node.command("show"))
    .description("show a node's addresses, versions and subnets, or list all nodes if none is given")
    .argument("[node]", "node ID or name")
    .action((selector: string | undefined, options: ApiOptions) => showOne(app, selector, options));
  withApi(node.command("forget"))
    .description("remove a decommissioned node from the cluster and release its subnets")
    .argument("<id>", "node ID or name from `node ls`")
    .addHelpText(
      "after",
      `
Run this command on the leader. On any other master, it fails and identifies the leader. You cannot
remove a node that may still be alive, because its containers would keep using released addresses.
A node is removed automatically three days after it was last seen, but its subnets stay reserved.`,
    )
    .action((id: string, options: ApiOptions) => forget(app, id, options));
}

async function list(app: App, options: ApiOptions): Promise<void> {
  const nodes = (await queryAgent(app, options, "/v1/nodes")) as readonly NodeEntry[];
  show(app.out, options.json === true, nodes, formatNodes);
}

/** The JSON output is a list, so that it has the same format as `node ls`. */
async function showOne(app: App, selector: string | undefined, options: ApiOptions): Promise<void> {
  if (selector === undefined) return list(app, options);
  const nodes = (await queryAgent(app, options, "/v1/nodes")) as readonly NodeEntry[];
  const id = resolveNodeId(selector, nodes);
  const found = nodes.filter((node) => node.id === id);
  show(app.out, options.json === true, found, (shown) => shown.flatMap(formatNodeDetails));
}

function formatNodeDetails(node: NodeEntry): string[] {
  const { hostname, id, status, age: seconds, subnets = {}, versions = {} } = node;
  return [
    `${hostname || "?"} (${id})${node.self ? ", this node" : ""}`,
    ...fields({
      role: node.leader ? "master, leader" : node.role,
      status: seconds === undefined ? status : `${status} for ${formatAge(seconds * 1000)}`,
      addresses: node.addresses.join(" "),
      tunnel: node.vtep?.join(" "),
      ...Object.fromEntries(Object.entries(subnets).map(([overlay, held]) => [overlay, held.join(" ")])),
      versions: Object.entries(versions)
        .map((pair) => pair.join(" "))
        .join(", "),
    }),
    ...formatRejections(node).map((line) => `  ${line}`),
  ];
}

/** Formats one line per node, followed by any rejected allocation requests. */
export function formatNodes(nodes: readonly NodeEntry[]): string[] {
  const hasPaths = nodes.some(({ path }) => path !== undefined);
  const rows = nodes.map((node) => [
    node.hostname === "" ? "?" : node.hostname,
    node.id,
    node.leader === true ? "master, leader" : (node.role ?? "?"),
    node.private_ip,
    node.age === undefined ? node.status : `${node.status} ${formatAge(node.age * 1000)}`,
    node.vtep?.[0] ?? "-",
    ...(hasPaths ? [formatPath(node)] : []),
    Object.values(node.subnets ?? {})
      .flat()
      .join(" ") || "-",
  ]);
  const pathColumns = hasPaths ? ["DELAY"] : [];
  const header = ["NODE", "ID", "ROLE", "ADDRESS", "STATUS", "TUNNEL", ...pathColumns, "SUBNETS"];
  return [...table(header, rows), ...nodes.flatMap(formatRejections)];
}

/** Formats the tunnel's round-trip time and packet loss: `0.3 ms` or `0.3 ms, 20 % lost`. */
function formatPath({ path }: NodeEntry): string {
  if (path === undefined) return "-";
  const { delayMs, loss } = path;
  const lost = loss === 0 ? [] : [`${Math.round(loss * 100)} % lost`];
  return [...(delayMs === undefined ? [] : [`${delayMs.toFixed(1)} ms`]), ...lost].join(", ") || "-";
}

function formatRejections({ hostname, id, refusal, refused = {} }: NodeEntry): string[] {
  return [
    ...(refusal === undefined ? [] : [`! ${hostname || id}: ${refusal}`]),
    ...Object.entries(refused).map(([overlay, reason]) => `! ${hostname || id} has no subnet in ${overlay}: ${reason}`),
  ];
}

async function forget(app: App, selector: string, options: ApiOptions): Promise<void> {
  const nodes = (await queryAgent(app, options, "/v1/nodes")) as readonly NodeEntry[];
  const id = resolveNodeId(selector, nodes);
  const answer = (await queryAgent(app, options, "/v1/nodes/forget", { nodes: [id] })) as {
    readonly forgotten: readonly string[];
  };
  show(app.out, options.json === true, answer, ({ forgotten }) => forgotten.map((each) => `forgot ${each}`));
}

/**
 * Resolves a node ID or name to an ID. Throws a NetError if the name is unknown or ambiguous. A reinstalled host has
 * the same name as its old node.
 */
export function resolveNodeId(selector: string, nodes: readonly NodeEntry[]): string {
  if (nodes.some(({ id }) => id === selector)) return selector;
  const named = nodes.filter(({ hostname }) => hostname === selector).map(({ id }) => id);
  const [only] = named;
  if (only !== undefined && named.length === 1) return only;
  const suggestion = findClosestMatch(selector, new Set(nodes.flatMap(({ id, hostname }) => [id, hostname])));
  const hint = suggestion === undefined ? "" : `, did you mean ${JSON.stringify(suggestion)}?`;
  throw new NetError("not-found", {
    tried: `find node ${JSON.stringify(selector)}`,
    said: named.length > 1 ? `several nodes have this name: ${named.join(", ")}` : `no node has this ID or name${hint}`,
    remedy: "run `dcos-net node ls` to list the IDs",
  });
}

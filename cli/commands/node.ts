import type { Command } from "commander";
import { type ApiOptions, queryAgent, withApi } from "../../agent/cli/api-option.ts";
import { resolveNodeId } from "../../agent/cli/arguments.ts";
import { type Cell, fields, formatAge, type Line, show, table, verdict } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import type { NodeEntry } from "../../agent/http/nodes.ts";
import type { StoreStatus } from "../../cluster/allocation/operations.ts";
import { formatPeerState } from "../../overlay/encryption/status.ts";
import { formatStoreStatus } from "./store.ts";

const RESTORED_NOTE =
  "A restored node keeps its subnets until its host joins from the same address, or until you run `dcos-net node forget ID`.";

const ISOLATED_WARNING =
  "warning: this node reaches no other node; if it is only disconnected, the cluster has two masters until it reconnects";

interface ForceOptions extends ApiOptions {
  readonly force?: true;
}

export function addNode(program: Command, app: App): Command {
  const node = program.command("node").description("inspect, promote and remove cluster nodes");
  withApi(node.command("ls"))
    .description("list all known nodes with their status and subnets")
    .action((options: ApiOptions) => list(app, options));
  withApi(node.command("show"))
    .description("show a node's addresses, versions and subnets, or list all nodes if you omit the node")
    .argument("[node]", "node ID or name")
    .action((selector: string | undefined, options: ApiOptions) => showOne(app, selector, options));
  withApi(node.command("promote"))
    .description("make a node a master without restarting it")
    .argument("[node]", "node ID or name (default: this node)")
    .addHelpText(
      "after",
      `
With a file store, the node replaces the current master, whether that master is running or not.
With etcd or ZooKeeper, the node becomes an additional master. The node keeps its subnets and containers.`,
    )
    .action((selector: string | undefined, options: ApiOptions) => changeRole(app, "promote", selector, options));
  withApi(node.command("demote"))
    .description("make a master an ordinary node; the cluster must have another master")
    .argument("[node]", "node ID or name (default: this node)")
    .action((selector: string | undefined, options: ApiOptions) => changeRole(app, "demote", selector, options));
  withApi(node.command("renumber"))
    .description("resolve a subnet conflict by giving a node new subnets; stop the node's containers first")
    .argument("<node>", "node ID or name")
    .option("--force", "renumber the node even if it has containers, which disconnects them")
    .action((selector: string, options: ForceOptions) => renumber(app, selector, options));
  withApi(node.command("forget"))
    .description("remove a decommissioned node from the cluster and release its subnets")
    .argument("<id>", "node ID or name from `node ls`")
    .option("--force", "forget the node even if its host is still serving, which disconnects its containers")
    .addHelpText(
      "after",
      `
Run this command on any node, even if no master is running. You cannot forget a node whose agent is
alive. If only its host or its containers still answer, the command needs --force.
A node whose host is down is dropped from the membership automatically after three days, but its
subnets stay reserved until you run this command. A DC/OS host keeps its subnets for as long as the
Mesos overlay module lists the host.`,
    )
    .action((id: string, options: ForceOptions) => forget(app, id, options));
  return node;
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
  show(app.out, options.json === true, found, (output) => output.flatMap(formatNodeDetails));
}

function formatNodeDetails(node: NodeEntry): Line[] {
  const { hostname, id, status, age: seconds, subnets = {}, versions = {} } = node;
  return [
    `${hostname || "?"} (${id})${node.self ? ", this node" : ""}${node.restored ? ", restored from a backup" : ""}`,
    ...fields({
      role: node.leader ? "master, leader" : node.role,
      status: (seconds === undefined ? status : `${status} for ${formatAge(seconds * 1000)}`) + formatHostState(node),
      addresses: node.addresses.join(" "),
      tunnel: node.vtep?.join(" "),
      encryption: node.encryption && formatEncryption(node),
      ...Object.fromEntries(Object.entries(subnets).map(([overlay, held]) => [overlay, held.join(" ")])),
      versions: Object.entries(versions)
        .map((pair) => pair.join(" "))
        .join(", "),
    }),
    ...formatRejections(node).map((line) => `  ${line}`),
  ];
}

/** Formats one line per node, followed by any rejected allocation requests. */
export function formatNodes(nodes: readonly NodeEntry[]): Line[] {
  const hasPaths = nodes.some(({ path }) => path !== undefined);
  const hasEncryption = nodes.some(({ encryption }) => encryption !== undefined);
  const rows = nodes.map((node) => [
    node.hostname || (node.restored ? "(restored)" : "?"),
    node.id,
    node.leader === true ? "master, leader" : (node.role ?? (node.restored ? "-" : "?")),
    node.private_ip,
    formatStatus(node),
    node.vtep?.[0] ?? "-",
    ...(hasEncryption ? [formatEncryption(node)] : []),
    ...(hasPaths ? [formatPath(node)] : []),
    Object.values(node.subnets ?? {})
      .flat()
      .join(" ") || "-",
  ]);
  const pathColumns = [...(hasEncryption ? ["ENCRYPTION"] : []), ...(hasPaths ? ["DELAY"] : [])];
  const header = ["NODE", "ID", "ROLE", "ADDRESS", "STATUS", "TUNNEL", ...pathColumns, "SUBNETS"];
  const notes = nodes.some(({ restored }) => restored) ? [RESTORED_NOTE] : [];
  // Commands need the ID of a node whose name is missing or ambiguous.
  const needsIds = new Set(nodes.flatMap(({ hostname }) => hostname || [])).size < nodes.length;
  const optional = ["TUNNEL", ...(needsIds ? [] : ["ID"]), "DELAY", "SUBNETS"];
  return [...table(header, rows, { optional }), ...nodes.flatMap(formatRejections), ...notes];
}

function formatStatus(node: NodeEntry): Cell {
  const { status, age } = node;
  const problem = formatHostState(node);
  const text = (age === undefined ? status : `${status} ${formatAge(age * 1000)}`) + problem;
  return status === "alive" || status === "unreachable" ? verdict(text, status === "alive" && problem === "") : text;
}

function formatHostState({ status, host }: NodeEntry): string {
  if (host === undefined || status === "left") return "";
  return {
    serving: ", host serving",
    "host-only": ", no tunnel",
    silent: status === "alive" ? ", no path" : ", host down",
  }[host];
}

/** Formats the tunnel's round-trip time and packet loss: `0.3 ms` or `0.3 ms, 20 % lost`. */
function formatPath({ path }: NodeEntry): string {
  if (path === undefined) return "-";
  const { delayMs, loss } = path;
  const lost = loss === 0 ? [] : [`${Math.round(loss * 100)} % lost`];
  return [...(delayMs === undefined ? [] : [`${delayMs.toFixed(1)} ms`]), ...lost].join(", ") || "-";
}

function formatEncryption({ encryption }: NodeEntry): string {
  return encryption === undefined ? "-" : formatPeerState(encryption.state);
}

function formatRejections({ hostname, id, refusal, refused = {}, encryption }: NodeEntry): string[] {
  return [
    ...(encryption?.cause === undefined ? [] : [`! ${formatPeerState(encryption.state)}: ${encryption.cause}`]),
    ...(refusal === undefined ? [] : [`! ${hostname || id}: ${refusal}`]),
    ...Object.entries(refused).map(([overlay, reason]) => `! ${hostname || id} has no subnet in ${overlay}: ${reason}`),
  ];
}

async function changeRole(
  app: App,
  action: "promote" | "demote",
  selector: string | undefined,
  options: ApiOptions,
): Promise<void> {
  const nodes = (await queryAgent(app, options, "/v1/nodes")) as readonly NodeEntry[];
  const node = resolveLiveNodeId(selector ?? nodes.find(({ self }) => self)?.id ?? "", nodes);
  const name = nodes.find(({ id }) => id === node)?.hostname || node;
  const others = nodes.filter(({ self, status }) => self !== true && status !== "left");
  if (action === "promote" && others.length > 0 && others.every(({ status }) => status !== "alive"))
    app.out.note(ISOLATED_WARNING);
  const status = (await queryAgent(app, options, `/v1/nodes/${action}`, { node })) as StoreStatus;
  show(app.out, options.json === true, status, () => [
    `${name} is ${action === "promote" ? "a master" : "an agent"}`,
    ...formatStoreStatus(status, nodes),
  ]);
}

async function renumber(app: App, selector: string, options: ForceOptions): Promise<void> {
  const node = resolveLiveNodeId(selector, (await queryAgent(app, options, "/v1/nodes")) as readonly NodeEntry[]);
  const result = (await queryAgent(app, options, "/v1/nodes/renumber", { node, force: options.force })) as {
    readonly subnets: readonly string[];
  };
  show(app.out, options.json === true, result, ({ subnets }) => [
    `${selector} now has ${subnets.join(" ") || "a new tunnel address"}; restart any container that still has an old address`,
  ]);
}

async function forget(app: App, selector: string, options: ForceOptions): Promise<void> {
  const nodes = (await queryAgent(app, options, "/v1/nodes")) as readonly NodeEntry[];
  const id = resolveNodeId(selector, nodes);
  const answer = (await queryAgent(app, options, "/v1/nodes/forget", { nodes: [id], force: options.force })) as {
    readonly forgotten: readonly string[];
  };
  show(app.out, options.json === true, answer, ({ forgotten }) => forgotten.map((each) => `forgot ${each}`));
}

/**
 * Like {@link resolveNodeId}, but prefers a live node, because a reinstalled host has the same name as its old node.
 */
function resolveLiveNodeId(selector: string, nodes: readonly NodeEntry[]): string {
  const live = nodes.filter(({ hostname, status }) => hostname === selector && status === "alive");
  return resolveNodeId(selector, live.length > 0 ? live : nodes);
}

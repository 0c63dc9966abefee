import type { Command } from "commander";
import { type ApiOptions, withApi } from "../../agent/cli/api-option.ts";
import { formatCount, show, table } from "../../agent/cli/output.ts";
import { escapeControls, fetchWorkloads, formatPort, formatState } from "../../agent/cli/workloads.ts";
import type { App } from "../../agent/feature.ts";
import type { WorkloadEntry } from "../../agent/http/workloads.ts";
import { mergePortRanges } from "../../inventory/port-ranges.ts";
import { formatService, shortenId } from "../../inventory/workload.ts";
import { formatList } from "../../lib/log.ts";

interface Options extends ApiOptions {
  readonly node?: string;
  readonly group?: string;
  readonly runtime?: string;
  readonly network?: string;
  readonly all?: boolean;
  readonly wide?: boolean;
}

const HEADER = ["SERVICE", "INSTANCE", "NODE", "STATE", "ADDRESS", "PORTS"];
const WIDE_HEADER = ["SERVICE", "INSTANCE", "RUNTIME", "NODE", "STATE", "ADDRESSES", "PORTS"];
/** The order in which columns are shortened. The service comes last, because it is the name that users type. */
const SHRINK_ORDER = ["INSTANCE", "PORTS", "NODE", "SERVICE"].map((name) => HEADER.indexOf(name));
const MIN_COLUMN_WIDTH = 10;

export function addPs(program: Command, app: App): void {
  withApi(program.command("ps"))
    .description("list the tasks and attached containers of all nodes")
    .argument("[name]", "service, SERVICE.GROUP, instance, ID or address, optionally followed by @NODE")
    .option("--node <node>", "filter by node ID, name or address")
    .option("--group <group>", "filter by Compose project, Mesos framework or namespace")
    .option("--runtime <runtime>", "filter by runtime, such as docker, podman, containerd, mesos or file")
    .option("--network <network>", "filter by network")
    .option("-a, --all", "also list the workloads that this node cannot reach")
    .option("--wide", "print the runtime, all addresses and all ports, and do not shorten names")
    .action((name: string | undefined, options: Options) => list(app, name, options));
}

async function list(app: App, name: string | undefined, options: Options): Promise<void> {
  const { node, group, runtime, network, all, json = false } = options;
  const filters = { name, node, group, runtime, network };
  const workloads = await fetchWorkloads(app, options, "/v1/workloads", { ...filters, all: all ? "true" : undefined });
  show(app.out, json, { total: workloads.length, workloads }, () => [
    ...(workloads.length === 0
      ? []
      : options.wide
        ? formatWide(workloads)
        : formatTable(workloads, app.out.columns?.())),
    formatCount(workloads.length, "workload"),
  ]);
  if (json) return;
  const absent = new Set(workloads.flatMap(({ stale, nodeName }) => (stale ? escapeControls(nodeName) : [])));
  if (absent.size > 0)
    app.out.note(`the list may be outdated, because no agent reports from ${formatList([...absent])}`);
  if (workloads.length > 0) return;
  app.out.note(
    Object.values(filters).some((value) => value !== undefined)
      ? "nothing matches; run `dcos-net ps --all` without filters to list every workload"
      : "start a container on a network from `dcos-net network ls`, or add a task file;\nif one is running, check `dcos-net ps --all` and `dcos-net status`",
  );
}

/** Formats one line per workload. If `columns` is given, long names are shortened to fit that width. */
export function formatTable(workloads: readonly WorkloadEntry[], columns: number | undefined): string[] {
  const rows = workloads.map((workload) =>
    [
      formatService({ ...workload, service: shortenId(workload.service) }),
      shortenId(workload.instance),
      workload.nodeName,
      summarizeState(workload),
      formatFirst(workload.addresses.map(({ address }) => address)),
      formatFirst(mergePortRanges(workload.ports).map(({ name: _, ...port }) => formatPort(port))),
    ].map(escapeControls),
  );
  return table(HEADER, columns === undefined ? rows : fitRows(rows, columns));
}

function formatWide(workloads: readonly WorkloadEntry[]): string[] {
  const rows = workloads.map((workload) =>
    [
      formatService(workload),
      workload.instance,
      workload.runtime,
      workload.nodeName,
      formatState(workload),
      workload.addresses.map(({ address }) => address).join(" ") || "-",
      mergePortRanges(workload.ports).map(formatPort).join(" ") || "-",
    ].map(escapeControls),
  );
  return table(WIDE_HEADER, rows);
}

function summarizeState({ state, health, reachable, drained }: WorkloadEntry): string {
  if (reachable === false) return "unreachable";
  if (drained && state === "running") return "drained";
  return state === "running" && health !== "unknown" ? health : state;
}

function formatFirst([first = "-", ...others]: readonly string[]): string {
  return others.length === 0 ? first : `${first} +${others.length}`;
}

function fitRows(rows: readonly (readonly string[])[], columns: number): string[][] {
  const widths = HEADER.map((head, at) => rows.reduce((max, row) => Math.max(max, row[at]?.length ?? 0), head.length));
  let excess = widths.reduce((sum, width) => sum + width + 2, -2) - columns;
  for (const at of SHRINK_ORDER) {
    const width = widths[at] ?? 0;
    const cut = Math.max(0, Math.min(excess, width - MIN_COLUMN_WIDTH));
    widths[at] = width - cut;
    excess -= cut;
  }
  return rows.map((row) => row.map((cell, at) => elide(cell, widths[at] ?? 0)));
}

/** Removes the middle of a text, because the names of replicas and nodes often differ only at their end. */
function elide(text: string, width: number): string {
  if (text.length <= width) return text;
  const tail = Math.floor((width - 1) / 2);
  return `${text.slice(0, width - 1 - tail)}…${text.slice(-tail)}`;
}

import type { Command } from "commander";
import { type ApiOptions, withApi } from "../../agent/cli/api-option.ts";
import { type Cell, formatCount, type Line, show, table, verdict } from "../../agent/cli/output.ts";
import { fetchWorkloads, formatPort, formatState } from "../../agent/cli/workloads.ts";
import type { App } from "../../agent/feature.ts";
import type { WorkloadEntry } from "../../agent/http/workloads.ts";
import { mergePortRanges } from "../../inventory/port-ranges.ts";
import { formatService, shortenId } from "../../inventory/workload.ts";
import { formatList } from "../../lib/log.ts";
import { escapeControls } from "../../lib/text/controls.ts";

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
    // The global option of the same name consumes `--wide`.
    .action((name: string | undefined, _: Options, command: Command) => list(app, name, command.optsWithGlobals()));
}

async function list(app: App, name: string | undefined, options: Options): Promise<void> {
  const { node, group, runtime, network, all, json = false } = options;
  const filters = { name, node, group, runtime, network };
  const [query, omitted] = [{ ...filters, all: all ? "true" : undefined }, new Set<string>()];
  const workloads = await fetchWorkloads(app, options, "/v1/workloads", query, omitted);
  show(app.out, json, { total: workloads.length, workloads }, () => [
    ...(workloads.length === 0 ? [] : (options.wide ? formatWide : formatTable)(workloads)),
    formatCount(workloads.length, "workload"),
  ]);
  if (json) return;
  const absent = new Set(workloads.flatMap(({ stale, nodeName }) => (stale ? escapeControls(nodeName) : [])));
  if (absent.size > 0)
    app.out.note(`the list may be outdated, because no agent reports from ${formatList([...absent])}`);
  if (omitted.size > 0)
    app.out.note(
      `the unreachable workloads on ${formatList([...omitted].map(escapeControls))} are omitted; --all lists them`,
    );
  if (workloads.length > 0 || omitted.size > 0) return;
  app.out.note(
    Object.values(filters).some((value) => value !== undefined)
      ? "nothing matches; run `dcos-net ps --all` without filters to list every workload"
      : "start a container on a network from `dcos-net network ls`, or add a task file;\nif one is running, check `dcos-net ps --all` and `dcos-net status`",
  );
}

function formatTable(workloads: readonly WorkloadEntry[]): Line[] {
  const rows = workloads.map((workload) => [
    ...[
      formatService({ ...workload, service: shortenId(workload.service) }),
      shortenId(workload.instance),
      workload.nodeName,
    ].map(escapeControls),
    summarizeState(workload),
    formatFirst(workload.addresses.map(({ address }) => address)),
    formatFirst(mergePortRanges(workload.ports).map(({ name: _, ...port }) => formatPort(port))),
  ]);
  return table(HEADER, rows, { optional: ["INSTANCE"] });
}

function formatWide(workloads: readonly WorkloadEntry[]): Line[] {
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

function summarizeState({ state, health, reachable, drained, excluded }: WorkloadEntry): Cell {
  if (reachable === false) return verdict("unreachable", false);
  if (excluded !== undefined) return excluded === "one-off" ? excluded : verdict(excluded, false);
  if (state !== "running" || drained) return { text: state === "running" ? "drained" : state, tone: "warning" };
  return verdict(health === "unknown" ? state : health, health !== "unhealthy");
}

function formatFirst([first = "-", ...others]: readonly string[]): string {
  return others.length === 0 ? first : `${first} +${others.length}`;
}

import type { Command } from "commander";
import { type ApiOptions, queryAgent, withApi } from "../../agent/cli/api-option.ts";
import { EXIT } from "../../agent/cli/app.ts";
import { type Cell, formatAge, type Line, show, table, verdict } from "../../agent/cli/output.ts";
import { fetchWorkloads, findReplicas } from "../../agent/cli/workloads.ts";
import type { App } from "../../agent/feature.ts";
import { formatEndpoint } from "../../gossip/endpoint.ts";
import { formatReplica, shortenId } from "../../inventory/workload.ts";
import { ignoreNetError, NetError } from "../../lib/error.ts";
import type { VipAddressEntry, VipBackendEntry, VipEntry } from "../api/vips.ts";
import { listServiceVips } from "./workload-vips.ts";

type TaskNames = ReadonlyMap<string, string>;

const LOCAL_COUNTS_NOTE =
  "Counts cover only this node's clients. To count on all nodes, use `dcos-net drain node NODE --wait`.";

export function addVip(program: Command, app: App): void {
  const vip = program.command("vip").description("inspect virtual IPs and their state on this node");
  withApi(vip.command("ls"))
    .description("list virtual IPs; exits 1 if any are missing from the kernel")
    .action((options: ApiOptions) => list(app, options));
  withApi(vip.command("show"))
    .description("show a virtual IP's backends with their weight, health, traffic, drain state and reporting node")
    .argument("<name>", "NAME[:PORT], ADDRESS[:PORT] or a service; the suffix .l4lb.thisdcos.directory is optional")
    .action((name: string, options: ApiOptions) => showOne(app, name, options));
}

async function list(app: App, options: ApiOptions): Promise<void> {
  const vips = (await queryAgent(app, options, "/v1/vips")) as readonly VipEntry[];
  show(app.out, options.json === true, vips, formatVips);
  if (!vips.every(isServed)) app.exitCode = EXIT.bad;
}

async function showOne(app: App, name: string, options: ApiOptions): Promise<void> {
  const named = await fetchVips(app, options, name);
  const vips = named.length > 0 ? named : await fetchServiceVips(app, options, name);
  if (vips.length === 0) {
    throw new NetError("not-found", {
      tried: `show virtual IP ${JSON.stringify(name.slice(0, 100))}`,
      reason: "no virtual IP has this name or address",
      remedy: "list the virtual IPs with `dcos-net vip ls`, or diagnose a missing one with `dcos-net trace vip`",
    });
  }
  const names = options.json === true ? new Map() : await fetchContainerNames(app, options, vips);
  show(app.out, options.json === true, vips, () => [
    ...vips.flatMap((vip) => formatVipDetails(vip, names)),
    LOCAL_COUNTS_NOTE,
  ]);
  if (!vips.every(isServed)) app.exitCode = EXIT.bad;
}

async function fetchVips(app: App, options: ApiOptions, vip: string): Promise<readonly VipEntry[]> {
  return (await queryAgent(app, options, `/v1/vips?${new URLSearchParams({ vip, counters: "yes" })}`)) as VipEntry[];
}

/** Omits a virtual IP that belongs to another group, although the service's label names it. */
async function fetchServiceVips(app: App, options: ApiOptions, word: string): Promise<VipEntry[]> {
  const replicas = (await findReplicas(app, options, word).catch(ignoreNetError)) ?? [];
  const ids = new Set(replicas.flatMap(({ tasks }) => tasks.map((key) => decodeURIComponent(key.split("/")[1] ?? ""))));
  const vips: VipEntry[] = [];
  for (const { name, port } of listServiceVips(replicas))
    vips.push(...(await fetchVips(app, options, `${name}:${port}`)));
  return vips.filter(({ backend }) => backend.some(({ tasks }) => tasks.some(({ task }) => ids.has(task))));
}

/** Maps container IDs to names. Other task IDs are readable, and need no query. */
async function fetchContainerNames(app: App, options: ApiOptions, vips: readonly VipEntry[]): Promise<TaskNames> {
  const tasks = vips.flatMap(({ backend }) => backend.flatMap((each) => each.tasks));
  if (tasks.every(({ task }) => shortenId(task) === task)) return new Map();
  const filters = { runtime: "docker", all: "true" };
  const workloads = await fetchWorkloads(app, options, "/v1/workloads", filters);
  return new Map(workloads.map((each) => [each.runtimeId, formatReplica(each)]));
}

function isServed({ addresses }: VipEntry): boolean {
  return addresses.every(({ kernel }) => kernel === "ok");
}

/** Formats one line per virtual IP, followed by any conflicts. */
export function formatVips(vips: readonly VipEntry[]): Line[] {
  const rows = vips.map(({ vip, protocol, backend, addresses, scheduler }) => [
    { text: vip, short: vip.replace(/\.l4lb\.thisdcos\.directory(?=:)/, "") },
    protocol,
    addresses.map(({ ip }) => ip).join(" "),
    `${backend.filter(({ weight }) => weight > 0).length}/${backend.length}`,
    scheduler,
    verdict(formatKernelState(addresses), formatKernelState(addresses) === "ok"),
  ]);
  const problems = vips.flatMap(({ problems: all }) => all.map((problem) => `! ${problem}`));
  return [
    ...table(["VIP", "PROTOCOL", "ADDRESSES", "BACKENDS", "BALANCE", "KERNEL"], rows, { optional: ["BALANCE"] }),
    ...problems,
  ];
}

function formatKernelState(addresses: readonly VipAddressEntry[]): string {
  const states = [...new Set(addresses.map(({ kernel }) => kernel))].join(" ");
  const lost = addresses.some((address) => address.lost) ? ", all backend nodes unreachable" : "";
  const unnamed = addresses.some(({ inDns }) => inDns === false) ? ", not in DNS" : "";
  return `${states}${lost}${unnamed}`;
}

function formatVipDetails(entry: VipEntry, names: TaskNames): Line[] {
  const { vip, protocol, backend, addresses, scheduler, affinity, problems } = entry;
  const affinityText = affinity === 0 ? "" : `, client affinity ${affinity} s`;
  return [
    `${vip} ${protocol}, scheduler ${scheduler}${affinityText}`,
    ...problems.map((problem) => `  ! ${problem}`),
    ...addresses.map((address) => `  ${address.ip}: ${formatKernelState([address])}${formatRejection(address)}`),
    ...table(
      ["BACKEND", "WEIGHT", "TASK", "STATE", "HEALTH", "LOCAL ACTIVE", "TOTAL", "IN", "OUT", "OWNER"],
      backend.map((each) => formatBackendRow(each, names)),
      {
        indent: 2,
        right: ["WEIGHT", "LOCAL ACTIVE", "TOTAL", "IN", "OUT"],
        optional: ["OWNER", "OUT", "IN", "WEIGHT", "TOTAL"],
      },
    ),
  ];
}

function formatRejection({ refusal }: VipAddressEntry): string {
  return refusal === undefined ? "" : `: ${refusal}`;
}

function formatBackendRow({ ip, port, weight, tasks, counters = {} }: VipBackendEntry, names: TaskNames): Cell[] {
  const { active, total, bytesIn, bytesOut } = counters;
  const number = (value: number | undefined): string => (value === undefined ? "-" : String(value));
  return [
    formatEndpoint(ip, port),
    String(weight),
    tasks.map(({ task }) => names.get(task) ?? shortenId(task)).join(" "),
    tasks.map(formatTaskState).join(" "),
    tasks.map(({ health }) => health).join(" "),
    ...[active, total, bytesIn, bytesOut].map(number),
    tasks.map(({ owner, age: seconds }) => `${owner} ${formatAge(seconds * 1000)} ago`).join(" "),
  ];
}

function formatTaskState({ state, drain, lost }: VipBackendEntry["tasks"][number]): string {
  const drained = drain === undefined ? "" : ` (${drain.cause} for ${formatAge(drain.age * 1000)})`;
  return `${state}${drained}${lost ? " (lost)" : ""}`;
}

import { formatIp, tryParseIp } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { asList } from "../../lib/formats/lenient-json.ts";
import { asRecord } from "../../lib/formats/object.ts";
import { TimeSlice } from "../../lib/scheduling/time-slice.ts";
import type { IpSource } from "./config.ts";

/** Maximum ports per task. A short range expression could otherwise expand to 65,535 ports. */
const MAX_PORTS = 4096;

export interface HostPort {
  /** A canonical IP address or a hostname. */
  readonly host: string;
  readonly port: number;
}

export interface StateTask {
  readonly id: string;
  readonly name: string;
  readonly frameworkId: string;
  readonly agentId: string;
  /** Host ports allocated to the task. */
  readonly ports: readonly number[];
  readonly discovery: { readonly name: string; readonly ports: readonly StatePort[] } | undefined;
  /** Addresses from the task's latest TASK_RUNNING status update, by IP source. */
  readonly addresses: Readonly<Record<Exclude<IpSource, "host">, readonly string[]>>;
  readonly mappings: readonly PortMapping[];
  /** True on Docker's own bridge. */
  readonly isBridged: boolean;
}

export interface PortMapping {
  readonly host: number;
  readonly container: number;
}

export interface StatePort {
  readonly number: number;
  /** Empty means both TCP and UDP. */
  readonly protocol: string;
  /** Empty for an unnamed port. */
  readonly name: string;
}

export interface StateFramework {
  readonly name: string;
  /** The scheduler endpoint from the framework's `pid`, or else its hostname without a port. */
  readonly scheduler: { readonly host: string; readonly port: number | undefined } | undefined;
  readonly tasks: readonly StateTask[];
}

export interface StateAgent {
  readonly id: string;
  readonly endpoint: HostPort | undefined;
}

/** The parts of a Mesos master's /state that are needed to generate records. */
export interface MesosState {
  /** Undefined in a state that no master has provided. */
  readonly leader: HostPort | undefined;
  readonly agents: readonly StateAgent[];
  readonly frameworks: readonly StateFramework[];
}

type Json = Readonly<Record<string, unknown>>;

export interface MasterState extends MesosState {
  readonly leader: HostPort;
  /** True while the master waits for agents that it knew before it was elected. */
  readonly isRecovering: boolean;
}

/**
 * Parses a /master/state response, yielding to the event loop periodically. Invalid entries are skipped and reported to
 * `onSkipped`. Rejects with a NetError `invalid` if the response has no valid leader.
 */
export async function readState(value: unknown, onSkipped: (description: string) => void): Promise<MasterState> {
  const state = asRecord(value);
  const leader = parsePid(asString(state["leader"]));
  if (leader === undefined) {
    const reason = `the response has an invalid leader: ${JSON.stringify(state["leader"])?.slice(0, 100)}`;
    throw new NetError("invalid", { tried: "read the state of a Mesos master", reason });
  }
  const timeSlice = await TimeSlice.begin();
  const agents: StateAgent[] = [];
  await timeSlice.each(asList(state["slaves"]), (each) => agents.push(...readAgent(asRecord(each), onSkipped)));
  const frameworks: StateFramework[] = [];
  for (const each of asList(state["frameworks"])) {
    const framework = asRecord(each);
    const tasks: StateTask[] = [];
    await timeSlice.each(asList(framework["tasks"]), (task) => tasks.push(...readTask(asRecord(task))));
    frameworks.push(...readFramework(framework, tasks, onSkipped));
  }
  return { leader, agents, frameworks, isRecovering: asList(state["recovered_slaves"]).length > 0 };
}

/** Parses `slave(1)@10.0.0.1:5051` or `scheduler@[fd01::1]:2000`. Returns undefined for invalid input. */
function parsePid(pid: string): HostPort | undefined {
  const [, ipv6Host, plainHost, digits] = /@(?:\[([^\]]+)\]|([^:[\]@]+)):(\d{1,5})$/.exec(pid) ?? [];
  const host = ipv6Host ?? plainHost;
  const port = Number(digits);
  return host === undefined || port > 65_535 ? undefined : { host: normalizeHost(host), port };
}

function readAgent(agent: Json, onSkipped: (description: string) => void): StateAgent[] {
  const id = asString(agent["id"]);
  if (id === "") {
    onSkipped("a Mesos agent without an ID");
    return [];
  }
  return [{ id, endpoint: parsePid(asString(agent["pid"])) }];
}

function readFramework(
  framework: Json,
  tasks: readonly StateTask[],
  onSkipped: (description: string) => void,
): StateFramework[] {
  const name = asString(framework["name"]);
  if (name === "") {
    onSkipped("a framework without a name");
    return [];
  }
  const pid = parsePid(asString(framework["pid"]));
  const hostname = asString(framework["hostname"]);
  const byName = hostname === "" ? undefined : { host: normalizeHost(hostname), port: undefined };
  return [{ name, scheduler: pid ?? byName, tasks }];
}

/** Only running tasks get records. */
function readTask(task: Json): StateTask[] {
  if (task["state"] !== "TASK_RUNNING") return [];
  const discovery = asRecord(task["discovery"]);
  const name = asString(discovery["name"]);
  const container = asRecord(task["container"]);
  const docker = asRecord(container["docker"]);
  const statuses = asList(task["statuses"]).map(asRecord);
  // The networks of a pod appear only in its statuses.
  const networks = [container, ...statuses.map((status) => asRecord(status["container_status"]))].flatMap((each) =>
    asList(each["network_infos"]).map(asRecord),
  );
  return [
    {
      id: asString(task["id"]),
      name: asString(task["name"]),
      frameworkId: asString(task["framework_id"]),
      agentId: asString(task["slave_id"]),
      ports: readPorts(asString(asRecord(task["resources"])["ports"])),
      discovery:
        name === "" ? undefined : { name, ports: asList(asRecord(discovery["ports"])["ports"]).flatMap(readPort) },
      addresses: readAddresses(statuses),
      mappings: [docker, ...networks].flatMap((each) => asList(each["port_mappings"]).flatMap(readMapping)),
      isBridged: docker["network"] === "BRIDGE",
    },
  ];
}

function readMapping(value: unknown): PortMapping[] {
  const { host_port: host, container_port: container } = asRecord(value);
  return isPort(host) && isPort(container) ? [{ host, container }] : [];
}

function isPort(value: unknown): value is number {
  return typeof value === "number" && Number.isInteger(value) && value >= 0 && value <= 65_535;
}

function readPort(value: unknown): StatePort[] {
  const port = asRecord(value);
  const number = port["number"];
  if (!isPort(number)) return [];
  return [{ number, protocol: asString(port["protocol"]), name: asString(port["name"]) }];
}

/** Expands ranges such as `[31000-31001, 31005]`. */
function readPorts(ranges: string): number[] {
  const ports: number[] = [];
  for (const [, first, last] of ranges.matchAll(/(\d{1,5})(?:\s*-\s*(\d{1,5}))?/g)) {
    const end = Math.min(Number(last ?? first), 65_535);
    for (let port = Number(first); port <= end && ports.length < MAX_PORTS; port++) ports.push(port);
  }
  return ports;
}

function readAddresses(statuses: readonly Json[]): StateTask["addresses"] {
  const running = statuses.filter((status) => status["state"] === "TASK_RUNNING");
  const time = (status: Json): number => (typeof status["timestamp"] === "number" ? status["timestamp"] : 0);
  const newest = running.reduce<Json>((a, b) => (time(b) > time(a) ? b : a), running[0] ?? {});
  const labels = asList(newest["labels"]).map(asRecord);
  const getLabelValues = (key: string): string[] =>
    labels.filter((each) => each["key"] === key).map((each) => asString(each["value"]));
  return {
    netinfo: parseAddresses(
      asList(asRecord(newest["container_status"])["network_infos"]).flatMap(readNetworkAddresses),
    ),
    docker: parseAddresses(getLabelValues("Docker.NetworkSettings.IPAddress")),
    mesos: parseAddresses(getLabelValues("MesosContainerizer.NetworkSettings.IPAddress")),
  };
}

function readNetworkAddresses(value: unknown): string[] {
  const network = asRecord(value);
  const addresses = asList(network["ip_addresses"]).map((each) => asString(asRecord(each)["ip_address"]));
  return addresses.length > 0 ? addresses : [asString(network["ip_address"])];
}

function parseAddresses(texts: readonly string[]): string[] {
  return texts.flatMap((each) => {
    const ip = tryParseIp(each);
    return ip === undefined ? [] : [formatIp(ip)];
  });
}

function normalizeHost(host: string): string {
  const ip = tryParseIp(host);
  return ip === undefined ? host.toLowerCase() : formatIp(ip);
}

function asString(value: unknown): string {
  return typeof value === "string" ? value : "";
}

import { Option } from "commander";
import type { Config } from "../../agent/config/config.ts";
import type { SocketRow } from "../../agent/host/socket-table.ts";
import { loadEmbeddedMesosDnsConfig } from "../../dns/agent/agent-mesos-dns.ts";
import { checkMesosUrls } from "../../inventory/adapters/mesos/create.ts";
import { fetchMasterFlags } from "../../inventory/adapters/mesos/flags.ts";
import { type Caller, createMesosClient } from "../../inventory/adapters/mesos/http.ts";
import { parseZooKeeperUrl } from "../../inventory/adapters/mesos/zookeeper-url.ts";
import { formatIp } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import { DEFAULT_MESOS_MASTER_PORT } from "../../lib/dcos/names.ts";
import { tryOr } from "../../lib/error.ts";
import type { Settings } from "./settings-file.ts";

const ADDRESS = "{address}";

export interface MesosOptions {
  readonly mesosMaster?: string;
  readonly mesosAgent?: string;
}

/** The facts from which a host's Mesos URLs are derived. */
export interface MesosHost {
  readonly address: string;
  /** The listening TCP sockets. */
  readonly listeners: readonly Pick<SocketRow, "ip" | "port">[];
}

export function mesosAgentOption(): Option {
  return new Option(
    "--mesos-agent <url>",
    "URL of this host's Mesos agent, or `none` (default with the mesos preset: port 5051, unless the host runs only a Mesos master)",
  );
}

/** Returns the settings that the options stand for. */
export function readMesosOptions({ mesosMaster, mesosAgent }: MesosOptions): Settings {
  return {
    ...(mesosMaster !== undefined && { mesos_master: mesosMaster.trim() }),
    ...(mesosAgent !== undefined && { mesos_agent: mesosAgent === "none" ? "" : mesosAgent.trim() }),
  };
}

/** Adds what a host needs to serve `.mesos` names, if it runs a Mesos master or the operator names the masters. */
export function addMasterDefaults(
  defaults: Settings,
  explicit: Settings,
  host: Pick<MesosHost, "listeners">,
): Settings {
  const { mesos_agent: agent } = defaults;
  if (explicit.mesos_master !== undefined) return { ...defaults, mesos_dns: "on" };
  if (typeof agent !== "string" || !host.listeners.some(({ port }) => port === DEFAULT_MESOS_MASTER_PORT))
    return defaults;
  return { ...defaults, mesos_master: agent.replace(/\d+$/, String(DEFAULT_MESOS_MASTER_PORT)), mesos_dns: "on" };
}

/**
 * Fills in the host's address in the Mesos URLs of `defaults`, and reports each guess. `masters` is the operator's
 * value of `mesos_master`, if any.
 */
export function deriveMesosUrls(
  defaults: Settings,
  masters: string,
  host: MesosHost,
  note: (message: string) => void,
): Settings {
  const derived = { ...defaults };
  if (typeof defaults.mesos_master === "string" && defaults.mesos_master.includes(ADDRESS)) {
    const { url, isListening } = locateServer(defaults.mesos_master, host);
    derived.mesos_master = url;
    if (!isListening) note(`no Mesos master listens at ${url} yet; if it runs on another host, change mesos_master`);
  }
  if (typeof defaults.mesos_agent === "string") {
    const { url, isListening } = locateServer(defaults.mesos_agent, host);
    const isMasterOnly = !isListening && runsMaster(String(derived.mesos_master ?? masters), host);
    derived.mesos_agent = isMasterOnly ? "" : url;
    if (isMasterOnly) note(`this Mesos master runs no Mesos agent; if you add one, set mesos_agent to ${url}`);
    else if (!isListening) note(`no Mesos agent listens at ${url} yet; if this host will run none, remove mesos_agent`);
  }
  return derived;
}

/**
 * Replaces the URL of a joining host's own Mesos master with that master's ZooKeeper URL, because only ZooKeeper lists
 * the other masters. The URL stays if the master refuses the request or its flag has a password.
 */
export async function preferZooKeeper(
  defaults: Settings,
  host: MesosHost,
  caller: Caller = createCaller(),
): Promise<Settings> {
  if (typeof defaults.mesos_master !== "string") return defaults;
  const base = locateServer(defaults.mesos_master, host).url;
  const flags = await fetchMasterFlags(caller, base).catch(() => undefined);
  const url = flags?.get("zk") ?? "";
  const isUsable =
    url.startsWith("zk://") && !url.includes("@") && tryOr(() => parseZooKeeperUrl(url), undefined) !== undefined;
  return isUsable ? { ...defaults, mesos_master: url } : defaults;
}

function createCaller(): Caller {
  return { http: createMesosClient(), clock: systemClock };
}

/** Mesos binds only the address in its `--ip` flag, which need not be the node's address. */
function locateServer(template: string, { address, listeners }: MesosHost) {
  const port = Number(template.split(":").at(-1));
  const bound = listeners
    .filter((each) => each.port === port)
    .map(({ ip }) => (ip.value === 0n ? address : formatIp(ip)));
  const chosen = bound.includes(address) ? address : (bound[0] ?? address);
  return {
    url: template.replace(ADDRESS, chosen.includes(":") ? `[${chosen}]` : chosen),
    isListening: bound.length > 0,
  };
}

function runsMaster(masters: string, { address, listeners }: MesosHost): boolean {
  const hosts = masters.split(/[\s,/@]+/).map((part) => part.replace(/:\d+$/, "").replace(/^\[(.*)\]$/, "$1"));
  return hosts.includes(address) || listeners.some(({ port }) => port === DEFAULT_MESOS_MASTER_PORT);
}

/** Throws a NetError `invalid` if the agent could not start with these Mesos settings. */
export function checkMesosSettings(config: Config): void {
  checkMesosUrls(config);
  if (config.mesos_dns === "on") loadEmbeddedMesosDnsConfig(config, 0);
}

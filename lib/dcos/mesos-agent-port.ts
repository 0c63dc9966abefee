import { contains, formatIp, parsePrefix, tryParseIp } from "../address.ts";

export const DEFAULT_MESOS_AGENT_PORT = 5051;

/** The two ways to let executors on a restricted network reach their Mesos agent. */
export const EXECUTOR_REMEDY =
  "start the Mesos agent with --http_executor_domain_sockets and --http_command_executor, or run `dcos-net config set mesos_agent_access open`, which also exposes the Mesos operator API to containers";

/** The TCP port on this node at which executors register from inside their containers. */
export interface MesosAgentPort {
  /** In canonical form. If undefined, the address that executors use is unknown, so all local addresses count. */
  readonly address: string | undefined;
  readonly port: number;
  /** True if neither isolation nor policy restricts connections to the port. */
  readonly isOpen: boolean;
}

export interface MesosAgentSettings {
  readonly mesos_agent?: string;
  readonly mesos_agent_access?: string;
}

const LOOPBACK_RANGES = ["127.0.0.0/8", "0.0.0.0/32", "::/127"].map(parsePrefix);

/** Returns undefined if the node has no Mesos agent. */
export function findMesosAgentPort(settings: MesosAgentSettings): MesosAgentPort | undefined {
  const url = URL.parse(settings.mesos_agent ?? "");
  if (url === null) return undefined;
  const ip = tryParseIp(url.hostname.replace(/^\[(.*)\]$/, "$1"));
  return {
    address: ip === undefined || LOOPBACK_RANGES.some((range) => contains(range, ip)) ? undefined : formatIp(ip),
    port: Number(url.port || (url.protocol === "https:" ? 443 : 80)),
    isOpen: settings.mesos_agent_access === "open",
  };
}

export interface Destination {
  readonly address: string | undefined;
  readonly protocol: string;
  readonly port: number;
  /** True if the address belongs to this node. */
  readonly isLocal: boolean;
}

export function isMesosAgentPort(agent: MesosAgentPort | undefined, to: Destination): boolean {
  if (to.protocol !== "tcp" || to.port !== agent?.port) return false;
  return agent.address === undefined ? to.isLocal : to.address === agent.address;
}

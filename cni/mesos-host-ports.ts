import { removeLegacyMappings } from "../firewall/legacy-rules.ts";
import { messageOf, NetError } from "../lib/error.ts";
import { fromCString } from "../lib/formats/bytes.ts";
import { delegate, runTool } from "./delegate.ts";
import type { Call, Host } from "./protocol.ts";

// Removes the host ports of containers that the Mesos port mapper connected before their host was migrated.

const MAPPER = "mesos-cni-port-mapper";
const MESOS_PLUGIN_DIR = "/opt/mesosphere/active/mesos/libexec/mesos";
const LEGACY_TABLES = "/proc/net/ip_tables_names";
/** The CNI server has no PATH, and the Mesos port mapper needs one. */
const SYSTEM_DIRS = ["/usr/sbin", "/sbin", "/usr/bin", "/bin"];
/** A CNI server handles no other call in the meantime. */
const TIME_LIMIT_MS = 10_000;
/** The exit status of iptables if the chain or rule does not exist. */
const NOT_FOUND_STATUS = 1;

/** Removes the container's rules from `chain` if iptables stores them in nftables. Ignores an invalid chain name. */
export function removeNftMappings({ containerId }: Call, host: Host, chain: unknown): void {
  if (isChainName(chain)) removeLegacyMappings(host.kernel(), chain, containerId);
}

/**
 * Removes the container's rules from `chain` in iptables-legacy, which nftables cannot access. If the call has the
 * configuration of the Mesos port mapper and that plugin is installed, it runs first, because it also removes the
 * masquerade rules of its delegate.
 */
export function removeIptablesMappings(call: Call, host: Host, chain: unknown, isMapperCall: boolean): void {
  const tables = fromCString(host.files.read(LEGACY_TABLES, 4096) ?? new Uint8Array(0));
  if (!isChainName(chain) || !tables.split("\n").includes("nat")) return;
  if (isMapperCall) runMesosMapper(call, host);
  const program = ["iptables-legacy", "iptables"]
    .flatMap((name) => SYSTEM_DIRS.map((directory) => `${directory}/${name}`))
    .find((path) => host.files.stat(path) !== undefined);
  if (program === undefined) return;
  const comment = `container_id: ${call.containerId}`;
  for (const line of runIptables(program, ["-S", chain]).split("\n")) {
    const [verb, ...rule] = splitWords(line);
    if (verb === "-A" && rule.includes(comment)) runIptables(program, ["-D", ...rule]);
  }
}

function runMesosMapper(call: Call, host: Host): void {
  if (host.files.stat(`${MESOS_PLUGIN_DIR}/${MAPPER}`) === undefined) return;
  // If dcos-net's plugins are installed in that directory, the call would recurse.
  if (host.files.stat(`${MESOS_PLUGIN_DIR}/dcos`) !== undefined) return;
  const env = { PATH: SYSTEM_DIRS.join(":"), ...host.env };
  try {
    delegate("DEL", { ...call, path: [MESOS_PLUGIN_DIR] }, { ...host, env }, MAPPER, { timeLimitMs: TIME_LIMIT_MS });
  } catch (error) {
    call.note(`DEL of the Mesos port mapper failed: ${messageOf(error)}`);
  }
}

function runIptables(program: string, args: readonly string[]): string {
  const command = [program, "-w", "-t", "nat", ...args];
  const { status, stdout, stderr } = runTool(command, TIME_LIMIT_MS);
  if (status === 0 || status === NOT_FOUND_STATUS) return stdout;
  const reason = status === null ? `killed after at most ${TIME_LIMIT_MS / 1000} s` : stderr.trim();
  throw new NetError("kernel", { tried: `run \`${command.join(" ")}\``, reason });
}

/** Splits a line of `iptables -S`, which puts a comment in double quotes. */
function splitWords(line: string): string[] {
  return Array.from(line.matchAll(/"([^"]*)"|\S+/g), ([word, quoted]) => quoted ?? word);
}

function isChainName(chain: unknown): chain is string {
  return typeof chain === "string" && /^\w[\w.-]{0,27}$/.test(chain);
}

import { existsSync, readFileSync } from "node:fs";
import { identifyProcess, isAlive, type ProcessId } from "../agent/host/process.ts";
import { parseSocketTable } from "../agent/host/socket-table.ts";
import { parsePrefix } from "../lib/address.ts";
import { NetError } from "../lib/error.ts";
import { readLastLines } from "../lib/storage/text-file.ts";
import { spawnDaemon } from "./daemon.ts";
import { inNamespace, type LabContext } from "./lab.ts";
import type { LabLayout } from "./layout.ts";
import { MAX_STEP_MS } from "./limit.ts";

/** ZooKeeper's address. It is assigned to the underlay bridge, which all hosts can reach. */
const ADDRESS = "10.77.0.254";
const PORT = 2181;
/** The JAR file that Debian's `zookeeper` package installs. */
const JAR = "/usr/share/java/zookeeper.jar";
const POLL_MS = 50;
/** State of a listening socket in /proc/net/tcp (include/net/tcp_states.h). */
const LISTENING = "0A";

/** The masters' `overlay_store` setting in a lab that uses ZooKeeper. */
export const ZOOKEEPER_URL = `zk://${ADDRESS}:${PORT}/dcos-net`;

/** Throws `unavailable` unless ZooKeeper and Java are installed. */
export function requireZooKeeper(): void {
  const missing = [
    ...(existsSync(JAR) ? [] : ["zookeeper"]),
    ...(Bun.which("java") === null ? ["default-jre-headless"] : []),
  ];
  if (missing.length === 0) return;
  const remedy = `apt-get install --no-install-recommends ${missing.join(" ")}`;
  throw new NetError("unavailable", {
    tried: "start ZooKeeper",
    reason: `these packages are not installed: ${missing.join(", ")}`,
    remedy,
  });
}

/** Adds ZooKeeper's address to `bridge`, starts a detached server on the underlay and waits until it listens. */
export async function startZooKeeper(context: LabContext, layout: LabLayout, bridge: string): Promise<void> {
  const { kernel, files } = context;
  const dir = layout.zooKeeper;
  files.makeDirectory(`${dir}/data`);
  const lines = [
    "tickTime=500",
    `dataDir=${dir}/data`,
    `clientPortAddress=${ADDRESS}`,
    `clientPort=${PORT}`,
    "admin.enableServer=false",
  ];
  files.replace(`${dir}/zoo.cfg`, `${lines.join("\n")}\n`, 0o644);
  const command = [
    ...["java", "-Xmx128m", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-cp", `${dir}:${JAR}`],
    ...["org.apache.zookeeper.server.quorum.QuorumPeerMain", `${dir}/zoo.cfg`],
  ];
  // Save the command so that users can restart ZooKeeper in the underlay namespace after simulating an outage.
  files.replace(`${dir}/command`, command.join("\n"), 0o644);
  const pid = await inNamespace(kernel, layout.underlay, (underlay) => {
    underlay.apply([
      { do: "link.set", dev: "lo", set: { up: true } },
      { do: "address.add", address: { dev: bridge, address: parsePrefix(`${ADDRESS}/24`) } },
    ]);
    return spawnDaemon(underlay, command, `${dir}/zookeeper.log`, { cwd: dir });
  });
  files.replace(`${dir}/pid`, `${pid}\n`, 0o644);
  await waitUntilListening(identifyProcess(pid), dir);
}

async function waitUntilListening(started: ProcessId | undefined, dir: string): Promise<void> {
  const start = performance.now();
  while (started !== undefined && isAlive(started) && performance.now() - start < MAX_STEP_MS) {
    if (isListening(started)) return;
    await Bun.sleep(POLL_MS);
  }
  const logTail = (readLastLines(`${dir}/zookeeper.log`, 3) ?? []).join(" | ");
  throw new NetError("unavailable", {
    tried: "start ZooKeeper",
    reason: `the server is not listening; last log lines: ${logTail}`,
    remedy: "check that `java -version` works",
  });
}

/** Checks for a listener on ZooKeeper's port in the process's network namespace (proc_pid_net(5), `tcp`). */
function isListening({ pid }: ProcessId): boolean {
  return ["tcp", "tcp6"].some((table) => {
    if (!existsSync(`/proc/${pid}/net/${table}`)) return false;
    const lines = readFileSync(`/proc/${pid}/net/${table}`, "utf8").split("\n");
    return parseSocketTable(lines).some(({ port, state }) => port === PORT && state === LISTENING);
  });
}

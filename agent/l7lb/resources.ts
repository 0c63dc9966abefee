import { spawnSync } from "node:child_process";
import { existsSync, readdirSync, rmSync } from "node:fs";
import type { Host } from "../../host/cleanup/host.ts";
import type { ManagedResource } from "../../host/cleanup/resource.ts";
import { endProcesses, processOf } from "../../host/process.ts";
import { NetError } from "../../lib/error.ts";
import { readTextFile } from "../../lib/text-file.ts";

/** How long a HAProxy may take to end its connections, milliseconds. */
const GRACE_MS = 2000;

/** The processes of the balancers of layer 7, which outlive the agent, with their sockets. */
export function balancerResources({ config }: Pick<Host, "config">): ManagedResource[] {
  const folder = `${config.run_dir}/l7`;
  return foldersIn(folder).map((pool) => ({
    what: `balancer of pool ${pool}`,
    async remove() {
      const unit = `dcos-net-l7@${pool}`;
      if (config.run_dir === "/run/dcos-net" && existsSync("/run/systemd/system")) {
        spawnSync("systemctl", ["disable", "--now", unit], { stdio: "ignore" });
      }
      const master = masterOf(`${folder}/${pool}/haproxy.pid`);
      if (!(await endProcesses(() => master() ?? [], GRACE_MS))) {
        throw new NetError("busy", { tried: `end the balancer of pool ${pool}`, said: "its process doesn't end" });
      }
      rmSync(`${folder}/${pool}`, { recursive: true, force: true });
      if (foldersIn(folder).length === 0) rmSync(folder, { recursive: true, force: true });
    },
  }));
}

/** Finds the process that a file names, as long as it is a HAProxy. */
function masterOf(file: string) {
  return () => {
    const pid = Number(textIn(file));
    const found = textIn(`/proc/${pid}/comm`) === "haproxy" ? processOf(pid) : undefined;
    return found && [found];
  };
}

function textIn(file: string): string {
  return new TextDecoder().decode(readTextFile(file, 64)).trim();
}

function foldersIn(folder: string): string[] {
  try {
    return readdirSync(folder, { withFileTypes: true }).flatMap((entry) => (entry.isDirectory() ? [entry.name] : []));
  } catch {
    return [];
  }
}

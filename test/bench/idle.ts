import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { readStatus } from "../../agent/status/status-file.ts";
import { SERVER_NAME } from "../../cni/names.ts";
import { RELAY_SOCKET } from "../../cni/relay/wire.ts";
import { assessHealth } from "../../diagnosis/assess.ts";
import { linuxFiles } from "../../kernel/system/file.ts";
import { labLayout, nodeLayout } from "../../lab/layout.ts";
import { EXECUTABLE } from "../support/lab/lab.ts";
import { releasedExecutable, THIRD_RELEASE } from "../support/released.ts";
import { readCpuNs } from "./cpu-time.ts";
import { type Benchmark, type Measurement, summarize } from "./measurement.ts";
import { listNodeProcesses, memoryOf } from "./single-agent.ts";

const PATH = process.env["PATH"] ?? "";
const NODES = ["n1", "n2", "n3"];
/** Covers the start-up and most JIT compilation. */
const WARM_UP_MS = 120_000;
/** A multiple of the agent's usual intervals, including the full reconciliation of the overlay. */
const RUN_MS = 30_000;

interface Usage {
  readonly cpuPercent: number;
  readonly wakeUps: number;
  readonly anonymousMb: number;
  /** Also counts the CNI server, and the executable's pages once, because the node's processes share them. */
  readonly totalMb: number;
}

/** Measures all processes of idle nodes in three labs at once: this build, the same as a control, and a release. */
export const IDLE: Benchmark = {
  name: "idle",
  runs: 2,
  whyNot() {
    if (process.getuid?.() !== 0) return "needs root";
    return existsSync(EXECUTABLE) ? undefined : "dist/dcos-net is missing; run make build";
  },
  async run(runs) {
    const labs = { current: EXECUTABLE, control: EXECUTABLE, released: await releasedExecutable(THIRD_RELEASE) };
    const root = mkdtempSync(join(tmpdir(), "dcos-net-idle-"));
    const env = { PATH, DCOS_NET_LAB_DIR: root };
    const servers = Object.values(labs).map(startCniServer);
    try {
      for (const [name, executable] of Object.entries(labs))
        await Bun.$`${executable} lab up --nodes ${NODES.length} --lab ${name}`.env(env).quiet();
      await Bun.sleep(WARM_UP_MS);
      const [current = [], control = [], released = []] = await Promise.all(
        Object.keys(labs).map((lab, index) => measure(root, lab, servers[index]?.pid ?? 0, runs)),
      );
      const compare = (name: string, unit: string, figure: keyof Usage, baseline = released) => ({
        name,
        unit,
        dcosNet: summarize(current.map((usage) => usage[figure])),
        reference: baseline === released ? `release ${THIRD_RELEASE}` : "the same build",
        baseline: summarize(baseline.map((usage) => usage[figure])),
      });
      return [
        { ...compare("CPU, share of one core", "%", "cpuPercent"), budget: { ratio: 0.4 } },
        compare("Wake-ups", "/s", "wakeUps"),
        { ...compare("Anonymous RSS", "MB", "anonymousMb"), budget: { ratio: 1 } },
        compare("Total memory", "MB", "totalMb"),
        compare("Control: CPU vs. the same build", "%", "cpuPercent", control),
        compare("Control: anonymous RSS vs. the same build", "MB", "anonymousMb", control),
      ] satisfies Measurement[];
    } finally {
      for (const server of servers) server.kill();
      for (const [name, executable] of Object.entries(labs))
        await Bun.$`${executable} lab down --lab ${name}`.env(env).quiet().nothrow();
      rmSync(root, { recursive: true, force: true });
    }
  },
};

/** A lab's agents start no CNI server, because its socket has a fixed path. This one gets a private directory. */
function startCniServer(executable: string): Bun.Subprocess {
  const script = `mount -t tmpfs none /run && mkdir ${dirname(RELAY_SOCKET)} && exec -a ${SERVER_NAME} "$0"`;
  return Bun.spawn(["unshare", "--mount", "--net", "bash", "--norc", "-c", script, executable], {
    stdin: "pipe",
    env: { PATH },
  });
}

/** Returns one sample for each agent and run. */
async function measure(root: string, lab: string, cniServer: number, runs: number): Promise<Usage[]> {
  const runDirs = NODES.map((node) => nodeLayout(labLayout(root, lab), node).runDir);
  const samples: Usage[] = [];
  for (let run = 0; run < runs; run++)
    samples.push(...(await Promise.all(runDirs.map((runDir) => measureAgent(runDir, cniServer)))));
  return samples;
}

/** Throws if the agent is unhealthy, because a failing agent's resource usage would be meaningless. */
async function measureAgent(runDir: string, cniServer: number): Promise<Usage> {
  const pids = [...new Set(listNodeProcesses(runDir).flatMap((pid) => [pid, ...listChildren(pid)]))];
  const readCpuMs = (): number => pids.reduce((sum, pid) => sum + readCpuNs(pid) / 1e6, 0);
  const [usedMs, before] = [readCpuMs(), readWakeUps(pids)];
  await Bun.sleep(RUN_MS);
  const wakeUps = [...readWakeUps(pids)].reduce((sum, [thread, count]) => sum + count - (before.get(thread) ?? 0), 0);
  const { healthy, news } = assessHealth(readStatus(linuxFiles, runDir), runDir);
  if (!healthy) throw new Error(`the agent in ${runDir} is unhealthy: ${news.join("; ")}`);
  const anonymousMb = pids.reduce((sum, pid) => sum + memoryOf(pid, "RssAnon"), 0) / 1e6;
  const sharedMb = Math.max(...pids.map((pid) => memoryOf(pid, "VmRSS") - memoryOf(pid, "RssAnon"))) / 1e6;
  return {
    cpuPercent: ((readCpuMs() - usedMs) / RUN_MS) * 100,
    wakeUps: (wakeUps * 1000) / RUN_MS,
    anonymousMb,
    totalMb: anonymousMb + memoryOf(cniServer, "RssAnon") / 1e6 + sharedMb,
  };
}

function listChildren(pid: number): number[] {
  return readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").split(" ").filter(Boolean).map(Number);
}

/** Returns the voluntary context switches by thread. */
function readWakeUps(pids: readonly number[]): Map<string, number> {
  const counts = new Map<string, number>();
  for (const thread of pids.flatMap((pid) => readdirSync(`/proc/${pid}/task`))) {
    try {
      const status = readFileSync(`/proc/${thread}/status`, "utf8");
      counts.set(thread, Number(/^voluntary_ctxt_switches:\s*(\d+)/m.exec(status)?.[1]));
    } catch {
      // The thread has just ended.
    }
  }
  return counts;
}

import { existsSync } from "node:fs";
import { MesosCluster } from "../mesos/cluster.ts";
import { MESOS, type MesosHost } from "../mesos/host.ts";
import { expectResolved } from "../mesos/lookups.ts";
import { EXECUTABLE } from "../support/lab/lab.ts";
import { HANG_MS, retry } from "../support/wait.ts";
import { type Benchmark, summarize } from "./measurement.ts";

const NAME = "leader.mesos";
const BUDGET = { max: 5000 };
const PAUSE_MS = 100;
/** A node asks the masters in turn, so one right answer does not show that all of them have changed. */
const CALM_MS = 8000;

/** Cuts off the leader of a real Mesos cluster, and measures the time from the election to the last outdated answer. */
export const MESOS_ELECTION: Benchmark = {
  name: "mesos-election",
  runs: 5,
  whyNot() {
    if (process.getuid?.() !== 0) return "needs root";
    return existsSync(EXECUTABLE) ? MESOS.unavailable : "dist/dcos-net is missing; run make build";
  },
  async run(runs) {
    const cluster = new MesosCluster();
    try {
      await cluster.start();
      const delays: number[] = [];
      while (delays.length < runs) delays.push(await runTrial(cluster));
      const name = `Election to ${NAME} on all nodes`;
      return [
        { name, dcosNet: summarize(delays), budget: BUDGET },
        { name: `${name}, worst of ${runs}`, dcosNet: summarize([Math.max(...delays)]), budget: BUDGET },
      ];
    } finally {
      await cluster.stop();
    }
  },
};

async function runTrial(cluster: MesosCluster): Promise<number> {
  for (const host of cluster.hosts) await retry(() => host.must("dcos-net status"));
  const previous = await cluster.waitForLeader();
  await expectResolved(cluster.hosts, NAME, [previous.address]);
  await cluster.setConnected(previous, false);
  let leader: MesosHost | undefined;
  /** Returns the time of the first answer that stays right. The lookups keep the host's cache filled. */
  const watch = async (host: MesosHost): Promise<number> => {
    let [answer, since] = ["", 0];
    const deadline = Date.now() + HANG_MS;
    while (answer !== leader?.address || Date.now() - since < CALM_MS) {
      if (Date.now() > deadline) throw new Error(`${NAME} is ${answer} on ${host.name}, but ${leader?.address} leads`);
      const current = (await host.resolve(NAME)).join();
      if (current !== answer) [answer, since] = [current, Date.now()];
      await Bun.sleep(PAUSE_MS);
    }
    return since;
  };
  const changes = Promise.all(cluster.hosts.filter((host) => host !== previous).map(watch));
  leader = await cluster.waitForLeader(previous);
  const delay = Math.max(...(await changes)) - readElectionTime(leader);
  await cluster.setConnected(previous, true);
  return delay;
}

/** The hosts share one clock. A log line starts with the month, the day and the local time, as in `I0109 19:20:01.5`. */
function readElectionTime(leader: MesosHost): number {
  const lines = leader.readLog("mesos-master").matchAll(/(\d\d)(\d\d) ([\d:.]+) .*Elected as the leading master/g);
  const [, month, day, time] = [...lines].at(-1) ?? [];
  if (time === undefined) throw new Error(`${leader.name} has logged no election`);
  return Date.parse(`${new Date().getFullYear()}-${month}-${day}T${time}`);
}

import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import type { VipEntry } from "../../l4lb/api/vips.ts";
import { waitForStatus } from "../hosts/agent.ts";
import { buildDeb } from "../hosts/deb.ts";
import type { SystemdHost } from "../hosts/systemd-host.ts";
import { SystemdLan } from "../hosts/systemd-lan.ts";
import { EXECUTABLE } from "../support/lab/lab.ts";
import { asOperator, NOMAD_UNAVAILABLE, startNomad, waitForClient } from "../support/nomad/cluster.ts";
import { followGuide } from "../support/nomad/guide.ts";
import { type Allocation, waitForAllocations } from "../support/nomad/jobs.ts";
import { retry } from "../support/wait.ts";
import { type Benchmark, summarize } from "./measurement.ts";

const JOB = { ID: "api", Namespace: "shop" };
const INSTANCES = 2;
const BUDGET_MS = 3000;
/** Lets the restarted Nomad client run its first checks. */
const CALM_MS = 3000;
/** The backend counts as removed after this many consecutive responses from the other instance. */
const QUIET_REQUESTS = 150;

/**
 * Measures the time from a fault of one instance of the guide's job until the last request from another node reaches
 * that instance. The baseline is the time until the Nomad client's API reports the failed check.
 */
export const NOMAD_CHECK: Benchmark = {
  name: "nomad-check",
  runs: 15,
  whyNot() {
    if (process.getuid?.() !== 0) return "needs root";
    return existsSync(EXECUTABLE) ? NOMAD_UNAVAILABLE : "dist/dcos-net is missing; run make build";
  },
  async run(runs) {
    const lan = await SystemdLan.start();
    try {
      const [first, second] = await startCluster(lan);
      const [{ ID, NodeName }] = (await waitForAllocations(first, JOB, INSTANCES)) as [Allocation];
      const [own, other] = NodeName === first.name ? [first, second] : [second, first];
      const trials: Trial[] = [];
      while (trials.length < runs) trials.push(await runTrial(own, other, ID));
      return [
        {
          name: "Failing check to last request",
          dcosNet: summarize(trials.map(({ lastRequestMs }) => lastRequestMs)),
          reference: "Nomad's own detection",
          baseline: summarize(trials.map(({ detectionMs }) => detectionMs)),
          budget: { max: BUDGET_MS },
        },
        {
          name: `Failing check to last request, worst of ${runs}`,
          dcosNet: summarize([Math.max(...trials.map(({ lastRequestMs }) => lastRequestMs))]),
          budget: { max: BUDGET_MS },
        },
      ];
    } finally {
      await lan.stop();
    }
  },
};

interface Trial {
  readonly detectionMs: number;
  readonly lastRequestMs: number;
}

async function startCluster(lan: SystemdLan): Promise<[SystemdHost, SystemdHost]> {
  const hosts = await Promise.all([lan.addHost(), lan.addHost()]);
  const directory = mkdtempSync(join(tmpdir(), "deb-"));
  try {
    const deb = await buildDeb(directory);
    await Promise.all(hosts.map(async (host) => host.must(`dpkg --install ${await host.upload(deb)}`)));
  } finally {
    rmSync(directory, { recursive: true });
  }
  await startNomad(hosts[0], hosts);
  await followGuide(...hosts);
  return hosts;
}

/** The hosts share one clock. Without its page, the instance answers both the check and the requests with 404. */
async function runTrial(own: SystemdHost, other: SystemdHost, id: string): Promise<Trial> {
  // Nomad's check and the agent's poll have the same period, so without a restart all trials would have one phase.
  await own.must("systemctl restart nomad");
  await waitForClient(own);
  await Bun.sleep(CALM_MS);
  await waitForStatus(own, ({ healthy, findings }) => healthy && findings.length === 0);
  const vip = await waitForVip(other);
  const directory = await own.must(`docker inspect --format '/proc/{{.State.Pid}}/root/tmp' server-${id}`);
  const [lastRequest, fault] = await Promise.all([
    other.must(`
      last= quiet=0
      while [ -z "$last" ] || [ $quiet -lt ${QUIET_REQUESTS} ]; do
        exec 3<>/dev/tcp/${vip}/80
        printf 'GET / HTTP/1.0\\r\\n\\r\\n' >&3
        read -r _ status _ <&3
        if [ $status = 404 ]; then last=$EPOCHREALTIME quiet=0; else quiet=$((quiet + 1)); fi
        sleep 0.01
      done
      echo $last`),
    own.must(
      asOperator(`
        exec 3< <(curl --silent --no-buffer --rate 50/s --write-out '\\n' --cacert $NOMAD_CACERT \
          --cert $NOMAD_CLIENT_CERT --key $NOMAD_CLIENT_KEY --header "X-Nomad-Token: $NOMAD_TOKEN" \
          "$NOMAD_ADDR/v1/client/allocation/${id}/checks?request=[1-1000]")
        sleep ${1 + Math.random()}
        mv ${directory}/index.html ${directory}/hidden
        echo $EPOCHREALTIME
        grep --quiet '"Status":"failure"' <&3
        echo $EPOCHREALTIME`),
    ),
  ]);
  await own.must(`mv ${directory}/hidden ${directory}/index.html`);
  await waitForVip(other);
  const [start = Number.NaN, detected = Number.NaN] = fault.split("\n").map(Number);
  return { detectionMs: (detected - start) * 1000, lastRequestMs: (Number(lastRequest) - start) * 1000 };
}

/** Waits until the job's virtual IP uses all instances, and returns its address. */
function waitForVip(host: SystemdHost): Promise<string | undefined> {
  return retry(async () => {
    const vips = await host.json<VipEntry[]>("curl -fsS http://127.0.0.1:62080/v1/vips");
    const entry = vips.find(({ vip }) => vip.startsWith(`${JOB.ID}.${JOB.Namespace}.`));
    expect(entry?.backend.filter(({ weight }) => weight > 0)).to.have.length(INSTANCES);
    return entry?.addresses[0]?.ip;
  });
}

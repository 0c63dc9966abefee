import { basename } from "node:path";
import { expect } from "chai";
import type { VipEntry } from "../../l4lb/api/vips.ts";
import { changeSettings, readStatus, type Status, waitForStatus } from "../hosts/agent.ts";
import { MAX_UPTIME_MS } from "../hosts/host.ts";
import type { SystemdHost } from "../hosts/systemd-host.ts";
import { EXTERNAL_RECORD } from "../hosts/systemd-lan.ts";
import { queryWorkloads } from "../support/conformance/servers.ts";
import { restAtFullLevel } from "../support/level.ts";
import { describePeer } from "../support/machine/needs.ts";
import { findCommand } from "../support/manual/manual.ts";
import { skipBecause } from "../support/needs-root.ts";
import {
  asOperator,
  EXEC_UNAVAILABLE,
  lendCgroups,
  NOMAD_UNAVAILABLE,
  queryNomad,
  SERVER_UNIT,
  startNomad,
  waitForClient,
} from "../support/nomad/cluster.ts";
import { followGuide, NOMAD_GUIDE } from "../support/nomad/guide.ts";
import {
  type Allocation,
  describeJob,
  type Job,
  shortenId,
  submitJob,
  waitForAllocations,
  waitForDeployment,
} from "../support/nomad/jobs.ts";
import type { RequestOptions, RequestReport } from "../support/nomad/requests.ts";
import { PROBE_MS, PROBE_SECONDS, REPLY_MS, retry } from "../support/wait.ts";
import { AGENT_UNIT, usePair } from "./cluster.ts";
import { uploadPrograms } from "./traffic.ts";

// Two Nomad clients that are set up from the text of the guide. The master also runs the Nomad server and the layer 7
// load balancer. The tests share the guide's job and policy.

const UPDATES = Number(process.env["NOMAD_UPDATES"] ?? 5);
const API = { ID: "api", Namespace: "shop" };
const COUNT = 2;
const PORT = 8080;
const VIP_NAME = "api.shop.l4lb.thisdcos.directory";
const TASK_NAME = "api.shop.containerip.dcos.thisdcos.directory";
const HOSTNAME = "api.example.com";
/** Shorter than Nomad's 10 seconds, to save time. */
const MIN_HEALTHY_NS = 3e9;

/** A system job that sleeps. Its `seconds` identify its process. The policy admits only the namespace `shop`. */
const WEB = { ID: "web", Namespace: "shop", driver: "docker", seconds: 1_000_001 } as const;
const STRANGER = { ID: "stranger", Namespace: "default", driver: "docker", seconds: 1_000_002 } as const;
/** Runs only on the worker, which alone has cgroup controllers. */
const REPORT = { ID: "report", Namespace: "shop", driver: "exec", seconds: 1_000_003 } as const;
type Client = typeof WEB | typeof STRANGER | typeof REPORT;

restAtFullLevel();

describePeer("Nomad", { programs: ["dpkg-deb", "debootstrap", "zstd"], unavailable: NOMAD_UNAVAILABLE }, function () {
  this.timeout(MAX_UPTIME_MS);
  const pair = usePair();
  let master: SystemdHost;
  let worker: SystemdHost;
  let job: Job;
  let release = 0;

  before("install Nomad and follow the guide", async () => {
    const { lan, deb } = pair();
    ({ master, worker } = pair());
    if (EXEC_UNAVAILABLE === undefined) await lendCgroups(lan, worker);
    await Promise.all(lan.hosts.map((host) => host.must(`dpkg --install ${deb}`)));
    await Promise.all(lan.hosts.map((host) => uploadPrograms(host, ["nomad/requests.ts"])));
    await startNomad(master, lan.hosts);
    await followGuide(master, worker);
    await changeSettings(master, { l7: "on" });
    await master.must(`systemctl restart ${AGENT_UNIT}`);
    for (const { ID, Namespace, driver, seconds } of [WEB, STRANGER, REPORT]) {
      const client = describeJob({ ID, Namespace }, driver, `exec sleep ${seconds}`);
      if (driver === "docker" || EXEC_UNAVAILABLE === undefined) await submitJob(master, { ...client, Type: "system" });
    }
    job = (await master.json<{ Job: Job }>(asOperator("nomad job run -output api.nomad.hcl"))).Job;
  });

  /** Returns a command prefix that enters a client's task. It needs neither Nomad nor dcos-net. */
  function enter({ seconds }: Client, namespaces: string): string {
    return `nsenter --target "$(pgrep --full --exact 'sleep ${seconds}')" ${namespaces}`;
  }

  /** Runs a BusyBox applet with the task's own resolv.conf. */
  function inTask(client: Client, applet: string): string {
    return `timeout ${PROBE_SECONDS} ${enter(client, "--net --mount --root")} /bin/busybox ${applet}`;
  }

  async function resolve(host: SystemdHost, client: Client, name: string): Promise<string[]> {
    const output = await host.must(inTask(client, `nslookup -type=a ${name}`));
    return [...output.matchAll(/^Name:.*\nAddress: (\S+)/gm)].map(([, address = ""]) => address);
  }

  async function readBackends(host: SystemdHost, name = VIP_NAME): Promise<string[]> {
    const vips = await host.json<VipEntry[]>("curl -fsS http://127.0.0.1:62080/v1/vips");
    const backends = vips.filter(({ vip }) => vip.startsWith(name)).flatMap(({ backend }) => backend);
    return backends.filter(({ weight }) => weight > 0).map(({ ip }) => ip);
  }

  async function readAddress({ ID }: Allocation): Promise<string> {
    type Detail = { NetworkStatus: { Address: string } };
    return (await queryNomad<Detail>(master, `/v1/allocation/${ID}?namespace=shop`)).NetworkStatus.Address;
  }

  /** The instances of the service according to Nomad. Each answers with its `id`. */
  async function listInstances(count = COUNT) {
    const allocations = await waitForAllocations(master, API, count);
    return Promise.all(
      allocations.map(async (each) => ({ ...each, id: shortenId(each), ip: await readAddress(each) })),
    );
  }
  type Instances = Awaited<ReturnType<typeof listInstances>>;

  async function expectAccess(host: SystemdHost, client: Client, instances: Instances): Promise<void> {
    const get = (target: string) => host.must(inTask(client, `wget -qO- http://${target}`));
    expect(await resolve(host, client, TASK_NAME)).to.have.members(instances.map(({ ip }) => ip));
    for (const { id, ip } of instances) expect(await get(`${ip}:${PORT}`)).to.equal(id);
    for (const target of [VIP_NAME, `api:${PORT}`])
      expect(await get(target), target).to.be.oneOf(instances.map(({ id }) => id));
  }

  /** Waits until the names, the virtual IP, the route and the policy apply to exactly these instances. */
  async function expectService(known?: Instances): Promise<void> {
    await retry(async () => {
      const instances = known ?? (await listInstances());
      for (const host of [master, worker]) {
        expect(await readBackends(host), host.name).to.have.members(instances.map(({ ip }) => ip));
        await expectAccess(host, WEB, instances);
        for (const target of [VIP_NAME, ...instances.map(({ ip }) => `${ip}:${PORT}`)]) {
          const { stdout, stderr } = await host.run(inTask(STRANGER, `wget -qO- http://${target}`));
          expect(stdout + stderr, `the stranger on ${host.name}, to ${target}`).to.include("Connection refused");
        }
      }
      if (EXEC_UNAVAILABLE === undefined) await expectAccess(worker, REPORT, instances);
      const route = `curl -fsS --max-time ${PROBE_SECONDS} --header 'Host: ${HOSTNAME}' http://${master.address}/`;
      const answers = await worker.must(`for _ in 1 2 3 4 5 6; do ${route}; done | sort --unique`);
      expect(answers.split("\n"), "the route's backends").to.have.members(instances.map(({ id }) => id));
    });
  }

  async function expectHealthy(): Promise<void> {
    for (const host of [master, worker])
      await waitForStatus(host, (status) => status.healthy && !hasNomadFinding(status));
  }

  /**
   * Runs `action` while both hosts send allowed and forbidden requests. Checks that every allowed request and no
   * forbidden one succeeded, and returns the IDs of the instances that answered.
   */
  async function withoutLoss(action: () => Promise<unknown>): Promise<string[]> {
    const [vip] = await resolve(master, WEB, VIP_NAME);
    const allowed: RequestOptions = { target: `${vip}:80`, hostname: HOSTNAME, timeoutMs: REPLY_MS };
    const leases = { directory: "/var/lib/cni/networks/dcos", port: PORT };
    const flows = [
      ...[master, worker].flatMap((host) => [
        { host, unit: "vip", client: WEB, options: allowed },
        { host, unit: "forbidden", client: STRANGER, options: { ...allowed, leases, timeoutMs: PROBE_MS } },
      ]),
      { host: worker, unit: "route", client: WEB, options: { ...allowed, target: `${master.address}:80` } },
    ];
    for (const { host, unit, client, options } of flows) {
      await host.must(`rm -f /run/${unit}.out
        systemd-run --collect --unit ${unit} --property StandardOutput=file:/run/${unit}.out \
          ${enter(client, "--net")} /root/${basename(process.execPath)} \
          /root/requests.js '${JSON.stringify(options)}'`);
    }
    try {
      for (const { host, unit } of flows) await host.retry(`grep started /run/${unit}.out`);
      await action();
    } finally {
      await Promise.all(flows.map(({ host, unit }) => host.must(`systemctl stop ${unit}`)));
    }
    const ids = new Set<string>();
    const totals = { answered: 0, refused: 0 };
    const problems: string[] = [];
    for (const { host, unit } of flows) {
      const report = await host.json<RequestReport>(`tail --lines=1 /run/${unit}.out`);
      const answered = Object.values(report.answers).reduce((sum, count) => sum + count, 0);
      const [expected, unexpected] =
        unit === "forbidden" ? [report.failureCount, answered] : [answered, report.failureCount];
      if (expected === 0 || unexpected > 0) problems.push(`${unit} on ${host.name}: ${JSON.stringify(report)}`);
      totals[unit === "forbidden" ? "refused" : "answered"] += expected;
      for (const id of Object.keys(report.answers)) ids.add(id);
    }
    console.log(`      ${totals.answered} allowed requests succeeded, and ${totals.refused} forbidden ones failed`);
    expect(problems, problems.join("\n")).to.be.empty;
    return [...ids];
  }

  /** Submits a version of the job that replaces all allocations. */
  function submitRelease(canaries = 0): Promise<number> {
    const [group] = job.TaskGroups;
    group.Tasks[0].Env = { RELEASE: String(++release) };
    group.Update = { MaxParallel: 1, Canary: canaries, MinHealthyTime: MIN_HEALTHY_NS };
    group.Migrate = { MinHealthyTime: MIN_HEALTHY_NS };
    group.Services[0].CanaryTags = ["VIP_0=/next:80"];
    return submitJob(master, job);
  }

  it("connects the guide's job across hosts by name, virtual IP and route, and enforces its policy", async () => {
    const instances = await listInstances();
    await expectService(instances);
    expect(await resolve(worker, WEB, EXTERNAL_RECORD.name)).to.deep.equal([EXTERNAL_RECORD.address]);
    await expectHealthy();
  });

  it("lists each allocation as one workload", async () => {
    const instances = await listInstances();
    for (const host of [master, worker]) {
      await retry(async () => {
        const workloads = await queryWorkloads(host, "ps");
        const others = workloads.filter(({ runtime }) => runtime !== "nomad" && runtime !== "balancer");
        expect(others, JSON.stringify(others)).to.be.empty;
        const found = workloads.filter(({ group, service }) => group === "shop" && service === "api");
        expect(found.map((each) => [each.instance, each.nodeName, each.addresses[0]?.address])).to.have.deep.members(
          instances.map(({ id, NodeName, ip }) => [id, NodeName, ip]),
        );
      });
    }
  });

  it("names a task of the exec driver", async function () {
    if (EXEC_UNAVAILABLE !== undefined) skipBecause(this, EXEC_UNAVAILABLE);
    const [allocation] = await waitForAllocations(master, REPORT, 1);
    const address = await readAddress(allocation as Allocation);
    const name = "report.shop.containerip.dcos.thisdcos.directory";
    await retry(async () => expect(await resolve(master, WEB, name)).to.deep.equal([address]));
  });

  it(`loses no request and admits no forbidden client in ${UPDATES} rolling updates`, async () => {
    const ids: string[] = [];
    const answered = await withoutLoss(async () => {
      for (let update = 0; update < UPDATES; update++) {
        await waitForDeployment(master, API, await submitRelease());
        ids.push(...(await waitForAllocations(master, API, COUNT)).map(shortenId));
      }
      await expectService();
    });
    expect(new Set(ids).size).to.equal(UPDATES * COUNT);
    expect(answered).to.include.members(ids);
  });

  it("gives a canary only its canary tags, and loses no request in its promotion", async () => {
    const stable = await listInstances();
    let version = 0;
    let canaryId = "";
    const answered = await withoutLoss(async () => {
      version = await submitRelease(1);
      const canary = (await listInstances(COUNT + 1)).find(({ JobVersion }) => JobVersion === version);
      canaryId = canary?.id ?? "";
      const get = inTask(WEB, "wget -qO- http://next.shop.l4lb.thisdcos.directory");
      for (const host of [master, worker]) expect(await host.retry(get)).to.equal(canaryId);
    });
    expect(answered).to.have.members(stable.map(({ id }) => id));

    const promoted = await withoutLoss(async () => {
      await master.retry(asOperator("nomad job promote -detach -namespace shop api"));
      await waitForDeployment(master, API, version);
      await expectService();
    });
    expect(promoted).to.include(canaryId);
    for (const host of [master, worker]) expect(await readBackends(host, "next.shop")).to.be.empty;
  });

  it("removes a backend while its check fails", async () => {
    const [failing, passing] = (await listInstances()) as [Instances[0], Instances[0]];
    const [own, other] = failing.NodeName === master.name ? [master, worker] : [worker, master];
    const move = (from: string, to: string) => own.must(`docker exec server-${failing.ID} busybox mv ${from} ${to}`);
    await move("/tmp/index.html", "/tmp/hidden");
    try {
      await retry(async () => expect(await readBackends(other)).to.deep.equal([passing.ip]));
      await retry(async () => expect(await withoutLoss(() => Bun.sleep(PROBE_MS))).to.deep.equal([passing.id]));
    } finally {
      await move("/tmp/hidden", "/tmp/index.html");
    }
    await expectService();
  });

  describe("keeps names, routes and policy through", () => {
    beforeEach("wait for the service", () => expectService());

    it("a restart of each Nomad client", async () => {
      const instances = await listInstances();
      await withoutLoss(async () => {
        for (const host of [master, worker]) {
          // A port that differs from the configuration must not fail the restarted client's CHECK.
          await host.must(
            "ls /sys/class/net/m-dcos/brif | grep veth | xargs -I PORT bridge link set dev PORT hairpin off",
          );
          await host.must("systemctl restart nomad");
          await waitForClient(host);
        }
        await expectHealthy();
        await expectService(instances);
      });
    });

    it("a server outage, which status reports", async () => {
      const instances = await listInstances();
      await withoutLoss(async () => {
        await master.must(`systemctl stop ${SERVER_UNIT}`);
        try {
          for (const host of [master, worker]) await waitForStatus(host, hasNomadFinding);
          await expectService(instances);
          // A new agent cannot read the services from Nomad.
          await worker.must(`systemctl restart ${AGENT_UNIT}`);
          await waitForStatus(worker, hasNomadFinding);
          await expectService(instances);
        } finally {
          await master.must(`systemctl start ${SERVER_UNIT}`);
        }
        await expectHealthy();
        await expectService(instances);
      });
    });

    it("a revoked token, which status reports until the file has a new one", async () => {
      const instances = await listInstances();
      await withoutLoss(async () => {
        await worker.must(
          asOperator(`accessor=$(NOMAD_TOKEN=$(cat /etc/dcos-net/nomad-token) nomad acl token self |
            sed -n 's/^Accessor ID *= //p')
          nomad acl token delete $accessor`),
        );
        try {
          await waitForStatus(worker, hasNomadFinding);
          expect(hasNomadFinding(await readStatus(master))).to.equal(false);
          await expectService(instances);
        } finally {
          await worker.must(asOperator(findCommand(NOMAD_GUIDE, "umask")));
        }
        await expectHealthy();
        await expectService(instances);
      });
    });

    it("a reboot of each host", async () => {
      for (const host of [worker, master]) {
        // Nomad's unit leaves the tasks and their helper processes running, and the shutdown would wait 90 seconds.
        await host.write("/etc/systemd/system.conf.d/stop.conf", "[Manager]\nDefaultTimeoutStopSec=10s\n");
        await host.must("systemctl daemon-reload");
        await host.reboot();
        await waitForClient(host);
        await expectService();
        await expectHealthy();
      }
    });

    it("a drain", async () => {
      const drained = (await listInstances()).some(({ NodeName }) => NodeName === worker.name) ? worker : master;
      await withoutLoss(async () => {
        await drained.must(asOperator("nomad node drain -self -enable -ignore-system -yes"));
        await expectService();
      });
      expect((await listInstances()).map(({ NodeName }) => NodeName)).not.to.include(drained.name);
      await expectHealthy();
    });
  });
});

function hasNomadFinding({ findings }: Status): boolean {
  return findings.some((finding) => /nomad/i.test(`${finding.kind} ${finding.object}`));
}

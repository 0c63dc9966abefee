import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import type { CheckResult } from "../../agent/cli/preflight-check.ts";
import type { MigrationPlan } from "../../dcos/migrate/plan.ts";
import { MASTER_FILES, withDaemonKeys } from "../support/dcos/dcos-files.ts";
import { buildOldLinuxExecutable, HAS_OLD_GLIBC, OLD_LINUX_NEEDS, OLD_RELEASE } from "../support/kernel/old-linux.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { eventually, type Finished } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { Machine } from "../support/machine/machine.ts";
import { describePeer, PLUGINS } from "../support/machine/needs.ts";
import { skipBecause } from "../support/needs-root.ts";
import { HANG_MS, PROBE_SECONDS, TEST_LIMIT_MS } from "../support/wait.ts";

const HOSTS = [1, 2] as const;
const SPARTAN = "198.51.100.1";
const TASK_NAME = "web.lab.containerip.dcos.thisdcos.directory";
const STATE = {
  network: {
    overlays: [{ enabled: true, name: "dcos", prefix: 24, subnet: "9.0.0.0/8" }],
    vtep_mac_oui: "70:B3:D5:00:00:00",
    vtep_subnet: "44.128.0.0/20",
  },
  agents: [],
};

restAtFullLevel();

// Runs two agents as on CentOS 7. An ordinary lab first creates the bridges and containers, which Mesos creates on a
// real host. test/ipvs/old-host.test.ts covers virtual IPs, because this kernel may lack IPVS.
describePeer("the DC/OS mode with the system calls of Linux 3.10", OLD_LINUX_NEEDS, function () {
  this.timeout(TEST_LIMIT_MS);
  let directory: string;
  let executable: string;
  const lab = useClusterLab();
  let server: string;

  const searchPath = () => `PATH=${directory}:${process.env["PATH"]}`;
  const onHost = (number: number, ...command: string[]): Promise<Finished> =>
    lab.labs.exec({ node: String(number) }, "env", searchPath(), ...command);
  const run = (number: number, ...args: string[]) =>
    onHost(number, executable, "--config", lab.path(number, "config.json"), ...args);
  const awaitOutput = (request: () => Promise<Finished>, text: string) =>
    eventually(HANG_MS, request, ({ status, stdout }) => status === 0 && stdout.includes(text));
  const dig = (number: number, name: string, ...options: string[]) =>
    onHost(number, "dig", "+short", "+tries=1", `+time=${PROBE_SECONDS}`, ...options, `@${SPARTAN}`, name);
  const fetchFromClient = (host: string) =>
    lab.labs.exec({ name: "client" }, "curl", "-sSm", `${PROBE_SECONDS}`, `http://${host}/`);
  const expectHealthy = () => Promise.all(HOSTS.map((number) => awaitOutput(() => run(number, "status"), "healthy")));
  const readProcessFile = async (name: string) =>
    readFileSync(`/proc/${(await lab.node(1)).agent.pid}/${name}`, "utf8");

  /** Leaves a host without a tunnel and without nftables rules, and starts the restricted agent. */
  async function switchToOldAgent(number: number): Promise<void> {
    const script = `nft flush ruleset; ip link delete vtep1024; ip link delete minuteman; ip rule flush table 42`;
    await lab.onHost(number, "sh", "-c", script);
    rmSync(lab.path(number, "state/l4lb-dataplanes"), { force: true, recursive: true });
    lab.configure(number, { ...lab.config(number), migration_mode: "dcos", dcos_publisher: "off", l4lb: "off" });
    await lab.start(number, searchPath());
  }

  before(async () => {
    directory = mkdtempSync(join(tmpdir(), "dcos-net-old-host-"));
    executable = buildOldLinuxExecutable(directory);
    await lab.up("--nodes", "2");
    const serve = ["dcos-net", "lab", "serve", "--port", "80", "--text", "served"];
    await lab.labs.ok("lab", "run", "--node", "2", "--name", "web", "--", ...serve);
    await lab.labs.ok("lab", "run", "--node", "1", "--name", "client", "--", "sleep", "1h");
    server = await lab.addressOf("web");
    await Promise.all(HOSTS.map((number) => lab.signal(number, "SIGKILL")));
    await Promise.all(HOSTS.map(switchToOldAgent));
  });
  after(() => rmSync(directory, { recursive: true }));

  it("runs under the filter and without libnftables", async () => {
    await expectHealthy();
    expect(await readProcessFile("status")).to.match(/^Seccomp:\s+2$/m);
    expect(await readProcessFile("mountinfo")).to.include(" /proc/thread-self ");
    expect(await readProcessFile("maps"))
      .to.include("libold-linux.so")
      .and.not.include("libnftables");
  });

  it("runs with glibc 2.17", async function () {
    if (!HAS_OLD_GLIBC) skipBecause(this, "scripts/install-conda could not install glibc 2.17");
    expect(await readProcessFile("maps"))
      .to.include("/libc-2.17.so")
      .and.not.include("x86_64-linux-gnu");
  });

  it("passes the preflight checks of the DC/OS mode only", async () => {
    const listMissing = async (...options: string[]) =>
      (JSON.parse((await run(1, "preflight", "--json", ...options)).stdout) as CheckResult[])
        .filter(({ required, works }) => required && !works)
        .map(({ problem }) => problem);
    expect(await listMissing()).to.deep.equal([]);
    expect(await listMissing("--mode", "full")).to.deep.equal([`this host runs Linux ${OLD_RELEASE}`]);
  });

  it("builds the tunnel, and keeps DC/OS's rules by running iptables", async () => {
    await awaitOutput(() => fetchFromClient(server), "served");
    // The agent removes the objects of the full mode only after its initial sync.
    await awaitOutput(() => run(1, "overlay", "show"), "vtep1024");
    await awaitOutput(() => onHost(1, "iptables", "-S", "FORWARD"), "-j ACCEPT");
    expect(await lab.onHost(1, "nft", "list", "ruleset")).to.equal("");
  });

  it("gossips new tasks, and resolves them by UDP and TCP", async () => {
    await awaitOutput(() => dig(1, TASK_NAME), server);
    lab.setTask(2, "late", { addresses: ["9.0.200.7"] });
    for (const transport of ["+notcp", "+tcp"])
      await awaitOutput(() => dig(1, TASK_NAME.replace("web", "late"), transport), "9.0.200.7");
  });

  it("serves the API and the commands that inspect a host", async () => {
    const nodes = await lab.onHost(1, "curl", "-sSf", "http://127.0.0.1:62080/v1/nodes");
    expect(JSON.parse(nodes)).to.have.length(2);
    expect(await lab.onHost(1, "curl", "-sSf", "http://127.0.0.1:62080/metrics")).to.include("dcos_net_");
    for (const command of [
      ["node", "ls"],
      ["overlay", "show"],
      ["dns", "query", TASK_NAME],
      ["trace", `${server}:80`],
    ]) {
      const { status, stdout, stderr } = await run(1, ...command);
      expect(status, `${command.join(" ")}: ${stdout}${stderr}`).to.equal(0);
    }
  });

  // This precedes the restarts, because a pass that also applies a new leader's view does not count as a repair.
  it("repairs the tunnel", async () => {
    const repairs = async () => (await lab.node(1)).repairs;
    const before = await repairs();
    await lab.onHost(1, "ip", "link", "delete", "vtep1024");
    await awaitOutput(() => fetchFromClient(server), "served");
    await eventually(HANG_MS, repairs, (count) => count > before);
    await expectHealthy();
  });

  it("answers names during a restart", async () => {
    await lab.signal(1, "SIGTERM");
    await awaitOutput(() => dig(1, TASK_NAME), server);
    await lab.start(1, searchPath());
    await expectHealthy();
    await awaitOutput(() => dig(1, TASK_NAME, "+tcp"), server);
    await awaitOutput(() => fetchFromClient(server), "served");
  });

  it("recovers from SIGKILL", async () => {
    await lab.signal(2, "SIGKILL");
    await lab.start(2, searchPath());
    await expectHealthy();
    await lab.agree(HOSTS, 2);
  });

  it("has logged no missing kernel interface", () => {
    for (const number of HOSTS) expect(lab.log(number)).to.not.match(/ENOSYS|ENOTTY|ENOPROTOOPT|libnftables/);
  });

  it("is the mode that `migrate plan` chooses, because the kernel is too old for the full mode", async () => {
    const machine = await Machine.start(PLUGINS);
    try {
      const files = withDaemonKeys(MASTER_FILES, "dcos_l4lb", "{enable_lb, false}");
      for (const [path, content] of Object.entries(files)) await machine.write(path, content);
      await machine.write("/run/state.json", JSON.stringify(STATE));
      const plan = async (...options: string[]) => {
        const command = [executable, "migrate", "plan", "--json", "--state", "/run/state.json", ...options];
        const { stdout, stderr } = await machine.run(command);
        expect(stdout, stderr).to.not.equal("");
        const { mode, obstacles }: MigrationPlan = JSON.parse(stdout);
        return { mode, lacking: obstacles.map(({ what }) => what).filter((what) => what.includes("lacks a feature")) };
      };
      expect(await plan()).to.deep.equal({ mode: "dcos", lacking: [] });
      expect((await plan("--mode", "full")).lacking.join()).to.include(`this host runs Linux ${OLD_RELEASE}`);
    } finally {
      await machine.stop();
    }
  });
});

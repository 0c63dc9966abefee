import { existsSync, rmSync } from "node:fs";
import { expect } from "chai";
import { isAlive, readProcessState } from "../../agent/host/process.ts";
import { findDnsProcess, type Registration } from "../../dns/agent/process/registration.ts";
import { linuxFiles } from "../../kernel/system/file.ts";
import { expectUnprivileged, waitForDnsProcess, waitForSavedName } from "../support/dns/lab-dns-process.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab, eventuallyEquals } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { HANG_MS, PROBE_SECONDS, retry, TEST_LIMIT_MS, until } from "../support/wait.ts";

describeLab("the DNS process", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();
  before(async () => {
    await lab.upAndAgree(1);
    await publish("first", "9.0.77.1");
  });

  const dig = (name: string) =>
    lab
      .onHost(
        1,
        "dig",
        "+short",
        "+tries=1",
        `+timeout=${PROBE_SECONDS}`,
        "@198.51.100.1",
        `${name}.lab.containerip.dcos.thisdcos.directory`,
      )
      .catch(String);
  const expectName = (name: string, address: string) =>
    eventuallyEquals(HANG_MS, () => dig(name), address && `${address}\n`);
  const status = async () => JSON.parse((await lab.tryRun(1, "status --json")).stdout);
  const supervisorOf = ({ supervised }: Registration) => supervised?.supervisor ?? expect.fail("no supervisor");
  const brokerOf = ({ broker }: Registration) => broker ?? expect.fail("no broker");
  const expectEnded = (dns: Registration) =>
    until(
      () => ![dns, brokerOf(dns), supervisorOf(dns)].some(isAlive),
      "the DNS process, its broker and its supervisor have ended",
    );

  async function publish(name: string, address: string): Promise<void> {
    lab.setTasks(1, "lab", [{ name, mode: "container", addresses: [address] }]);
    await expectName(name, address);
  }

  async function signal(dns: Registration, name: NodeJS.Signals): Promise<void> {
    process.kill(dns.pid, name);
    await until(() => readProcessState(dns) === (name === "SIGSTOP" ? "T" : undefined), `the effect of ${name}`);
  }

  it("has no privileges, and shares its sockets only with its broker", async () => {
    const dns = await waitForDnsProcess(lab, 1);
    expectUnprivileged(dns.pid);
    const sockets = await lab.onHost(1, "ss", "-Hlntup", "sport = :53");
    expect([...new Set(sockets.match(/"[^"]+",pid=\d+/g))]).to.have.members(
      [dns, brokerOf(dns)].map(({ pid }) => `"dcos-net",pid=${pid}`),
    );
  });

  it("serves its last records without the agent, even after its own crash, and shows their age", async () => {
    const dns = await waitForDnsProcess(lab, 1);
    expect((await status()).dns).to.deep.equal({ pid: dns.pid, recordsAgeSeconds: 0 });
    await lab.signal(1, "SIGKILL");
    const { staleSince } = await waitForDnsProcess(lab, 1, false);
    expect(await dig("first")).to.equal("9.0.77.1\n");
    await waitForSavedName(lab.path(1, "run"), "first");
    await signal(dns, "SIGKILL");
    expect((await waitForDnsProcess(lab, 1, false)).staleSince).to.equal(staleSince);
    expect(await dig("first")).to.equal("9.0.77.1\n");
    expect((await lab.tryRun(1, "status --verbose")).stdout).to.match(
      /^DNS +process \d+, records last updated .* ago$/m,
    );
  });

  it("drops the records that ended meanwhile once an agent has loaded its own", async () => {
    lab.setTasks(1, "lab", [{ name: "second", mode: "container", addresses: ["9.0.77.2"] }]);
    await lab.start(1);
    await expectName("second", "9.0.77.2");
    await expectName("first", "");
    await until(() => lab.log(1).includes("the DNS process failed and was restarted"), "the delayed log entry");
  });

  restAtFullLevel();

  it("reports the age of its records while the agent is frozen", async () => {
    const agent = lab.agentStatus(1).process.pid;
    process.kill(agent, "SIGSTOP");
    try {
      await waitForDnsProcess(lab, 1, false);
      expect((await status()).dns.recordsAgeSeconds).to.be.at.least(4);
      expect(await dig("second")).to.equal("9.0.77.2\n");
    } finally {
      process.kill(agent, "SIGCONT");
    }
    await waitForDnsProcess(lab, 1);
  });

  it("keeps its broker, and so its sockets and redirects, after SIGTERM", async () => {
    const dns = await waitForDnsProcess(lab, 1);
    await signal(dns, "SIGTERM");
    await publish("terminated", "9.0.77.7");
    expect(brokerOf(await waitForDnsProcess(lab, 1))).to.deep.equal(brokerOf(dns));
  });

  it("is restarted by its supervisor, without an orderly stop, after SIGTERM to the broker", async () => {
    const dns = await waitForDnsProcess(lab, 1);
    await signal(brokerOf(dns), "SIGTERM");
    await until(() => !isAlive(dns), "the process has ended");
    await publish("restarted", "9.0.77.8");
    expect((await waitForDnsProcess(lab, 1)).supervised).to.deep.equal(dns.supervised);
  });

  for (const name of ["SIGKILL", "SIGTERM", "SIGSTOP"] as const) {
    it(`returns and receives updates after ${name}`, async () => {
      const dns = await waitForDnsProcess(lab, 1);
      await signal(dns, name);
      await until(() => !isAlive(dns), "the process has ended");
      await publish(name.toLowerCase(), "9.0.77.3");
      await retry(async () => expect((await status()).findings).to.deep.equal([]));
    });
  }

  it("answers while its broker is frozen, and is then replaced", async () => {
    const dns = await waitForDnsProcess(lab, 1);
    await signal(brokerOf(dns), "SIGSTOP");
    expect(await dig("sigstop")).to.equal("9.0.77.3\n");
    await expectEnded(dns);
    await publish("thawed", "9.0.77.6");
  });

  it("is replaced if its supervisor is killed", async () => {
    const dns = await waitForDnsProcess(lab, 1);
    process.kill(supervisorOf(dns).pid, "SIGKILL");
    await expectEnded(dns);
    await publish("supervised", "9.0.77.4");
  });

  it("is reported while it cannot start, and starts once it can", async () => {
    const [dns, directory] = [await waitForDnsProcess(lab, 1), lab.path(1, "run/dns")];
    await lab.signal(1, "SIGTERM");
    await signal(dns, "SIGTERM");
    rmSync(directory, { recursive: true });
    linuxFiles.write(directory, "");
    await lab.start(1);
    await retry(async () => expect(lab.findings(1).map(({ kind }) => kind)).to.include("dns-process"));
    expect((await lab.tryRun(1, "status")).status).to.equal(1);
    rmSync(directory);
    await publish("recovered", "9.0.77.5");
  });

  it("keeps the node from being healthy until it answers", async () => {
    const dns = await waitForDnsProcess(lab, 1);
    await lab.signal(1, "SIGTERM");
    await signal(dns, "SIGTERM");
    await expectEnded(dns);
    rmSync(lab.path(1, "run/status.json"));
    const slot = linuxFiles.lock(lab.path(1, "run/dns/a.lock"), HANG_MS);
    try {
      await lab.start(1);
      const listCauses = () => lab.findings(1).map(({ cause }) => cause);
      await until(() => existsSync(lab.path(1, "run/status.json")), "the new agent's status");
      await until(() => !listCauses().join().includes("discovering"), "the node has settled");
      expect(listCauses().join()).to.include("DNS process");
    } finally {
      slot.release();
    }
    await retry(async () => expect((await lab.tryRun(1, "status")).status).to.equal(0));
    expect(await dig("unknown")).to.equal("");
  });

  it("ends when DNS is disabled", async () => {
    const dns = await waitForDnsProcess(lab, 1);
    await lab.restart(1, { dns: "off" });
    await expectEnded(dns);
    await until(() => !existsSync(lab.path(1, "run/dns")), "the files are removed");
    await lab.restart(1, { dns: "on" });
    await expectName("recovered", "9.0.77.5");
  });

  it("ends with a cleanup, which leaves none of its files", async () => {
    const dns = await waitForDnsProcess(lab, 1);
    await lab.signal(1, "SIGKILL");
    expect(await lab.run(1, "dns remove")).to.include(`removed: DNS process ${dns.pid}\n`);
    expect([isAlive(dns), isAlive(supervisorOf(dns))]).to.deep.equal([false, false]);
    expect(linuxFiles.list(lab.path(1, "run")).filter((name) => name.startsWith("dns"))).to.deep.equal([]);
    expect((await lab.tryRun(1, "status --verbose")).stdout).to.include("containers cannot resolve names");
  });

  it("ends if its run directory is deleted while no agent runs", async () => {
    await lab.start(1);
    const dns = await waitForDnsProcess(lab, 1);
    await lab.signal(1, "SIGTERM");
    await waitForSavedName(lab.path(1, "run"), "recovered");
    rmSync(lab.path(1, "run"), { recursive: true });
    await expectEnded(dns);
    expect(findDnsProcess(linuxFiles, lab.path(1, "run"))).to.equal(undefined);
  });
});

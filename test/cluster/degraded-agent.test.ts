import { readFileSync, rmSync, symlinkSync } from "node:fs";
import { expect } from "chai";
import type { ControllerList } from "../../agent/debug/controllers.ts";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { expectProblems, SmallDisk } from "../support/lab/small-disk.ts";
import { restAtFullLevel } from "../support/level.ts";
import { isProcessAlive } from "../support/machine/process-state.ts";
import { retry, TEST_LIMIT_MS, until } from "../support/wait.ts";

const FAULTY_AGENT = new URL("../support/agent/faulty-agent.ts", import.meta.url).pathname;

describeLab("a degraded agent", function () {
  this.timeout(TEST_LIMIT_MS);
  this.bail(true);
  const lab = useClusterLab();
  let runDisk: SmallDisk;

  before(() => lab.up("--nodes", "1"));

  /** Starts the agent without waiting for its status file. */
  const launch = (output: string, program = "dcos-net") =>
    lab.shell(
      1,
      `setsid -f sh -c '${program} --config ${lab.path(1, "config.json")} agent 2>&1 ${output}' </dev/null >/dev/null 2>&1`,
    );
  const servesNewTask = async (name: string): Promise<void> => {
    lab.setTask(1, name, { addresses: ["10.9.9.9"] });
    await retry(() => lab.run(1, `dns query ${name}.lab.containerip.dcos.thisdcos.directory`));
  };
  const readReportedStatus = async (): Promise<string | undefined> => {
    const archive = lab.path(1, "report.tar.gz");
    await lab.run(1, `report ${archive}`);
    const files = await new Bun.Archive(readFileSync(archive)).files();
    rmSync(archive);
    return files.get("dcos-net-report/status.txt")?.text();
  };

  it("still gets a report if its status cannot be read", async () => {
    await lab.signal(1, "SIGTERM");
    const path = lab.path(1, "run/status.json");
    rmSync(path, { force: true });
    symlinkSync(path, path);
    expect(await readReportedStatus()).to.match(/^\(unavailable: .*status\.json/);
    rmSync(path);
    await lab.start(1);
  });

  it("starts on a read-only state disk, reports it once, refuses changes and recovers", async () => {
    await lab.signal(1, "SIGTERM");
    const disk = await SmallDisk.mount(lab, lab.path(1, "state"));
    await disk.break("read-only");
    await lab.start(1);
    await servesNewTask("first");
    const [finding] = await expectProblems(lab, 1, "disk");
    expect(finding?.remedy).to.include(`mount -o remount,rw ${disk.path}`);
    expect(await lab.refused(1, "config set log_level debug")).to.include("the file system is read-only");
    const findSnapshotWriter = async () => {
      const { controllers } = JSON.parse(await lab.run(1, "debug controllers --json")) as ControllerList;
      return controllers.find(({ feature, name }) => feature === "cluster" && name === "snapshot");
    };
    await retry(async () => expect((await findSnapshotWriter())?.lastError?.message).to.include("read-only"));
    expect(await lab.run(1, "debug controllers")).to.match(/^overlay +overlay +[1-9]\d* +\d+ +\d+ s ago.* ms /m);
    await disk.repair("read-only");
    await retry(async () => expect(await findSnapshotWriter()).to.include({ failuresInARow: 0 }));
    expect(await lab.run(1, "config set log_level debug")).to.include("from info to debug");
  });

  it("continues after errors that no code handles, and reports them", async () => {
    await lab.signal(1, "SIGTERM");
    await launch(`>>${lab.path(1, "agent.log")}`, `${process.execPath} ${FAULTY_AGENT}`);
    await until(() => isProcessAlive(lab.agentStatus(1).process.pid), "the agent's status");
    process.kill(lab.agentStatus(1).process.pid, "SIGUSR2");
    await retry(() =>
      expect(
        lab
          .findings(1)
          .map(({ cause }) => cause)
          .join(),
      ).to.include("4 unexpected errors"),
    );
    await servesNewTask("survivor");
    expect(lab.log(1)).to.match(/"unexpected error".*faulty-agent\.ts/);
  });

  restAtFullLevel();

  it("ends the report of unexpected errors with the suggested fix", async () => {
    const remedies = Remedies.inLab(lab, 1);
    await remedies.follow("internal-error", /and then restart the agent/, async () => {
      const command = await remedies.command("internal-error", "dcos-net report");
      await lab.shell(1, `cd ${lab.path(1, ".")}; ${command}`);
      await lab.restart(1);
    });
    await expectProblems(lab, 1);
  });

  it("starts with a full run directory, and is not reported as stopped", async () => {
    // This signal also ends the DNS process, whose socket cannot be copied.
    await lab.signal(1, "SIGUSR1");
    runDisk = await SmallDisk.mount(lab, lab.path(1, "run"));
    await runDisk.break("full");
    await launch(`>>${lab.path(1, "agent.log")}`);
    await servesNewTask("second");
    await expectProblems(lab, 1, "disk");
    expect(await readReportedStatus())
      .to.match(/^NOT HEALTHY: containers may fail to start on this node/)
      .and.not.match(/! agent:/);
    await runDisk.repair("full");
    await expectProblems(lab, 1);
    const readPid = () => Number(readFileSync(lab.path(1, "run/agent.pid"), "utf8"));
    await retry(() => expect(readPid()).to.equal(lab.agentStatus(1).process.pid));
  });

  it("reports a stop and a restart correctly while the run directory is full", async () => {
    const readStatus = async () => (await lab.tryRun(1, "status --verbose")).stdout;
    await retry(async () => expect(await readStatus()).to.include("records are current"));
    await retry(() => expect(readFileSync(lab.path(1, "run/tables.json"), "utf8")).to.include("dcos_tunnel"));
    // The removal of the PID file would free a block.
    rmSync(lab.path(1, "run/agent.pid"));
    await runDisk.break("full");
    await lab.signal(1, "SIGTERM");
    await retry(async () =>
      expect(await readStatus())
        .to.include("the overlay keeps its last configuration")
        .and.include("records last updated"),
    );
    await launch(`>>${lab.path(1, "agent.log")}`);
    await servesNewTask("third");
    await retry(async () => expect(await readStatus()).to.include("records are current"));
    const { stdout } = await lab.labs.run("lab", "status");
    expect(stdout).to.include("is full").and.not.include("has exited");
    await runDisk.repair("full");
    await expectProblems(lab, 1);
  });

  it("applies a new network to the kernel while the CNI directory is full, and writes its file later", async () => {
    await lab.signal(1, "SIGTERM");
    const disk = await SmallDisk.mount(lab, lab.path(1, "cni"));
    await disk.break("full");
    await lab.start(1);
    await retry(() => lab.run(1, "network create red --subnet 10.64.0.0/16"));
    await lab.onHost(1, "ip", "link", "show", "m-red");
    const [finding] = await expectProblems(lab, 1, "unfinished");
    expect(finding?.cause).to.match(/^cannot update the CNI configuration: .*the disk is full/);
    await disk.repair("full");
    await expectProblems(lab, 1);
    await lab.labs.ok("lab", "run", "--node", "1", "--name", "user", "--overlay", "red", "--", "sleep", "1h");
  });

  for (const [destination, output] of [
    ["full", ">/dev/full"],
    ["a closed pipe", "| true"],
  ] as const) {
    it(`keeps running if its log is ${destination}`, async () => {
      await lab.signal(1, "SIGTERM");
      await launch(output);
      await until(() => isProcessAlive(lab.agentStatus(1).process.pid), "the agent's status");
      await servesNewTask(destination.replaceAll(" ", "-"));
      await expectProblems(lab, 1);
    });
  }
});

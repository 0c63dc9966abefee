import { readFileSync } from "node:fs";
import { expect } from "chai";
import type { NodeChange } from "../../cli/settings/change.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { TEST_LIMIT_MS } from "../support/wait.ts";

restAtFullLevel();

describeLab("config set for the settings of a node", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();
  before(() => lab.upAndAgree(2));

  const change = async (line: string): Promise<NodeChange> => JSON.parse(await lab.run(2, `config ${line} --json`));
  const readPid = (): number => lab.agentStatus(2).process.pid;
  const readRunning = () => lab.agentStatus(2).settings?.values ?? {};
  const readFile = (): string => readFileSync(lab.path(2, "config.json"), "utf8");

  it("reloads the agent for a live setting, and changes only this node with --local", async () => {
    const pid = readPid();
    expect((await change("set log_level=debug api_users=root --local")).appliedBy).to.equal("reload");
    expect([readPid(), readRunning().log_level?.value]).to.deep.equal([pid, "debug"]);
    expect(lab.agentStatus(1).settings?.values.log_level).to.equal(undefined);
    expect(await change("set log_level debug --local")).to.include({ appliedBy: "nothing", isFileChanged: false });
  });

  it("restarts the agent with its environment, and loses neither of two concurrent changes", async () => {
    const pid = readPid();
    const results = await Promise.all([change("set dns_workers 2"), change("set l7_timeout_ms 20000")]);
    expect(results.map(({ appliedBy }) => appliedBy)).to.deep.equal(["restart", "restart"]);
    expect(readPid()).to.not.equal(pid);
    const { dns_workers, l7_timeout_ms, cni_log_file } = readRunning();
    expect([dns_workers?.value, l7_timeout_ms?.value]).to.deep.equal([2, 20_000]);
    expect(cni_log_file?.origin).to.equal("DCOS_NET_CNI_LOG_FILE");
  });

  it("refuses an overridden, a hazardous and an unusable value without touching the agent", async () => {
    const before = [readPid(), readFile()];
    expect(await lab.refused(2, "config set cni_log_file /run/x")).to.include("DCOS_NET_CNI_LOG_FILE overrides");
    expect(await lab.refused(2, "config set cluster_identity other")).to.include("--force");
    expect(await lab.refused(2, "config set advertise_address 192.0.2.99")).to.include("nothing was changed");
    expect([readPid(), readFile()]).to.deep.equal(before);
  });

  it("undoes a change after which a service fails", async () => {
    const before = readFile();
    const error = await lab.refused(2, "config set l7 on l7_haproxy /missing/haproxy");
    expect(error).to.include("cannot start /missing/haproxy").and.include("the change was undone");
    expect([readFile(), readRunning().l7]).to.deep.equal([before, undefined]);
  });

  it("undoes a change that is interrupted", async () => {
    const before = readFile();
    const script = `dcos-net config set l7 on l7_haproxy /missing/haproxy 2>&1 &
      until grep -q /missing/haproxy "$1"; do kill -0 $! || exit; sleep 0.05; done
      kill -TERM $!; ! wait $!`;
    const output = await lab.onHost(2, "bash", "-c", script, "bash", lab.path(2, "config.json"));
    expect(output).to.include("interrupted").and.include("the change was undone");
    expect([readFile(), readRunning().l7]).to.deep.equal([before, undefined]);
    expect((await change("unset dns_workers")).appliedBy).to.equal("restart");
  });

  it("leaves the agent alone while another setting is invalid, and applies the repair", async () => {
    const pid = readPid();
    lab.configure(2, { ...lab.config(2), dns_wrokers: "1" });
    await lab.refused(2, "config set l7_timeout_ms 25000");
    expect([readPid(), lab.config(2)["l7_timeout_ms"]]).to.deep.equal([pid, 25_000]);
    await change("unset dns_wrokers");
    expect(await change("set l7_timeout_ms 25000")).to.include({ appliedBy: "restart", isFileChanged: false });
    expect(readRunning().l7_timeout_ms?.value).to.equal(25_000);
  });
});

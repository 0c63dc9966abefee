import {
  chmodSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { runCommand } from "../../../support/agent/command-line.ts";

describe("dcos-net config show", () => {
  const env = {
    DCOS_NET_OVERLAY_STORE: "zk://net:geheim@10.0.0.1:2181,10.0.0.2:2181/dcos-net",
    DCOS_NET_MESOS_MASTER: "zk://10.0.0.1:2181/mesos",
  };

  for (const options of [[], ["--json"]]) {
    it(`redacts only the password in ${options.length === 0 ? "text" : "JSON"} output`, async () => {
      const { status, output } = await runCommand(["config", "show", ...options], env);
      expect(status).to.equal(0);
      expect(output).to.not.include("geheim");
      expect(output).to.include("zk://net:***@10.0.0.1:2181,10.0.0.2:2181/dcos-net");
      expect(output).to.include("zk://10.0.0.1:2181/mesos");
    });
  }
});

describe("dcos-net config without an agent", () => {
  let dir: string;
  let file: string;
  const run = (line: string, env: Record<string, string> = {}) =>
    runCommand(["--config", file, "config", ...line.split(" ")], {
      DCOS_NET_RUN_DIR: join(dir, "run"),
      DCOS_NET_STATE_DIR: join(dir, "state"),
      DCOS_NET_NODES_FILE: join(dir, "nodes.json"),
      DCOS_NET_NODE: "a",
      ...env,
    });
  const read = (): string => readFileSync(file, "utf8");

  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "config-"));
    file = join(dir, "config.yaml");
    writeFileSync(join(dir, "real.yaml"), "# Site\nl7: off\n");
    chmodSync(join(dir, "real.yaml"), 0o664);
    symlinkSync("real.yaml", file);
    const overlays = [{ name: "dcos", subnet: "10.240.0.0/16", prefix: 24 }];
    writeFileSync(
      join(dir, "nodes.json"),
      JSON.stringify({ overlays, nodes: [{ name: "a", address: "192.0.2.1", index: 0 }] }),
    );
  });
  afterEach(() => rmSync(dir, { recursive: true }));

  it("saves several values, keeps the link and the mode, and reports that the agent is stopped", async () => {
    const { status, output } = await run('set l7 yes dns_workers=2 api_names ["a","b"] --json');
    expect(status).to.equal(0);
    expect(read()).to.equal("# Site\nl7: on\ndns_workers: 2\napi_names: a,b\n");
    expect([lstatSync(file).isSymbolicLink(), statSync(file).mode & 0o777]).to.deep.equal([true, 0o664]);
    const { changes, appliedBy, pending } = JSON.parse(output);
    expect(changes[0]).to.deep.equal({ key: "l7", before: "off", value: "on" });
    expect([appliedBy, pending.reason]).to.deep.equal(["nothing", "agent-stopped"]);
  });

  for (const [line, status, text] of [
    ["set l7 on --dry-run", 0, "would change l7 from off to on"],
    ["set l7 maybe", 2, "must be one of off, on"],
    ["set l7 on dns_listen nonsense", 2, "is not an IP address"],
    ["set dns_wrokers 2", 2, 'did you mean "dns_workers"'],
    ["unset dns_wrokers", 2, "unknown setting"],
    ["set l7", 2, "l7 has no value"],
    ["set l7 on l7 off", 2, "given twice"],
    ["set l7 on log_level debug", 2, "--local"],
    ["set l7 on --api 127.0.0.1:1", 2, "without --api"],
    ["set dcos_publisher off --local", 2, "managed by the migration"],
    ["set migration_mode=dcos vxlan_port=4789 --local", 2, "if migration_mode is dcos"],
    ["set node b", 1, "DCOS_NET_NODE overrides the file"],
  ] as const) {
    it(`changes nothing for "${line}"`, async () => {
      const outcome = await run(line);
      expect(outcome.output + outcome.notes).to.include(text);
      expect([outcome.status, read()]).to.deep.equal([status, "# Site\nl7: off\n"]);
    });
  }

  it("hides a password from the output and from other users", async () => {
    const { status, output, notes } = await run("set mesos_master zk://net:geheim@10.0.0.1:2181/mesos");
    expect([status, statSync(file).mode & 0o777]).to.deep.equal([0, 0o660]);
    expect(output + notes).to.not.include("geheim");
    expect(read()).to.include("geheim");
    expect((await run("set dns_port zk://net:geheim@10.0.0.1")).notes).to.not.include("geheim");
  });

  it("repairs an invalid file one setting at a time", async () => {
    writeFileSync(file, "typo: 1\ndns_port: many\n");
    expect((await run("unset typo")).notes).to.include("dns_port must be");
    expect((await run("set dns_port 54")).status).to.equal(0);
    expect([read(), (await run("check")).status]).to.deep.equal(["dns_port: 54\n", 0]);
  });

  it("checks task files, but does not fail a systemd reload or config set for them", async () => {
    const env = { DCOS_NET_TASK_DIR: join(dir, "tasks") };
    expect(await run("check", env)).to.include({ status: 0 });
    mkdirSync(env.DCOS_NET_TASK_DIR);
    writeFileSync(join(dir, "tasks/good.yaml"), "tasks: [{name: a, ports: [{host: '80'}]}]");
    writeFileSync(join(dir, "tasks/port.yaml"), "tasks:\n  - name: b\n    ports: [{host: 0}]\n");
    writeFileSync(join(dir, "tasks/syntax.yaml"), "tasks: [");
    writeFileSync(join(dir, "tasks/tabs.yaml"), "tasks:\n\t- name: c\n");
    writeFileSync(join(dir, "tasks/json.json"), '{\n\t"tasks": []\n}\n');
    const { status, output } = await run("check --json", env);
    const { valid, taskProblems, warnings } = JSON.parse(output);
    expect(warnings).to.have.length(1);
    expect(warnings[0]).to.include("tabs.yaml: YAML forbids");
    expect([status, valid, taskProblems.length]).to.deep.equal([1, true, 2]);
    expect(taskProblems.join()).to.include("port.yaml, line 3").and.include("syntax.yaml, line 1");
    expect((await run("check", { ...env, MAINPID: "1" })).status).to.equal(0);
    expect((await run("set l7 on", env)).status).to.equal(0);
  });
});

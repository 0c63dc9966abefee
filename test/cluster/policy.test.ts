import { join } from "node:path";
import { expect } from "chai";
import type { CheckBody } from "../../policy/api/policy-check.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import {
  applyPolicyFile,
  expectConnection,
  startWebTask,
  waitForOutput,
} from "../support/policy/policy-command-lab.ts";
import { retry, TEST_LIMIT_MS } from "../support/wait.ts";

const POLICIES = `name: closed
tasks: { name: db }
ingress: []
tests:
  - { from: { framework: lab, name: web }, port: tcp/80, expect: allowed }
  - { from: { framework: lab, name: blog }, port: tcp/80, expect: refused }
---
name: web-to-db
tasks: { name: db }
ingress:
  - from: [{ framework: lab, name: web }]
    ports: [tcp/80]
`;

describeLab("the policy commands", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();
  const check = async (words: string): Promise<CheckBody> =>
    JSON.parse((await lab.tryRun(2, `policy check ${words} --json`)).stdout);

  before(async () => {
    await lab.up("--nodes", "2");
    await startWebTask(lab, 1, "db", "--vip", "store:80", "--publish", "8080:80");
    await Promise.all([startWebTask(lab, 2, "web"), startWebTask(lab, 2, "blog")]);
    await waitForOutput(lab, 2, "task ls", /^(?=.*\bdb\b)(?=.*\bweb\b)(?=.*\bblog\b)/s);
  });

  it("changes nothing for an invalid document, a failed test or a dry run", async () => {
    const invalid = await applyPolicyFile(lab, 2, `${POLICIES}---\nname: bad\ntasks: {}\nin: []\n`);
    expect(invalid.stderr).to.match(/policy\.yaml, line 16, column 1: in: .*"ingress"/);
    const failed = await applyPolicyFile(lab, 2, POLICIES.replace("ports: [tcp/80]", "ports: [tcp/81]"));
    expect(failed.stdout).to.match(/FAILED .*policy\.yaml, line 5/);
    const preview = await applyPolicyFile(lab, 2, POLICIES, "--dry-run");
    expect(preview.stdout).to.include("would create policy closed\n  + name: closed");
    expect([invalid.status, failed.status, preview.status]).to.deep.equal([1, 1, 0]);
    expect((await lab.tryRun(2, "policy ls")).stdout).to.equal("the cluster has no policies\n");
    await expectConnection(lab, "blog", "db", "allowed");
  });

  it("applies policies from any node, and waits until all nodes enforce them", async () => {
    const { status, stdout } = await applyPolicyFile(lab, 2, POLICIES);
    expect([
      status,
      stdout
        .split("\n")
        .at(-2)
        ?.replace(/\w{16}/, "R"),
    ]).to.deep.equal([0, "revision R is enforced on 2 of 2 nodes"]);
    await expectConnection(lab, "blog", "db", "refused");
    await expectConnection(lab, "web", "db", "allowed");
    const shown = (await lab.tryRun(1, "policy show")).stdout;
    expect((await applyPolicyFile(lab, 1, shown)).stdout).to.include(
      "policy closed is unchanged\npolicy web-to-db is unchanged",
    );
  });

  restAtFullLevel();

  it("names the deciding rule for tasks, nodes, addresses, virtual IPs and published ports", async () => {
    const allowed = await lab.tryRun(1, "policy check web.lab db 80");
    expect([allowed.status, allowed.stdout.includes("ingress rule 1 of policy web-to-db")]).to.deep.equal([0, true]);
    const expected = {
      "blog db 80": "refused",
      "n1 db 80": "allowed",
      "n2 db 80": "refused",
      "192.0.2.1 db icmp": "refused",
      "web store.lab 80": "allowed",
      "blog store.lab 80": "refused",
      "blog n1 8080": "refused",
      "blog n1 22": "allowed",
    };
    const results = await Promise.all(Object.keys(expected).map(async (words) => [words, (await check(words)).result]));
    expect(Object.fromEntries(results)).to.deep.equal(expected);
    expect((await lab.tryRun(1, "policy check wep db 80")).stderr).to.include("did you mean web?");
  });

  it("names the policy in a trace, but only if it refuses the traced client", async () => {
    const trace = async (from: string, to: string) =>
      (await lab.tryRun(2, `trace ${to} --from ${await lab.netnsOf(from)}`)).stdout;
    const targets = [`${await lab.addressOf("db")}:80`, "store.lab:80"];
    const traces = await Promise.all(targets.flatMap((to) => [trace("blog", to), trace("web", to)]));
    for (const [index, output] of traces.entries()) {
      const refusal = /first broken hop: policy: .*no ingress rule of policies closed, web-to-db/;
      expect(output).to.match(index % 2 === 0 ? refusal : /all hops are ok/);
    }
  });

  it("refuses a removal that would fail the test of another policy, also through the API", async () => {
    const { status, stdout } = await lab.tryRun(1, "policy rm web-to-db");
    expect([status, stdout.includes("FAILED policy closed, tests[0]")]).to.deep.equal([1, true]);
    const post = (body: object) =>
      lab.onHost(1, "curl", "-s", "--json", JSON.stringify(body), "http://127.0.0.1:62080/v1/policies");
    expect(await post({ remove: ["web-to-db"] })).to.include('"code":"conflict"');
    const apply = [
      { name: "ok", tasks: {}, egress: [] },
      { name: "bad", tasks: {}, egress: [{ to: [] }] },
    ];
    expect(await post({ apply })).to.include("apply[1]: egress[0].to: empty");
    expect(JSON.parse((await lab.tryRun(1, "policy ls --json")).stdout).policies).to.have.length(2);
  });

  it("reports that an isolated overlay blocks a connection that the policies allow", async () => {
    await lab.command(1, "network", "create", "red", "--isolated");
    await waitForOutput(lab, 1, "network inspect red", /^n1 .* ok/m);
    await startWebTask(lab, 1, "vault", "--overlay", "red");
    const { stdout } = await waitForOutput(lab, 1, "policy check web vault 80", /^REFUSED/);
    expect(stdout).to.include("network red is isolated");
    await expectConnection(lab, "web", "vault", "refused");
    expect((await lab.tryRun(1, "policy check n2 vault 80")).status).to.equal(0);
  });

  it("restores the saved policies after a restart without any peer", async () => {
    for (const host of [2, 1]) await lab.signal(host, "SIGKILL");
    await lab.onHost(1, "nft", "delete table inet dcos_policy");
    await lab.start(1);
    await expectConnection(lab, "blog", "db", "refused");
    await waitForOutput(lab, 1, "policy ls", /not enforced on n2: the node is unreachable/);
    await lab.start(2);
    await waitForOutput(lab, 1, "policy ls", /enforced on 2 of 2 nodes/);
    await expectConnection(lab, "web", "db", "allowed");
  });

  it("includes the policies in a backup, and removes the rules with the last policy", async () => {
    const backup = join(lab.labs.root, "lab", "backup.json");
    await lab.command(1, "overlay", "backup", backup);
    expect(await Bun.file(backup).text()).to.match(/"kind": ?"policy"/);
    expect((await lab.tryRun(1, "policy rm closed web-to-db")).stdout).to.include("the cluster has no policies");
    await expectConnection(lab, "blog", "db", "allowed");
    expect(await lab.onHost(1, "nft", "list", "tables")).not.to.include("dcos_policy");
    for (const host of [1, 2]) {
      await retry(async () => {
        const { status, stdout } = await lab.tryRun(host, "status --json");
        expect({ status, findings: JSON.parse(stdout).findings }).to.deep.equal({ status: 0, findings: [] });
      });
    }
  });
});

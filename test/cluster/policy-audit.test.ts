import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { expect } from "chai";
import type { DenialsBody } from "../../policy/api/policy-audit.ts";
import { formatDeniedPort, formatParty } from "../../policy/denials/denial.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { atFullLevel } from "../support/level.ts";
import { PROBE_SECONDS, REPLY_SECONDS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

const AUDIT = "name: audit\nmode: audit\ntasks: { framework: lab }\ningress: []\negress: []\n";

describeLab("a policy audit on two hosts", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();
  const addresses = new Map<string, string>();

  before(async () => {
    await lab.up("--nodes", "2");
    const serve = ["dcos-net", "lab", "serve", "--port", "80", "--text", "served"];
    await Promise.all([run(2, "db", serve), run(1, "web", serve), run(1, "job"), run(1, "idle"), run(1, "plain")]);
    // Without its task file, the container is a plain CNI caller.
    const tasks = lab.path(1, "tasks");
    for (const name of readdirSync(tasks))
      if (readFileSync(`${tasks}/${name}`, "utf8").includes("plain")) rmSync(`${tasks}/${name}`);
    for (const { name, addresses: own } of (await lab.status()).containers) addresses.set(name, own[0] ?? "");
    for (const name of ["db", "web"])
      await lab.inContainer(name, "dcos-net", "lab", "fetch", "--wait", `${REPLY_SECONDS}`, "http://127.0.0.1/");
  });

  const run = (host: number, name: string, command = ["sleep", "1h"]) =>
    lab.labs.ok("lab", "run", "--node", `${host}`, "--name", name, "--", ...command);

  async function connects(client: string, server: string, seconds = REPLY_SECONDS): Promise<boolean> {
    const fetch = ["dcos-net", "lab", "fetch", "--timeout", `${seconds}`, `http://${addresses.get(server)}/`];
    return (await lab.labs.exec({ name: client }, ...fetch)).stdout.includes("served");
  }

  async function apply(documents: string): Promise<void> {
    writeFileSync(lab.path(1, "policies.yaml"), documents);
    await lab.command(1, "policy", "apply", "--wait", `${REPLY_SECONDS}`, lab.path(1, "policies.yaml"));
  }

  async function listDenied(host: number, ...filters: string[]) {
    const body: DenialsBody = JSON.parse(await lab.command(host, "policy", "denied", "--json", ...filters));
    const rows = body.denials.map((entry) => {
      const { outcome, direction, client, server, policies } = entry;
      return `${outcome} ${direction} ${formatParty(client)} ${formatParty(server)} ${formatDeniedPort(entry)} ${policies}`;
    });
    return { ...body, rows };
  }

  it("has nothing to report or suggest without a policy", async () => {
    expect(await listDenied(1)).to.deep.include({ denials: [], incomplete: [] });
    const { status, stderr } = await lab.tryCommand(1, "policy", "suggest");
    expect([status, stderr.includes("no audit policy")]).to.deep.equal([1, true]);
  });

  it("lets audited traffic pass and lists it by name, also after its task has ended", async () => {
    await apply(AUDIT);
    for (const client of ["web", "web", "job"]) expect(await connects(client, "db"), client).to.equal(true);
    await lab.labs.ok("lab", "stop", "--name", "job");
    const { rows, denials, incomplete, responded } = await listDenied(2);
    expect(rows).to.have.members(
      ["ingress", "egress"].flatMap((direction) =>
        ["web", "job"].map((client) => `audited ${direction} ${client}.lab db.lab tcp/80 audit`),
      ),
    );
    expect([responded, incomplete]).to.deep.equal([2, []]);
    expect(denials.map(({ count }) => count).sort()).to.deep.equal([1, 1, 2, 2]);
    expect(await lab.command(1, "policy", "denied", "--task", "job")).to.match(
      /^audited +job\.lab +db\.lab +tcp\/80 /m,
    );
  });

  it("names a container that no task source reports", async () => {
    expect(await connects("plain", "web")).to.equal(true);
    expect((await listDenied(2, "--task", "cni")).denials.map(({ client }) => client.kind)).to.deep.equal([
      "attachment",
    ]);
  });

  atFullLevel(() => {
    it("names a node that is down, and keeps its records and counts across a restart", async () => {
      const before = await listDenied(1);
      await lab.signal(2, "SIGTERM");
      const { incomplete } = await listDenied(1);
      expect(incomplete.map(({ name, state }) => `${name} ${state}`)).to.deep.equal(["n2 no-response"]);
      expect((await lab.tryCommand(1, "policy", "suggest")).status).to.equal(1);
      expect(existsSync(lab.path(2, "state/policy-denials.json"))).to.equal(true);
      await lab.start(2);
      await retry(async () => expect((await listDenied(1)).incomplete).to.deep.equal([]));
      const counts = ({ rows, denials }: typeof before) => rows.map((row, n) => `${row} ${denials[n]?.count}`);
      expect(counts(await listDenied(1))).to.have.members(counts(before));
    });
  });

  it("suggests policies under which only the observed traffic passes", async () => {
    await apply(await lab.command(1, "policy", "suggest"));
    expect(await lab.command(2, "policy", "suggest")).to.equal("");
    await apply(await lab.command(1, "policy", "suggest", "--enforce"));
    expect(await connects("web", "db")).to.equal(true);
    const others = ["idle", "plain"].map((client) => connects(client, "db", PROBE_SECONDS));
    expect(await Promise.all(others)).to.deep.equal([false, false]);
  });

  it("lists the refused traffic with the responsible policies, and counts it", async () => {
    const { rows } = await listDenied(2, "--outcome", "refused");
    expect(rows.map((row) => row.replace(/\S+\.cni /, "ID.cni "))).to.have.members([
      "refused egress idle.lab db.lab tcp/80 audit",
      "refused ingress ID.cni db.lab tcp/80 audit,lab-db",
    ]);
    const metrics = await lab.onHost(1, "curl", "-sS", "http://127.0.0.1:62080/metrics");
    expect(metrics).to.match(/^dcos_net_policy_refused_packets_total\{direction="egress"\} [1-9]/m);
  });

  it("rejects a misspelled filter", async () => {
    for (const [option, value, message] of [
      ["--policy", "audti", "did you mean audit"],
      ["--port", "80/tcp", "is not a port"],
    ] as const)
      expect((await lab.tryCommand(1, "policy", "denied", option, value)).stderr).to.contain(message);
  });

  it("removes the records with the last policy, and keeps the attachments", async () => {
    const { policies } = JSON.parse(await lab.command(1, "policy", "ls", "--json"));
    await lab.command(1, "policy", "rm", ...policies.map((each: { document: { name: string } }) => each.document.name));
    await retry(async () => {
      expect(await lab.command(2, "facts", "--kind", "attachment")).to.contain("plain");
      expect(existsSync(lab.path(2, "state/policy-denials.json"))).to.equal(false);
    });
  });
});

import { expect } from "chai";
import { diagnose } from "../../../../agent/health/diagnose.ts";
import { formatStatus } from "../../../../cli/status/format.ts";
import { buildHealthBody } from "../../../../diagnosis/agent/health.ts";
import { toReport } from "../../../../diagnosis/rules/remote.ts";
import { RULES } from "../../../support/agent/features.ts";
import { EXAMPLES, HEALTHY_NODE, SEEN_AT } from "../../../support/diagnosis/examples/all.ts";

const find = (...seen: readonly (object | undefined)[]) =>
  diagnose(Object.assign({ self: "n1-0001" }, HEALTHY_NODE, ...seen), () => SEEN_AT, RULES);
const kindsOf = (...seen: readonly (object | undefined)[]) => find(...seen).map(({ kind }) => kind);
const example = (kind: string) => EXAMPLES[kind]?.[0];

/** Returns the observation that other nodes have if n2 publishes these findings. */
function relay(seen: object | undefined) {
  const remoteFindings = find(seen).map((finding) => {
    const report = { ...toReport(finding), object: "a", cause: "b" };
    return { node: "n2-84c6", name: "n2", ...report, since: SEEN_AT };
  });
  return { remoteFindings };
}

describe("a finding", () => {
  it(`from another node hides a silent tunnel only if it is a rule that drops tunnel packets`, () => {
    const silent = example("tunnel-silent");
    for (const kind of ["not-listening", "disk", "address-twice", "changed-by-others"])
      expect(kindsOf(silent, relay(example(kind))), kind).to.deep.equal(["tunnel-silent", "elsewhere"]);
    for (const dropped of EXAMPLES["dropped"] ?? []) {
      const isCause = dropped.droppers?.[0]?.traffic === "tunnel";
      const [first] = find(silent, relay(dropped));
      expect(first).to.include({ kind: isCause ? "elsewhere" : "tunnel-silent", severity: "failing" });
    }
  });

  it(`from another node keeps its area and its task`, () => {
    const subjects = [{ type: "task", id: "web.1" }];
    expect(find(relay(example("not-listening")))[0]).to.deep.include({ area: "application", subjects });
    expect(find(relay(example("disk")))[0]).to.deep.include({
      area: "network",
      subjects: [{ type: "node", id: "n2-84c6" }],
    });
  });

  it("about dropped gossip does not hide a silent tunnel", () => {
    const gossip = EXAMPLES["dropped"]?.find(({ droppers }) => droppers?.[0]?.traffic === "gossip");
    const paths = example("tunnel-silent")?.paths?.map((path) => ({ ...path, node: "n3-0003" }));
    expect(kindsOf(gossip, { paths })).to.have.members(["dropped", "tunnel-silent"]);
  });

  it("about a dead link hides a missing address, but no other cluster problem", () => {
    const cluster = { ...HEALTHY_NODE.cluster, problem: "the nodes file is invalid" };
    expect(kindsOf(example("link-dead"), { cluster })).to.have.members(["link-dead", "cluster-problem"]);
    const addressless = { cluster: { ...cluster, isAddressProblem: true } };
    expect(kindsOf(example("link-dead"), addressless)).to.deep.equal(["link-dead"]);
    expect(kindsOf(addressless)).to.deep.equal(["cluster-problem"]);
  });

  it("about a missing first assignment is `unassigned`, and does not hide the store's problem", () => {
    const cluster = { ...example("cluster-problem")?.cluster, hasAssignment: false, awaitsAssignment: true };
    const fresh = example("overlay-missing");
    expect(kindsOf(fresh, { cluster })).to.deep.equal(["unassigned"]);
    const master = { cluster: { ...cluster, leadership: "etcd is not responding" } };
    expect(kindsOf(fresh, master)).to.deep.equal(["unassigned", "leadership"]);
    expect(kindsOf({ cluster })).to.deep.equal(["cluster-problem"]);
  });

  it("about a full disk hides a missing heartbeat, but not a stopped agent", () => {
    const agent = { ...HEALTHY_NODE.agent, silentMs: 60_000 };
    expect(kindsOf(example("disk"), { agent })).to.deep.equal(["disk"]);
    expect(kindsOf(example("disk"), { agent: { ...agent, state: "T" } })).to.have.members(["disk", "agent-hung"]);
  });

  it("about a full disk hides the writes that fail on it, but no other errors", () => {
    const failed = (problem: string) => ({ unfinished: [{ what: "save", problem, since: SEEN_AT }] });
    const onDisk = [failed("cannot write /var/lib/dcos-net/a: ENOSPC"), example("definition-not-saved")];
    expect(kindsOf(example("disk"), ...onDisk)).to.deep.equal(["disk"]);
    for (const problem of ["cannot write /etc/a: EROFS", "cannot update a BPF map: ENOSPC", "cannot read /var/a: EIO"])
      expect(kindsOf(example("disk"), failed(problem)), problem).to.deep.equal(["disk", "unfinished"]);
  });

  it("about a node's address on this host hides the symptoms for that node", () => {
    expect(kindsOf(example("node-address-local"), example("node-missing"))).to.deep.equal(["node-address-local"]);
  });

  it("about a host that filters pings does not call the host dead", () => {
    const node = { node: "n2-84c6", name: "n2", address: "192.168.7.12", since: SEEN_AT, gossipPort: 62_501, tasks: 0 };
    const findings = find({ missing: [{ ...node, servedTasks: 2, answersPings: false, port: "ECONNREFUSED" }] });
    expect(findings.map(({ severity, area }) => `${severity} ${area}`)).to.deep.equal(["degraded network"]);
    expect(findings[0]?.cause).to.match(/^the host is up.*; its 2 tasks stay in service$/);
  });

  it("about a host that is up fails the virtual IPs whose tasks do not answer", () => {
    const node = { node: "n2-84c6", name: "n2", address: "fd00::2", since: SEEN_AT, gossipPort: 62_501, tasks: 1 };
    const idle = { vip: "web:80", tasks: 1, unhealthy: 0, drained: 0, lost: 1, keptNodes: [node.node] };
    const missing = [{ ...node, servedTasks: 2, answersPings: true }];
    expect(
      find({ missing, vips: { labels: [], idle: [idle] } }).map(({ severity, cause }) => `${severity}: ${cause}`),
    ).to.have.members([
      "failing: all backends are on node n2, and this node cannot reach them",
      "degraded: the host is up, but its agent does not answer gossip; virtual IPs prefer other backends to 1 of its 3 tasks",
    ]);
  });

  it("about an application leaves the node healthy, and is listed separately", () => {
    const findings = find(example("vip-idle"));
    expect(buildHealthBody({ findings: () => findings })).to.deep.equal({
      healthy: true,
      problems: [],
      applicationProblems: ["web.marathon:80: both tasks are unhealthy"],
      warnings: [],
    });
    expect(formatStatus({ healthy: false, findings, agent: undefined }, SEEN_AT)[0]).to.equal(
      "NOT HEALTHY: the network works, but an application is failing",
    );
    const degraded = [...findings, ...find(example("node-missing"))];
    expect(formatStatus({ healthy: false, findings: degraded, agent: undefined }, SEEN_AT)[0]).to.equal(
      "NOT HEALTHY: the network is degraded, and an application is failing",
    );
    expect(formatStatus({ healthy: true, findings, agent: undefined }, SEEN_AT).slice(0, 3)).to.deep.equal([
      "healthy",
      "applications: 1 problem, FAILING: connections to web.marathon:80 are refused or time out",
      "  ! web.marathon:80: both tasks are unhealthy",
    ]);
  });

  it("is not counted as a problem if it is a notice", () => {
    const summarize = (...kinds: string[]) =>
      formatStatus({ healthy: true, findings: find(...kinds.map((kind) => example(kind))), agent: undefined }, SEEN_AT);
    expect(summarize("client-fails")[1]).to.equal("applications: 1 notice");
    expect(summarize("client-fails", "vip-idle")[1]).to.match(/^applications: 1 problem, 1 notice, FAILING/);
  });

  it("about an application does not replace the network's verdict", () => {
    const findings = find(example("vip-idle"), example("tunnel-silent"));
    expect(buildHealthBody({ findings: () => findings }).healthy).to.equal(false);
    const [verdict] = formatStatus({ healthy: false, findings, agent: undefined }, SEEN_AT);
    expect(verdict).to.equal("NOT HEALTHY: local containers cannot reach containers on n2");
  });
});

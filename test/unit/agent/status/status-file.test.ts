import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir, uptime } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { diagnose } from "../../../../agent/health/diagnose.ts";
import type { Finding } from "../../../../agent/health/finding.ts";
import { identifyProcess, type ProcessId } from "../../../../agent/host/process.ts";
import { type AgentStatus, readStatus, statusPath, writeStatus } from "../../../../agent/status/status-file.ts";
import { withoutAgent } from "../../../../cli/commands/status.ts";
import { FEATURES } from "../../../../cli/features.ts";
import { formatStatus } from "../../../../cli/status/format.ts";
import { assessHealth } from "../../../../diagnosis/assess.ts";
import { CHECK_KINDS } from "../../../../diagnosis/canary/report.ts";
import { NODE_RULES } from "../../../../diagnosis/rules/node.ts";
import { linuxFiles } from "../../../../kernel/system/file.ts";
import { VERSION } from "../../../../lib/version.ts";

function running(): ProcessId {
  const own = identifyProcess(process.pid);
  if (own === undefined) throw new Error("this process runs");
  return own;
}

function status(changes: Partial<AgentStatus>): AgentStatus {
  return {
    version: 2,
    process: running(),
    node: "a",
    origin: "/nodes.json",
    startedAt: "2026-01-01T00:00:00.000Z",
    writtenAt: "2026-01-01T00:00:00.000Z",
    lastSuccess: "2026-01-01T00:00:00.000Z",
    failuresInARow: 0,
    warnings: [],
    overlays: ["dcos"],
    counts: { peers: 2, passes: 1, changes: 3, repairs: 0 },
    repaired: [],
    ...changes,
  };
}

describe("the agent status", () => {
  let directory: string;
  before(() => {
    directory = mkdtempSync(join(tmpdir(), "dcos-net-status-"));
  });
  after(() => rmSync(directory, { recursive: true }));

  it("blames invalid settings for an agent that is not running, and reports whether DNS is down", () => {
    const exited = status({ process: { ...running(), pid: 2 ** 30 } });
    const invalidSettings = ['unknown setting "foo"'];
    for (const agent of [exited, undefined]) {
      const { findings } = assessHealth(agent, directory, Date.now(), { invalidSettings, dnsNeedsAgent: true });
      expect(findings.map(({ kind }) => kind)).to.deep.equal([agent ? "agent-ended" : "agent-absent"]);
      expect(findings[0]?.cause).to.include('"foo"');
      expect(findings[0]?.remedy).to.include("correct the settings");
    }
    const impact = (dnsNeedsAgent: boolean) =>
      assessHealth(exited, directory, 0, { dnsNeedsAgent }).findings[0]?.impact;
    expect(impact(true)).to.include("cannot resolve names");
    expect(impact(false)).to.not.include("cannot resolve names");
  });

  it("round-trips, and is undefined for a missing, truncated or incompatible file", () => {
    expect(readStatus(linuxFiles, directory)).to.equal(undefined);
    const written = status({ uptime: 7 });
    writeStatus(linuxFiles, directory, written);
    expect(readStatus(linuxFiles, directory)).to.deep.equal({ ...written, release: VERSION });
    writeFileSync(statusPath(directory), '{"version": 1, "proc');
    expect(readStatus(linuxFiles, directory)).to.equal(undefined);
    writeFileSync(statusPath(directory), '{"version": 1}');
    expect(readStatus(linuxFiles, directory)).to.equal(undefined);
  });

  const now = Date.parse("2026-01-01T00:00:01.000Z");
  const judge = (changes: Partial<AgentStatus>, at = now) => assessHealth(status(changes), "/run", at);

  const reported = (severity: Finding["severity"], cause: string): Finding => ({
    kind: "overlay-warning",
    severity,
    area: "network",
    subjects: [],
    object: "overlay",
    cause,
    remedy: "none",
    since: "2026-01-01T00:00:00.000Z",
  });

  it("is healthy if the agent is running and its last pass succeeded, even with warnings", () => {
    expect(judge({})).to.deep.equal({ healthy: true, isReady: true, news: [], findings: [] });
    expect(judge({ findings: [reported("degraded", "IPv6 left out")] })).to.deep.include({
      healthy: true,
      news: ["overlay: IPv6 left out"],
    });
  });

  it("is unhealthy if the agent has exited, or reports a failure", () => {
    // A different start time means that the PID was reused.
    const exited = judge({ process: { pid: running().pid, start: "1" } });
    expect([exited.healthy, exited.isReady]).to.deep.equal([false, false]);
    expect(exited.news[0]).to.include("has exited");
    const failing = judge({ findings: [reported("failing", "no room")] });
    expect(failing).to.deep.include({ healthy: false, news: ["overlay: no room"] });
  });

  it("measures its age by uptime, so a clock change does not look like a hang", () => {
    const day = 86_400_000;
    expect(judge({ uptime: uptime() }, now + day).news).to.deep.equal([]);
    expect(judge({ uptime: uptime() - 60 }, now - day).findings[0]?.kind).to.equal("agent-hung");
  });

  it("reports a hung agent if the file is stale", () => {
    const { healthy, findings } = judge({}, now + 60_000);
    expect(healthy).to.equal(false);
    expect(findings[0]).to.include({
      kind: "agent-hung",
      remedy: `kill the process so that systemd restarts it: \`kill -KILL ${process.pid}\``,
    });
  });

  for (const [cause, host] of [
    ["agent-hung", { unwritableDirectories: [] }],
    ["disk", { unwritableDirectories: [{ path: "/run", mount: "/run", problem: "full" }] }],
    ["descriptors", { unwritableDirectories: [], descriptors: { pid: 1, open: 64, limit: 64, hardLimit: 64 } }],
  ] as const) {
    it(`no longer says that the agent has just started once ${cause} has frozen the file`, () => {
      const findings = diagnose({ isDnsStarting: true }, () => now, NODE_RULES);
      const kindsAt = (at: number) =>
        assessHealth(status({ findings }), "/run", at, { host }).findings.map(({ kind }) => kind);
      expect(kindsAt(now)).to.include("starting");
      expect(kindsAt(now + 60_000)).to.deep.equal([cause]);
    });

    it(`does not show readiness once ${cause} has frozen the file`, () => {
      const isReadyAt = (at: number) => assessHealth(status({}), "/run", at, { host }).isReady;
      expect([isReadyAt(now), isReadyAt(now + 60_000)]).to.deep.equal([true, false]);
    });
  }

  it("is printed with its age if a running agent cannot update it", () => {
    const host = { unwritableDirectories: [{ path: "/run", mount: "/run", problem: "full" }] } as const;
    const agent = status({});
    const warningsAt = (at: number) =>
      formatStatus({ ...assessHealth(agent, "/run", at, { host }), agent }, at).filter((line) => /outdated/.test(line));
    expect(warningsAt(now)).to.deep.equal([]);
    expect(warningsAt(now + 59_000)).to.deep.equal([
      "last report     60 s ago; the agent's findings and the following lines may be outdated",
    ]);
  });

  it("includes the agent's findings, and stays ready if they do not affect membership", () => {
    const finding = {
      kind: "upstreams-dead",
      severity: "failing" as const,
      area: "network" as const,
      subjects: [],
      object: "DNS upstreams",
      cause: "none answers",
      remedy: "name another",
      since: "2026-01-01T00:00:00.000Z",
      impact: "names of others don't resolve",
    };
    const health = judge({ findings: [finding], warnings: ["told as a finding"] });
    expect(health).to.deep.include({ healthy: false, isReady: true, news: ["DNS upstreams: none answers"] });
    const lines = formatStatus({ ...health, agent: undefined }, now + 59_000);
    expect(lines).to.deep.equal([
      "NOT HEALTHY: names of others don't resolve",
      "  ! DNS upstreams: none answers (for 60 s)",
      "      name another",
    ]);
  });

  it("is printed as degraded in the first line, unless all findings are notices", () => {
    const finding = {
      kind: "k",
      object: "o",
      cause: "c",
      remedy: "r",
      since: "2026-01-01T00:00:00.000Z",
      area: "network",
      subjects: [],
    } as const;
    const firstLine = (severity: "degraded" | "notice") =>
      formatStatus({ healthy: true, findings: [{ ...finding, severity }], agent: undefined }, now)[0];
    expect(firstLine("degraded")).to.equal("healthy, but DEGRADED: 1 problem to fix");
    expect(firstLine("notice")).to.equal("healthy");
  });

  it("claims no activity of an agent that has ended, and keeps its totals", () => {
    const verifiedAt = "2026-01-01T00:01:00.000Z";
    const members = { alive: 3, unreachable: 0, isSettled: true, content: "00", epoch: 1 };
    const saved = status({
      cluster: { ...members, leader: { leads: true, problem: undefined } },
      canary: { checks: [{ kind: "dns", state: "verified", verifiedAt }] },
      flowCache: { state: "active", connections: 4, peers: 2 },
      shortcut: { state: "active", networks: ["dcos"], excluded: [] },
      directRouting: {
        peers: { direct: 1, partial: 0, tunnel: 0 },
        groups: [{ nodes: ["b"], count: 1 }],
        networks: [],
        fallbacks: 5,
      },
      dnsLagSeconds: 7,
    });
    const reason = "the agent is not working";
    const agent = withoutAgent(saved, FEATURES);
    expect(agent).to.deep.equal({
      ...saved,
      cluster: { ...members, leader: { leads: false, problem: undefined } },
      canary: { checks: CHECK_KINDS.map((kind) => ({ kind, state: "not-checked", detail: reason })) },
      flowCache: { state: "suspended", connections: 0, reason },
      shortcut: { state: "suspended", networks: [], excluded: [], reason },
      directRouting: {
        unprobed: reason,
        peers: { direct: 0, partial: 0, tunnel: 0 },
        groups: [],
        networks: [],
        fallbacks: 5,
      },
      dnsLagSeconds: undefined,
    });
    const format = (each: AgentStatus) =>
      formatStatus({ healthy: false, findings: [], agent: each }, Date.parse(verifiedAt));
    expect(format(saved)).to.include("verified        DNS, by traffic in the last 1 s");
    expect(format(agent)).to.include.members([
      `not checked     all paths: ${reason}`,
      `direct routing  not probed: ${reason}`,
      `flow cache      suspended: ${reason}`,
    ]);
  });

  it("keeps the states that need no agent", () => {
    const saved = status({
      flowCache: { state: "unsupported", connections: 0, reason: "no eBPF" },
      shortcut: { state: "off", networks: [], excluded: [] },
    });
    expect(JSON.stringify(withoutAgent(saved, FEATURES))).to.equal(JSON.stringify(saved));
  });

  it("is printed with findings first and recent repairs last", () => {
    const agent = status({ repaired: [{ at: "2026-01-01T00:00:30.000Z", objects: ["add link vtep1024"] }] });
    const lines = formatStatus({ healthy: true, findings: [], agent }, Date.parse("2026-01-01T00:01:00.000Z"));
    expect(lines[0]).to.equal("healthy");
    expect(lines.at(-1)).to.equal("repaired        30 s ago: add link vtep1024");
    expect(lines.join("\n")).to.include("2 peers, overlays dcos, from /nodes.json");
  });
});

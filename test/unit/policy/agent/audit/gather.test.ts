import { expect } from "chai";
import { NoResponseError, type Rpc } from "../../../../../cluster/rpc/rpc.ts";
import { answerDenials, gatherDenials } from "../../../../../policy/agent/audit/gather.ts";
import type { NodeEnforcement } from "../../../../../policy/api/policies.ts";
import type { Denial, DenialFilter } from "../../../../../policy/denials/denial.ts";
import { DenialLog, MAX_DENIALS } from "../../../../../policy/denials/log.ts";
import { denial, party } from "../../../../support/policy/denials.ts";

const NOW = 10_000;

function logOf(...denials: readonly Denial[]): DenialLog {
  const log = new DenialLog();
  for (const each of denials) log.add(each);
  return log;
}

type Answer = DenialLog | NodeEnforcement["state"] | (() => unknown);

function gather(answers: Readonly<Record<string, Answer>>, filter: DenialFilter = {}) {
  const call = async (node: string) => {
    const answer = answers[node];
    if (typeof answer === "function") return answer();
    return JSON.parse(JSON.stringify(await answerDenials(answer as DenialLog, true, filter, NOW)));
  };
  const nodes = Object.entries(answers).map(
    ([id, answer]): NodeEnforcement => ({
      id,
      name: id,
      state: typeof answer === "string" ? answer : "enforcing",
      revision: "r",
    }),
  );
  return gatherDenials({ rpc: { call: call as Rpc["call"] }, clock: { monotonic: () => 0 } }, nodes, filter);
}

describe("the denials of the cluster", () => {
  it("adds up the replicas of a service across nodes", async () => {
    const latest = denial({ count: 3, lastSeen: 2000, clientAddress: "9.0.3.2" });
    const { entries, responded } = await gather({ a: logOf(latest), b: logOf(denial({ count: 2 })) });
    expect([entries, responded]).to.deep.equal([[{ denial: { ...latest, count: 5 }, nodes: ["a", "b"] }], 2]);
  });

  it("names each node whose records are missing, and still returns the others", async () => {
    const full = logOf(...Array.from({ length: MAX_DENIALS + 1 }, (_, n) => denial({ port: n + 1 })));
    const { entries, incomplete } = await gather({
      down: "unreachable",
      full,
      garbled: () => ({ hasTable: true, packed: { parties: [], denials: [{ ...denial(), client: 0, server: 0 }] } }),
      migrated: "dcos-mode",
      slow: () => Promise.reject(new NoResponseError("timeout", "call", "no response within 5 s")),
    });
    expect(entries).to.have.length(MAX_DENIALS);
    expect(incomplete.map(({ name, state }) => `${name} ${state}`)).to.deep.equal([
      "down no-response",
      "full overflowed",
      "garbled no-response",
      "migrated not-enforcing",
      "slow no-response",
    ]);
  });

  it("keeps an audit complete during a flood of refused traffic", async () => {
    const flood = Array.from({ length: MAX_DENIALS + 1 }, (_, n) => denial({ outcome: "refused", port: n + 1 }));
    const { entries, incomplete } = await gather({ a: logOf(denial(), ...flood) }, { outcome: "audited" });
    expect([entries.length, incomplete]).to.deep.equal([1, []]);
  });

  it("cuts a response that would exceed the size of a peer message", async () => {
    const labels = { large: "x".repeat(1000) };
    const log = logOf(...Array.from({ length: 4000 }, (_, n) => denial({ client: party(`job${n}`, { labels }) })));
    const answer = await answerDenials(log, true, {}, NOW);
    expect(answer.hasOverflowed).to.equal(true);
    expect(JSON.stringify(answer).length).to.be.within(3_000_000, 4 * 1024 * 1024);
  });

  const other = denial({
    outcome: "refused",
    client: party("cron", { framework: "ops" }),
    clientAddress: "9.0.7.7",
    protocol: "udp",
    port: 53,
    policies: ["dns"],
    lastSeen: NOW,
  });
  const filters: DenialFilter[] = [
    { outcome: "refused" },
    { policy: "dns" },
    { maxAgeMs: 1000 },
    ...["cron", "ops", "cron.ops", "9.0.7.7"].map((task) => ({ task })),
    ...["udp", "53", "udp/53"].map((port) => ({ port })),
  ];
  for (const filter of filters)
    it(`filters by ${JSON.stringify(filter)}`, async () => {
      const { entries } = await gather({ a: logOf(denial(), other) }, filter);
      expect(entries.map((entry) => entry.denial)).to.deep.equal([other]);
    });
});

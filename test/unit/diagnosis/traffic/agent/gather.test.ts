import { expect } from "chai";
import type { Rpc } from "../../../../../cluster/rpc/rpc.ts";
import { GATHER_LIMIT_MS, gatherTraffic } from "../../../../../diagnosis/traffic/agent/gather.ts";
import { type NodeAnswer, packCounts } from "../../../../../diagnosis/traffic/agent/rpc.ts";
import { formatMissingNodes } from "../../../../../diagnosis/traffic/format.ts";
import { MINUTE_MS, type PairTraffic } from "../../../../../diagnosis/traffic/report.ts";
import { NetError } from "../../../../../lib/error.ts";
import { CONCURRENCY } from "../../../../../policy/agent/query-nodes.ts";
import { samplePair } from "../../../../support/diagnosis/traffic-pairs.ts";
import { fakeClock } from "../../../../support/fake-clock.ts";

const MINUTE = 30_000_000;

function answerWith(pair: PairTraffic, overrides: Partial<NodeAnswer> = {}): NodeAnswer {
  const { client, server, protocol, port, vip } = pair;
  const counts = packCounts(pair);
  const pairs = [{ client, server, protocol, port, vip, counts }];
  return { minute: MINUTE, ageMs: 30_000, coveredMs: 20_000, pairs, other: [], minutes: [counts], ...overrides };
}

function gather(answers: readonly (NodeAnswer | Error)[], { limit = 10, delayMs = 0, filter = {} } = {}) {
  const clock = fakeClock(MINUTE * MINUTE_MS + 30_000);
  const call = async (node: string): Promise<unknown> => {
    await Promise.resolve();
    clock.spend(delayMs);
    const answer = answers[Number(node)];
    if (answer instanceof Error) throw answer;
    return answer;
  };
  const nodes = answers.map((_, index) => ({ id: `${index}`, name: `n${index}` }));
  return gatherTraffic({ rpc: { call: call as Rpc["call"] }, clock }, nodes, { minutes: 5, limit, ...filter });
}

describe("gathering traffic", () => {
  const working = samplePair("web", "db", { successes: 10 });

  it("uses the answer of a node that knows only container names, but reports that a filter can miss them", async () => {
    const answers = [answerWith(working, { namesServices: true }), answerWith(working)];
    expect((await gather(answers)).incomplete).to.deep.equal([]);
    const { total, incomplete } = await gather(answers, { filter: { service: "web" } });
    expect([total.successes, incomplete.map(({ name }) => name)]).to.deep.equal([20, ["n1"]]);
  });

  it("adds up the nodes, and keeps the pairs beyond the limit in the total", async () => {
    const small = samplePair("job", "db", { successes: 1 });
    const report = await gather(
      [working, working, small].map((pair) => answerWith(pair)),
      { limit: 1 },
    );
    const { pairs, other, total, history, seconds } = report;
    expect([...pairs, other, total, ...history].map(({ successes }) => successes)).to.deep.equal([20, 1, 21, 21]);
    expect(seconds).to.equal(20);
  });

  it("names every node that is missing or incomplete", async () => {
    const { incomplete, nodes } = await gather([
      answerWith(working, { overflow: "full" }),
      answerWith(working, { problem: "off", pairs: [] }),
      new NetError("unsupported", { tried: "call" }),
      new NetError("timeout", { tried: "call", reason: "timed out" }),
    ]);
    const states = ["n0 overflowed", "n1 not-counting", "n2 not-counting", "n3 no-response"];
    expect([incomplete.map(({ name, state }) => `${name} ${state}`), nodes.length]).to.deep.equal([states, 1]);
  });

  it("reports that visitors are unknown, and keeps the other traffic of the node", async () => {
    const { incomplete, total } = await gather([
      answerWith(working, { omitsVisitors: true }),
      answerWith(working, { omitsVisitors: true, omitsBytes: true }),
      answerWith(working, { omitsVisitors: false, omitsBytes: false }),
    ]);
    const visitors = "outside visitors, whose number is unknown in a cluster of more than 1000 nodes";
    expect(formatMissingNodes(incomplete)).to.deep.equal([
      `n0: not counting: ${visitors}`,
      `n1: not counting: bytes, because traffic_counters is set to connections; ${visitors}`,
    ]);
    expect(total.successes).to.equal(30);
  });

  it("queries no further node after the time limit", async () => {
    const answers = Array.from({ length: CONCURRENCY + 5 }, () => answerWith(working));
    const { nodes, incomplete } = await gather(answers, { delayMs: GATHER_LIMIT_MS });
    expect([nodes.length, incomplete.length]).to.deep.equal([CONCURRENCY, 5]);
  });

  it("aligns the minutes of a node whose clock is wrong", async () => {
    const { history } = await gather([-1, 0, 1, 600].map((skew) => answerWith(working, { minute: MINUTE + skew })));
    expect(history.map(({ successes }) => successes)).to.deep.equal([10, 30]);
  });

  it("joins the server's denials with the client's failures through a virtual IP", async () => {
    const ends = [{ failures: 2, vip: "db:80" }, { denied: 6 }].map((counts) => samplePair("web", "db", counts));
    const { pairs } = await gather(ends.map((pair) => answerWith(pair)));
    expect(pairs).to.deep.equal([samplePair("web", "db", { failures: 2, denied: 6, vip: "db:80" })]);
  });
});

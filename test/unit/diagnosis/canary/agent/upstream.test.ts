import { expect } from "chai";
import { UpstreamCheck } from "../../../../../diagnosis/canary/agent/upstream.ts";
import { tryParseUpstream } from "../../../../../dns/endpoint.ts";
import { Upstream, type UpstreamStatus } from "../../../../../dns/forward/upstream.ts";

const [FIRST, SECOND] = ["10.0.0.1:53", "10.0.0.2:53"];

function createStatus(address: string, answers: number, failures = 0, cause = "no answer"): UpstreamStatus {
  const upstream = new Upstream(tryParseUpstream(address) ?? expect.fail(address));
  for (let count = 0; count < answers; count++) upstream.answered(1, 0);
  for (let count = 0; count < failures; count++) upstream.failed("timeout", cause, "server");
  return upstream.status();
}

describe("the canary's upstream check", () => {
  const dead = createStatus(FIRST, 1, 3);
  const cases: readonly (readonly [title: string, state: string, upstreams: readonly UpstreamStatus[]])[] = [
    ["an upstream answers", "verified", [createStatus(FIRST, 1)]],
    ["an upstream has lost one query", "verified", [createStatus(FIRST, 1, 1)]],
    ["one of two upstreams is down", "verified", [dead, createStatus(SECOND, 1)]],
    ["the only upstream has stopped answering", "failing", [dead]],
    ["the only upstream has been down since the start", "failing", [createStatus(FIRST, 0, 3)]],
    ["the only upstream rejects every query", "failing", [{ ...createStatus(FIRST, 5), rejectsAll: "SERVFAIL" }]],
    ["the route to the upstream has disappeared", "failing", [createStatus(FIRST, 1, 3, "ENETUNREACH")]],
    ["the upstream has never had a route", "not-checked", [createStatus(FIRST, 0, 3, "ENETUNREACH")]],
    ["there is no upstream", "not-checked", []],
    ["the upstream has not answered yet", "not-checked", [createStatus(FIRST, 0, 1)]],
    ["the upstream has a loopback address", "not-checked", [createStatus("127.0.0.53:53", 1)]],
    ["only an IPv6 upstream works", "not-checked", [dead, createStatus("[fd00::1]:53", 1)]],
  ];
  for (const [title, state, upstreams] of cases) {
    it(`is ${state} if ${title}`, () => {
      const result = new UpstreamCheck().assess(upstreams, 0);
      expect(typeof result === "string" ? "not-checked" : result.state).to.equal(state);
    });
  }

  it("advances the time of the last success only after another answer", () => {
    const check = new UpstreamCheck();
    const verified = { kind: "upstream", state: "verified", verifiedAt: "1970-01-01T00:00:01.000Z" };
    for (const now of [1000, 2000]) expect(check.assess([createStatus(FIRST, 1)], now)).to.deep.equal(verified);
    expect(check.assess([dead], 3000)).to.deep.equal({ ...verified, state: "failing", detail: `upstream ${FIRST}` });
    expect(check.assess([createStatus(FIRST, 2)], 4000)).to.include({ verifiedAt: "1970-01-01T00:00:04.000Z" });
  });
});

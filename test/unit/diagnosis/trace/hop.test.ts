import { expect } from "chai";
import { renderPlain } from "../../../../agent/cli/lines.ts";
import type { Hop } from "../../../../diagnosis/trace/hop.ts";
import { formatHops, summarizeHops } from "../../../../diagnosis/trace/output.ts";

const ROUTE: Hop = { hop: "route", ok: true, text: "exists" };
const CONNECT: Hop = { hop: "connect", ok: true, text: "accepted", verified: true };
const verdict = (hops: Hop[], ...missing: string[]) =>
  renderPlain(formatHops(summarizeHops(hops, missing))).slice(hops.length);

describe("the verdict of a trace", () => {
  it("is ok only if traffic worked and no evidence is missing", () => {
    expect(verdict([ROUTE, CONNECT])).to.deep.equal(["all hops are ok"]);
    expect(verdict([ROUTE])).to.deep.equal(["no hop failed, but no traffic was seen to reach the destination"]);
    expect(verdict([CONNECT], "n2")).to.deep.equal([
      "missing evidence: n2",
      "the probes succeeded, but the trace is incomplete",
    ]);
  });

  it("names the first warning, unless a hop is broken", () => {
    const warning: Hop = { hop: "connect", ok: true, warning: true, text: "refused" };
    expect(verdict([CONNECT, warning])).to.deep.equal(["first warning: connect: refused"]);
    expect(verdict([warning, { ...ROUTE, ok: false }])).to.deep.equal([
      "first broken hop: route: exists",
      "suggested fix: compare the routes of the origin with its network configuration",
    ]);
  });

  it("names a cause instead of an earlier symptom", () => {
    const symptom: Hop = { hop: "task", ok: false, text: "unreachable", isSymptom: true };
    const cause: Hop = { hop: "backend", ok: false, text: "lost", remedy: "allow VXLAN" };
    expect(verdict([symptom, cause])).to.deep.equal(["first broken hop: backend: lost", "suggested fix: allow VXLAN"]);
    expect(summarizeHops([symptom, { ...cause, isSymptom: true }], []).broken?.hop).to.equal("task");
  });

  const PING: Hop = { hop: "ping", ok: true, text: "", verified: true };
  for (const [name, broken, others, step] of [
    ["a lost request", { hop: "size" }, [], /smaller MTU/],
    ["lost full-size pings", { hop: "ping", isSizeLimit: true }, [], /smaller MTU/],
    ["a silent port of a host that answers pings", { hop: "connect", result: "no answer" }, [PING], /answers pings/],
    ["a silent host", { hop: "connect", result: "no answer" }, [], /destination is running/],
    ["a refusal", { hop: "backend", result: "ECONNREFUSED" }, [PING], /server listens/],
    ["a hop of a later release", { hop: "new" }, [], /dcos-net status/],
    ["a hop with its own fix", { hop: "size", remedy: "own" }, [], /^own$/],
  ] as const) {
    it(`has a next step for ${name}`, () => {
      expect(summarizeHops([{ ok: false, text: "", ...broken }, ...others], []).broken?.remedy).to.match(step);
    });
  }

  it("is not verified if any hop failed", () => {
    expect(summarizeHops([CONNECT, { ...ROUTE, ok: false }], []).verified).to.equal(false);
  });
});

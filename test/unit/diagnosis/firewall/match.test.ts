import { expect } from "chai";
import { evaluateMatch, type MatchResult } from "../../../../diagnosis/firewall/match.ts";
import type { Flow } from "../../../../diagnosis/firewall/ruleset.ts";

const FLOW: Flow = { hook: "input", incoming: "eth0", from: "10.0.0.2", protocol: "udp", port: 64_000 };
const header = (protocol: string, field: string): object => ({ payload: { protocol, field } });
const equalAndUnequal = (left: unknown, right: unknown): MatchResult[] =>
  ["==", "!="].map((op) => evaluateMatch({ op, left, right }, FLOW));

describe("firewall match evaluation", () => {
  it("treats != as the opposite of == for fields that the packet has", () => {
    for (const [left, matching, other] of [
      [header("udp", "dport"), 64_000, 53],
      [header("udp", "dport"), { set: [53, 64_000] }, { set: [53, 123] }],
      [header("th", "dport"), { range: [64_000, 64_000] }, { range: [1, 63_999] }],
      [header("ip", "saddr"), { prefix: { addr: "10.0.0.0", len: 8 } }, "10.0.0.3"],
      [{ meta: { key: "iifname" } }, "eth*", "eth"],
      [{ meta: { key: "l4proto" } }, "udp", "tcp"],
      [{ meta: { key: "l4proto" } }, 17, 6],
      [{ ct: { key: "state" } }, "new", "established"],
    ]) {
      expect(equalAndUnequal(left, matching), JSON.stringify(matching)).to.deep.equal([true, false]);
      expect(equalAndUnequal(left, other), JSON.stringify(other)).to.deep.equal([false, true]);
    }
  });

  it("matches only the state of an untracked packet, which has no connection", () => {
    const match = (key: string, right: string) =>
      evaluateMatch({ op: "in", left: { ct: { key } }, right }, { ...FLOW, state: "untracked" });
    expect([match("state", "untracked"), match("state", "new"), match("status", "dnat")]).to.deep.equal([
      true,
      false,
      false,
    ]);
  });

  it("never matches a header of another protocol", () => {
    for (const field of [header("tcp", "dport"), header("icmp", "type"), header("ip6", "saddr")]) {
      for (const left of [field, { "&": [field, 1] }, { concat: [header("ip", "saddr"), field] }]) {
        for (const right of [1, { set: [22, 64_000] }, "@named"]) {
          expect(equalAndUnequal(left, right), JSON.stringify(left)).to.deep.equal([false, false]);
        }
      }
    }
  });

  it("is undecided if the value is unknown", () => {
    for (const left of [
      header("udp", "sport"),
      header("ether", "saddr"),
      { payload: { base: "th", offset: 0, len: 8 } },
    ]) {
      expect(equalAndUnequal(left, 1), JSON.stringify(left)).to.deep.equal([undefined, undefined]);
    }
  });
});

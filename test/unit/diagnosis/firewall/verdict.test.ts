import { expect } from "chai";
import type { Chain, Flow, Rule } from "../../../../diagnosis/firewall/ruleset.ts";
import { evaluateRuleset } from "../../../../diagnosis/firewall/verdict.ts";

const TUNNEL: Flow = { hook: "input", incoming: "eth0", from: "10.0.0.2", protocol: "udp", port: 64_000 };
const OUT: Flow = { hook: "forward", incoming: "m-dcos", outgoing: "vtep1024", from: "9.0.0.2", protocol: "tcp" };

let handle = 0;
/** Builds a rule from nft JSON statements. */
function rule(text: string, ...statements: unknown[]): Rule {
  handle += 1;
  return { handle, text, statements };
}
function match(left: unknown, right: unknown, op = "=="): unknown {
  return { match: { op, left, right } };
}
const meta = (key: string) => ({ meta: { key } });
const port = (protocol: string) => ({ payload: { protocol, field: "dport" } });
const SOURCE = { payload: { protocol: "ip", field: "saddr" } };
const DROP = { drop: null };
const ACCEPT = { accept: null };
const COUNTER = { counter: { packets: 1, bytes: 1 } };
const ESTABLISHED = match({ ct: { key: "state" } }, ["established", "related"], "in");
const INPUT = { hook: "input", priority: 0 };
const FORWARD = { hook: "forward", priority: 0, family: "ip" };

function chain(name: string, rules: readonly Rule[], base: Partial<Chain> = {}): Chain {
  return { family: "inet", table: "filter", name, rules, ...base };
}

function droppedBy(chains: readonly Chain[], flow: Flow): string | undefined {
  return evaluateRuleset({ chains }, flow).dropper?.text;
}
function isUndecided(chains: readonly Chain[], flow: Flow): boolean {
  const { dropper, mayDrop } = evaluateRuleset({ chains }, flow);
  return mayDrop && dropper === undefined;
}

describe("firewall ruleset evaluation", () => {
  it("accepts a packet if no rule matches", () => {
    expect(droppedBy([], TUNNEL)).to.equal(undefined);
    const others = [
      rule("tcp dport 64000 drop", match(port("tcp"), 64_000), DROP),
      rule("udp dport 53 drop", match(port("udp"), 53), DROP),
      rule('iifname "docker0" drop', match(meta("iifname"), "docker0"), DROP),
      rule("ip saddr 192.168.0.0/16 drop", match(SOURCE, { prefix: { addr: "192.168.0.0", len: 16 } }), DROP),
    ];
    expect(droppedBy([chain("input", others, INPUT)], TUNNEL)).to.equal(undefined);
  });

  for (const right of [64_000, { set: [53, 64_000] }, { range: [60_000, 65_535] }, { set: [{ range: [1, 65_535] }] }]) {
    it(`drops a packet whose port matches ${JSON.stringify(right)}`, () => {
      const rules = [rule("here", COUNTER, match(port("th"), right), DROP)];
      expect(droppedBy([chain("input", rules, INPUT)], TUNNEL)).to.equal("here");
    });
  }

  it("applies the chain policy unless a rule accepts the packet", () => {
    const drops = { ...FORWARD, drops: true };
    const established = rule("ct state established,related accept", ESTABLISHED, ACCEPT);
    expect(droppedBy([chain("FORWARD", [established], drops)], OUT)).to.equal("policy drop");
    const own = rule('iifname "m-*" accept', match(meta("iifname"), "m-*"), ACCEPT);
    expect(droppedBy([chain("FORWARD", [established, own], drops)], OUT)).to.equal(undefined);
  });

  for (const [text, drops] of [
    ["udp dport { 80, 64000 } drop", true],
    ["udp dport { 80, 63000-65000 } drop", true],
    ["udp dport != 22 drop", true],
    ["udp dport { 80, 6400 } drop", false],
    ["udp dport != { 22, 64000 } drop", false],
    ["udp sport 5 udp dport 64000 drop", undefined],
    ['xt match "multiport" drop comment "dport 64000"', undefined],
  ] as const)
    it(`reads the ports of an iptables extension from ${text}`, () => {
      const chains = [chain("input", [rule(text, { xt: { type: "match", name: "multiport" } }, DROP)], INPUT)];
      expect(isUndecided(chains, TUNNEL) ? undefined : droppedBy(chains, TUNNEL) !== undefined).to.equal(drops);
    });

  it("continues with the next base chain after accept", () => {
    const first = chain("early", [rule("accept", ACCEPT)], { ...INPUT, priority: -10 });
    const second = chain("late", [rule("drop", DROP)], { ...INPUT, table: "other" });
    expect(droppedBy([second, first], TUNNEL)).to.equal("drop");
  });

  it("follows jumps, returns, gotos and verdict maps", () => {
    const to = (kind: "jump" | "goto", target: string) => ({ [kind]: { target } });
    const chains = (verdict: unknown) => [
      chain("input", [rule("", verdict), rule("end", DROP)], INPUT),
      chain("returns", [rule("", { return: null }), rule("never", DROP)]),
      chain("zone", [rule("reject", { reject: { type: "icmpx" } })]),
      chain("allowed", [rule("", ACCEPT)]),
    ];
    expect(droppedBy(chains(to("jump", "returns")), TUNNEL)).to.equal("end");
    expect(droppedBy(chains(to("jump", "allowed")), TUNNEL)).to.equal(undefined);
    expect(droppedBy(chains(to("jump", "zone")), TUNNEL)).to.equal("reject");
    // A goto does not return, so the policy applies next.
    expect(droppedBy(chains(to("goto", "returns")), TUNNEL)).to.equal(undefined);
    const set = [
      ["lo", ACCEPT],
      ["eth0", to("goto", "zone")],
    ];
    expect(droppedBy(chains({ vmap: { key: meta("iifname"), data: { set } } }), TUNNEL)).to.equal("reject");
  });

  it("marks drops as uncertain at and after a condition that it cannot evaluate", () => {
    const chance = match({ numgen: { mode: "random", mod: 100 } }, 20, "<");
    expect(isUndecided([chain("input", [rule("chance", chance, DROP)], INPUT)], TUNNEL)).to.equal(true);
    const rules = [rule("perhaps", match(SOURCE, "@friends"), ACCEPT), rule("the rest", DROP)];
    expect(droppedBy([chain("input", rules, INPUT)], TUNNEL)).to.equal(undefined);
    expect(isUndecided([chain("input", rules, INPUT)], TUNNEL)).to.equal(true);
  });

  it("supports common iptables extensions", () => {
    const xt = (name: string, type = "match") => ({ xt: { type, name } });
    const rules = [
      rule("ct state related,established counter accept", xt("conntrack"), COUNTER, ACCEPT),
      rule("counter reject", xt("comment"), COUNTER, xt("REJECT", "target")),
    ];
    expect(droppedBy([chain("FORWARD", rules, FORWARD)], OUT)).to.equal("counter reject");
    const invalid = rule("ct state invalid drop", xt("conntrack"), DROP);
    expect(droppedBy([chain("FORWARD", [invalid], FORWARD)], OUT)).to.equal(undefined);
    const limited = rule("statistic", xt("statistic"), DROP);
    expect(isUndecided([chain("FORWARD", [limited], FORWARD)], OUT)).to.equal(true);
  });

  it("terminates on cyclic chains", () => {
    const again = chain("again", [rule("", { jump: { target: "again" } })]);
    const base = chain("input", [rule("", { jump: { target: "again" } })], INPUT);
    expect(droppedBy([base, again], TUNNEL)).to.equal(undefined);
  });
});

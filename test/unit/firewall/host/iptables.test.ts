import { expect } from "chai";
import { buildIptablesCommands } from "../../../../firewall/host/iptables.ts";
import type { AllowedTraffic } from "../../../../firewall/host/opening.ts";

const listing = (caller: string, policy: string, chains = "") => `table ip filter {
\tchain ${caller} {
\t\ttype filter hook forward priority filter; policy ${policy};
\t\tcounter packets 2 bytes 120 jump DOCKER-USER
\t}
${chains}}
`;
const chain = (bridge: string) => `
\tchain DCOS-NET {
\t\toifname "${bridge}" counter packets 7 bytes 588 accept
\t\toifname "docker0" counter packets 0 bytes 0 return
\t\toifname "br-*" counter packets 1 bytes 84 return
\t\tiifname "${bridge}" counter packets 7 bytes 588 accept
\t}
`;
const RULES = (bridge: string) => [
  "flush chain ip filter DCOS-NET",
  `add rule ip filter DCOS-NET oifname "${bridge}" counter accept`,
  'add rule ip filter DCOS-NET oifname "docker0" counter return',
  'add rule ip filter DCOS-NET oifname "br-*" counter return',
  `add rule ip filter DCOS-NET iifname "${bridge}" counter accept`,
];
const JUMP = "add rule ip filter FORWARD counter jump DCOS-NET";
/** Builds rules from their jump targets, with handles 10, 11, and so on. */
const jumps = (...targets: string[]) =>
  targets.map((target, index) => ({ handle: 10 + index, comment: undefined, target }));

describe("exceptions to an iptables DROP policy", () => {
  const opening = (links: string[], isComplete = true): AllowedTraffic => ({
    links,
    services: [
      { address: "198.51.100.1", protocol: "udp", port: 53 },
      { address: "fd01:d::c633:6401", protocol: "udp", port: 53 },
      { protocol: "tcp", port: 80 },
      { address: "11.0.0.0/8" },
    ],
    isComplete,
    bridgeBackends: [],
    ports: [{ protocol: "udp", port: 64000 }],
    uplinks: [],
  });
  const forward = (text: string, rules = jumps("DOCKER-USER"), links = ["d-dcos"]) =>
    buildIptablesCommands("ip", "FORWARD", { listing: text, rules }, opening(links)).map(String);

  it("are appended to FORWARD for managed bridges only", () => {
    expect(forward(listing("FORWARD", "drop"))).to.deep.equal([
      "add chain ip filter DCOS-NET",
      ...RULES("d-dcos"),
      JUMP,
    ]);
  });

  it("admit managed links to a virtual IP's backend on Docker's bridge, before they exempt that bridge", () => {
    const bridgeBackends = ["172.17.0.2", "fd00::2"].map(
      (address) => ({ address, protocol: "tcp", port: 80 }) as const,
    );
    const current = { listing: listing("FORWARD", "drop"), rules: [] };
    const commands = buildIptablesCommands("ip", "FORWARD", current, { ...opening(["d-dcos"]), bridgeBackends });
    const admission = 'add rule ip filter DCOS-NET iifname "d-dcos" ip daddr 172.17.0.2 tcp dport 80 counter accept';
    expect(commands.map(String).slice(1, -1)).to.deep.equal(RULES("d-dcos").toSpliced(2, 0, admission));
  });

  it("allow the cluster ports in INPUT, and from managed links only the listed services", () => {
    const rules = jumps("ufw-before-input");
    expect(
      buildIptablesCommands("ip", "INPUT", { listing: listing("INPUT", "drop"), rules }, opening(["m-dcos"])).map(
        String,
      ),
    ).to.deep.equal([
      "add chain ip filter DCOS-NET-SERVICES",
      "flush chain ip filter DCOS-NET-SERVICES",
      "add rule ip filter DCOS-NET-SERVICES meta l4proto icmp counter accept",
      "add rule ip filter DCOS-NET-SERVICES ip daddr 198.51.100.1 udp dport 53 counter accept",
      "add rule ip filter DCOS-NET-SERVICES tcp dport 80 counter accept",
      "add rule ip filter DCOS-NET-SERVICES ip daddr 11.0.0.0/8 counter accept",
      "add chain ip filter DCOS-NET-INPUT",
      "flush chain ip filter DCOS-NET-INPUT",
      'add rule ip filter DCOS-NET-INPUT iifname "m-dcos" counter jump DCOS-NET-SERVICES',
      "add rule ip filter DCOS-NET-INPUT udp dport 64000 counter accept",
      "add rule ip filter INPUT counter jump DCOS-NET-INPUT",
    ]);
  });

  it("lose a service only once all services are known", () => {
    const services = "\tchain DCOS-NET-SERVICES {\n\t\ttcp dport 31000 counter packets 1 bytes 60 accept\n\t}\n";
    const current = { listing: listing("INPUT", "drop", services), rules: [] };
    const plan = (isComplete: boolean) =>
      buildIptablesCommands("ip", "INPUT", current, opening(["m-dcos"], isComplete)).map(String);
    expect(plan(true)).to.include("flush chain ip filter DCOS-NET-SERVICES");
    expect(plan(false))
      .to.include("add rule ip filter DCOS-NET-SERVICES tcp dport 80 counter accept")
      .and.not.include("flush chain ip filter DCOS-NET-SERVICES");
  });

  it("need no changes without a DROP policy, without bridges, or if already in sync", () => {
    expect(forward(listing("FORWARD", "accept"))).to.deep.equal([]);
    expect(forward(listing("FORWARD", "drop"), [], [])).to.deep.equal([]);
    expect(forward("table ip filter {\n}\n")).to.deep.equal([]);
    const called = jumps("DOCKER-USER", "DCOS-NET");
    expect(forward(listing("FORWARD", "drop", chain("d-dcos")), called)).to.deep.equal([]);
  });

  it("track bridge changes and are restored after FORWARD is flushed", () => {
    const old = listing("FORWARD", "drop", chain("d-old"));
    const called = jumps("DCOS-NET");
    expect(forward(old, called)).to.deep.equal(RULES("d-dcos"));
    expect(forward(old, called, [])).to.deep.equal(["flush chain ip filter DCOS-NET"]);
    expect(forward(listing("FORWARD", "drop", chain("d-dcos")), [])).to.deep.equal([JUMP]);
  });

  it("go between ufw's user rules and its reject rules", () => {
    const text = listing("FORWARD", "drop", chain("d-dcos"));
    const ufw = ["ufw-before-forward", "ufw-after-forward", "ufw-after-logging-forward", "ufw-reject-forward"];
    const insert = "insert rule ip filter FORWARD position 12 counter jump DCOS-NET";
    expect(forward(text, jumps(...ufw))).to.deep.equal([insert]);
    expect(forward(text, jumps(...ufw.toSpliced(2, 0, "DCOS-NET")))).to.deep.equal([]);
    // ufw restarted and appended its jumps after ours.
    expect(forward(text, jumps("DCOS-NET", ...ufw))).to.deep.equal([
      "delete rule ip filter FORWARD handle 10",
      "insert rule ip filter FORWARD position 13 counter jump DCOS-NET",
    ]);
  });
});

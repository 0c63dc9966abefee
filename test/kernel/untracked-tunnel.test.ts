import { expect } from "chai";
import { findTrackingNeed } from "../../overlay/guard/agent/untracked-tunnel.ts";
import { NamespaceLab } from "../support/kernel/namespace-lab.ts";
import { needsRoot } from "../support/needs-root.ts";

const nft = (hook: string, rules: string, table = "filter") =>
  `nft 'table inet ${table} { chain own { ${rules}; }; chain base { type filter hook ${hook} priority 0; jump own; }; }'`;

/** Shell commands that set up a firewall, and whether that firewall needs the tunnel's packets to be tracked. */
const FIREWALLS: Readonly<Record<string, readonly [script: string, needsTracking: boolean]>> = {
  "no rules": ["true", false],
  "a rule for established connections": [nft("input", "ct state established,related accept"), false],
  "a map of states": [nft("input", "ct state vmap { established : accept, invalid : drop }"), false],
  "a rule for new and untracked packets": [nft("input", "ct state { new, untracked } accept"), false],
  "a rule for new forwarded connections": [nft("forward", "ct state new accept"), false],
  "a table of dcos-net": [nft("input", "ct state new accept", "dcos_policy"), false],
  "iptables with a rule for established connections": [
    "iptables-nft -A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT",
    false,
  ],
  "Docker's rules": [
    "iptables-nft -A FORWARD -m conntrack --ctstate NEW -j ACCEPT; iptables-nft -P INPUT ACCEPT",
    false,
  ],
  "a rule for new connections": [nft("input", "ct state new udp dport 64000 accept"), true],
  "a set with the state new": [nft("output", "ct state { new, established } accept"), true],
  "a rule against untracked packets": [nft("prerouting", "ct state invalid,untracked drop"), true],
  "a map with the state new": [nft("input", "ct state vmap { new : accept, untracked : drop }"), true],
  "iptables with a rule for new connections": ["iptables-nft -A INPUT -m state --state NEW -j ACCEPT", true],
  "ip6tables with a rule for new connections": ["ip6tables-nft -A OUTPUT -m conntrack --ctstate NEW -j ACCEPT", true],
};

describe("the tunnel's packets on a host with", () => {
  before(needsRoot);

  for (const [name, [script, needsTracking]] of Object.entries(FIREWALLS)) {
    it(`${name} ${needsTracking ? "stay tracked" : "need no tracking"}`, () => {
      const lab = new NamespaceLab();
      try {
        const { kernel } = lab.open("host");
        lab.run("host", script);
        expect(findTrackingNeed(kernel) !== undefined).to.equal(needsTracking);
      } finally {
        lab.close();
      }
    });
  }
});

import { expect } from "chai";
import { suggestException } from "../../../../diagnosis/evidence/exceptions.ts";
import { identifyFirewall } from "../../../../diagnosis/firewall/exception.ts";

describe("the firewall program of a rule", () => {
  for (const [family, table, chain, handle, alone, withUfw] of [
    ["inet", "firewalld", "filter_INPUT", 7, "firewalld", "firewalld"],
    ["inet", "filter", "INPUT", undefined, "nftables", "nftables"],
    ["ip", "filter", "input", undefined, "nftables", "nftables"],
    ["ip", "filter", "INPUT", undefined, "iptables", "ufw"],
    ["ip", "filter", "DOCKER-USER", 7, "iptables", "iptables"],
    ["ip", "raw", "PREROUTING", undefined, "iptables", "iptables"],
    ["ip6", "filter", "ufw6-reject-input", 7, "ufw", "ufw"],
  ] as const) {
    it(`is ${alone}, or ${withUfw} on a host with ufw, for chain ${chain} of table ${family} ${table}`, () => {
      const rule = { family, table, chain, handle };
      expect([identifyFirewall(rule), identifyFirewall(rule, true)]).to.deep.equal([alone, withUfw]);
    });
  }
});

describe("the exception that a trace suggests for a dropped tunnel packet", () => {
  for (const [chain, handle, command] of [
    ["INPUT", undefined, "iptables -A INPUT -p udp --dport 64000 -j ACCEPT"],
    ["INPUT", 7, "nft insert rule ip filter INPUT handle 7 udp dport 64000 accept"],
    ["ufw-reject-input", 7, "ufw allow 64000/udp"],
    ["ufw-user-input", 7, undefined],
    ["ufw-before-input", 7, undefined],
  ] as const) {
    it(`is ${command ?? "no command"} in chain ${chain}`, () => {
      const packet = { isTunnel: true, destinationPort: 64_000 };
      const event = { family: "ip", table: "filter", chain, handle, hook: "input", verdict: "drop", packet };
      expect(suggestException({} as never, { event, node: "n2", namespace: {} } as never)?.command).to.equal(command);
    });
  }

  const open = (options: string) => `firewall-cmd ${options} && firewall-cmd --permanent ${options}`;
  for (const [chain, command] of [
    ["filter_INPUT", open("--add-port=64000/udp")],
    ["filter_IN_dmz", open("--zone=dmz --add-port=64000/udp")],
    ["filter_IN_my_zone_post", open("--zone=my_zone --add-port=64000/udp")],
    ["filter_IN_dmz_deny", undefined],
    ["filter_IN_dmz_pre", undefined],
    ["filter_IN_policy_site", undefined],
  ] as const) {
    it(`is ${command ?? "no command"} in firewalld's chain ${chain}`, () => {
      const packet = { isTunnel: true, destinationPort: 64_000 };
      const event = { family: "inet", table: "firewalld", chain, handle: 7, hook: "input", verdict: "drop", packet };
      expect(suggestException({} as never, { event, node: "n2", namespace: {} } as never)?.command).to.equal(command);
    });
  }
});

import { expect } from "chai";
import type { Kernel, Rule } from "../../../kernel/kernel.ts";
import { AGENT_TABLE, RULE_PRIORITIES } from "../../../kernel/packet-path/identifiers.ts";
import { formatPrefix, parsePrefix } from "../../../lib/address.ts";
import { restoreTunnel } from "../../../overlay/release.ts";
import { OWNER_ALIAS } from "../../../overlay/table.ts";
import { openFake } from "../../fake-kernel/kernel.ts";

function rule(subnet: string, priority: number = RULE_PRIORITIES.overlay, table = AGENT_TABLE): Rule {
  const from = parsePrefix(subnet);
  return { family: from.ip.family, from, table, priority };
}

function openHost(...rules: Rule[]): Kernel {
  const kernel = openFake();
  const vxlan = { name: "vtep1024", vni: 1024, port: 64_000, mac: "70:b3:d5:80:00:01", learning: false };
  kernel.apply([{ do: "link.add", link: { kind: "vxlan", ...vxlan, mtu: 1420, alias: `${OWNER_ALIAS} tunnel` } }]);
  kernel.apply(rules.map((each) => ({ do: "rule.add", rule: each })));
  return kernel;
}

/** Restores the tunnel twice, and returns the rules that select a source. */
function restoreRules(...rules: Rule[]): string[] {
  const kernel = openHost(...rules);
  restoreTunnel(kernel, 1500);
  restoreTunnel(kernel, 1500);
  const all = [...kernel.rules(4), ...kernel.rules(6)];
  return all.flatMap(({ from, priority }) => (from ? `${priority} ${formatPrefix(from)}` : []));
}

describe("restoring the DC/OS tunnel after the full mode", () => {
  it("sets the daemon's MTU if it is known, and keeps the ownership alias", () => {
    const kernel = openHost();
    restoreTunnel(kernel, undefined);
    expect(kernel.link("vtep1024")?.mtu).to.equal(1420);
    restoreTunnel(kernel, 1500);
    expect(kernel.link("vtep1024")).to.include({ mtu: 1500, alias: `${OWNER_ALIAS} tunnel` });
  });

  it("gives the IPv4 rules the kernel's default priorities, and removes the IPv6 rules", () => {
    const restored = restoreRules(rule("9.0.0.0/8"), rule("12.0.0.0/8"), rule("fd01:b::/64"));
    expect(restored).to.deep.equal(["32764 12.0.0.0/8", "32765 9.0.0.0/8"]);
  });

  it("keeps other programs' rules, and places the restored rule before them", () => {
    const restored = restoreRules(rule("9.0.0.0/8"), rule("10.0.0.0/8", 100, 7));
    expect(restored).to.deep.equal(["99 9.0.0.0/8", "100 10.0.0.0/8"]);
  });

  it("adds no second rule after an interruption", () => {
    expect(restoreRules(rule("9.0.0.0/8"), rule("9.0.0.0/8", 32_765))).to.deep.equal(["32765 9.0.0.0/8"]);
  });
});

import { expect } from "chai";
import { buildBindingEntry } from "../../../firewall/address-binding.ts";
import { buildRebuildCommands, type FirewallEntry, recordChain } from "../../../firewall/commands.ts";
import { buildMasqueradeEntries } from "../../../firewall/masquerade.ts";
import { buildHostPortEntries, DEFAULT_NAT_OPTIONS, type HostPortsRequest } from "../../../firewall/portmap-rules.ts";
import { reviveChain } from "../../../firewall/recorded-rules.ts";
import { parseIp, parsePrefix } from "../../../lib/address.ts";

const owner = { network: "dcos", containerId: "web-1", ifname: "eth0" };
const addresses = ["10.77.0.5/24", "fd77::5/64"].map(parsePrefix);

function buildPorts(options: Partial<HostPortsRequest>): FirewallEntry[] {
  const mappings = [{ protocol: "tcp", hostPort: 8080, containerPort: 80 }] as const;
  return buildHostPortEntries({ owner, addresses, mappings, ...DEFAULT_NAT_OPTIONS, ...options });
}

function restore({ table, chains, elements }: FirewallEntry) {
  const owned = elements.map((element) => ({ ...element, comment: "dcos web-1 eth0" }));
  const revived = buildRebuildCommands(table, chains.map(recordChain).map(reviveChain), owned);
  expect(revived.map(String)).to.deep.equal(buildRebuildCommands(table, chains, owned).map(String));
  return revived;
}

describe("a recorded chain", () => {
  it("is restored without libnftables if it was added without", () => {
    const entries = [
      ...buildMasqueradeEntries({ owner, addresses, excludes: ["192.0.2.7/32", "fd00::/8"].map(parsePrefix) }),
      ...buildPorts({ excludeDevices: ["m-dcos", "br0"] }),
      ...buildPorts({ masqAll: true }),
    ];
    expect(entries.flatMap(restore).filter(({ isDirect }) => !isDirect)).to.deep.equal([]);
  });

  it("keeps the text of any other rule", () => {
    const entries = [
      ...buildPorts({ conditions: { 4: "ip saddr 10.0.0.0/8", 6: "meta mark 1" } }),
      buildBindingEntry(owner, "veth0", "02:00:00:00:00:05", [parseIp("fd77::5")]),
    ];
    expect(entries.map((entry) => restore(entry).every(({ isDirect }) => isDirect))).to.deep.equal([
      false,
      false,
      false,
    ]);
  });
});

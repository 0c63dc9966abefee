import { addFirewall, removeFirewall } from "../../firewall/firewall.ts";
import { buildMacSpoofEntry, MAC_SPOOF } from "../../firewall/macspoof.ts";
import { buildMasqueradeEntries, MASQUERADE } from "../../firewall/masquerade.ts";
import { buildHostPortEntries, HOST_PORTS } from "../../firewall/portmap-rules.ts";
import { openLinux } from "../../kernel/linux.ts";
import { parsePrefix } from "../../lib/address.ts";
import { filesWithPrivateRun } from "./firewall-network.ts";

/**
 * Concurrency test worker: repeatedly adds and removes one container in the inherited network namespace. Arguments:
 * lock directory, container number (2 to 250), number of rounds.
 */
const [directory = "", number = "", rounds = ""] = process.argv.slice(2);
const kernel = openLinux();
const files = filesWithPrivateRun(directory);
const owner = { network: `net-${Number(number) % 3}`, containerId: `job-${number}`, ifname: "eth0" };
const addresses = [parsePrefix(`10.77.${Number(number) % 3}.${number}/24`)];
for (let round = 0; round < Number(rounds); round++) {
  const ports = buildHostPortEntries({
    owner,
    addresses,
    mappings: [{ protocol: "tcp", hostPort: 8000 + Number(number), containerPort: 80 }],
    snat: true,
    masqAll: false,
    conditions: { 4: undefined, 6: undefined },
    excludeDevices: [],
  });
  addFirewall(kernel, files, [
    ...buildMasqueradeEntries({ owner, addresses, excludes: [] }),
    ...ports,
    buildMacSpoofEntry(owner, `veth${number}`, "02:00:00:00:00:05"),
  ]);
  const removed = removeFirewall(kernel, files, [MASQUERADE[4], HOST_PORTS[4], MAC_SPOOF], owner);
  if (removed.length !== 5) throw new Error(`${removed.length} elements were removed, 5 added`);
}

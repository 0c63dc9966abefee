import { ForwardingRecord, TRANSIT_TABLE } from "../firewall/forwarding/record.ts";
import { isForwarding } from "../firewall/forwarding/sysctls.ts";
import type { Family } from "../lib/address.ts";
import type { Call, Host } from "./protocol.ts";

const LOCK_WAIT_MS = 30_000;

/** Makes the host forward the traffic of the containers behind `link`, without making it a router. */
export function ensureForwarding({ note }: Call, host: Host, family: Family, link: string | undefined): void {
  const { files } = host;
  const kernel = host.kernel();
  if (isForwarding(kernel, family)) {
    const owner = new ForwardingRecord(kernel, files, family).read();
    if (typeof owner !== "object") return;
    const isKnown = link === undefined || owner.pluginLinks.includes(link);
    if (isKnown && kernel.nftables.chains(family === 4 ? "ip" : "ip6", TRANSIT_TABLE) !== undefined) return;
  }
  // Only a network's first container gets here, so the plugins do not load this code at start-up.
  const { TransitFilter } =
    require("../firewall/forwarding/transit-filter.ts") as typeof import("../firewall/forwarding/transit-filter.ts");
  new TransitFilter({ kernel, files, family, lockWaitMs: LOCK_WAIT_MS, note }).enable(link);
}

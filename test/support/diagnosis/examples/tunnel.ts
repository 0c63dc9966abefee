import type { TransitObservations } from "../../../../overlay/agent/transit/rules.ts";
import type { TunnelFilterObservations } from "../../../../overlay/guard/agent/rules.ts";
import type { MulticastObservations } from "../../../../overlay/multicast/agent/rules.ts";

export type TunnelExample = TunnelFilterObservations & TransitObservations & MulticastObservations;

const IDLE = { divided: [], limited: [], limit: 10_000 };
const JOINED = { name: "shop_default", containers: ["shop-cache-1"], groups: ["224.2.2.3"] };

/** Observations that trigger the findings about the VXLAN filter, the transit filter and multicast. */
export const TUNNEL_EXAMPLES = {
  "tunnel-source-dropped": [{ droppedTunnelSources: ["192.168.7.99"] }],
  "transit-dropped": [{ droppedTransit: [{ family: 4, paths: ["from eth0 to eth1"] }] }],
  "multicast-not-carried": [
    { multicast: { ...IDLE, divided: [{ ...JOINED, reason: "unsupported", nodes: ["node-b"] }] } },
    { multicast: { ...IDLE, divided: [{ ...JOINED, reason: "disabled" }] } },
    { multicast: { ...IDLE, divided: [{ ...JOINED, reason: "collision", other: "blog_default" }] } },
  ],
  "multicast-limited": [{ multicast: { ...IDLE, limited: ["shop_default"] } }],
} satisfies Record<string, TunnelExample[]>;

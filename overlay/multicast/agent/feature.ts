import { listTable } from "../../../agent/cleanup/feature-tables.ts";
import type { Host } from "../../../agent/cleanup/host.ts";
import type { ManagedResource } from "../../../agent/cleanup/resource.ts";
import { clusterFeature } from "../../../agent/cluster/feature.ts";
import { integer } from "../../../agent/config/kinds.ts";
import type { Feature } from "../../../agent/feature.ts";
import { removeLink } from "../../../agent/host/remove-link.ts";
import { isMulticastPort } from "../../../firewall/agent-ports.ts";
import { hasProjects, MULTICAST_TABLE } from "../model.ts";
import { MULTICAST_RULES, MULTICAST_STATE } from "./rules.ts";

const SETTINGS = {
  multicast_limit: integer(10_000, "packets per second", 0, 1_000_000, {
    doc: "The multicast and broadcast that a node copies to other nodes for each project network. 0 turns copying off.",
    scope: "cluster-default",
  }),
};

declare module "../../../agent/config/schema.ts" {
  interface Schema extends Readonly<typeof SETTINGS> {}
}

/** Carries the multicast and broadcast of project networks between nodes. */
export const multicastFeature: Feature = {
  name: "multicast",
  needs: [clusterFeature, "nftables"],
  settings: SETTINGS,
  isInUse: ({ get }) => hasProjects(get(clusterFeature).source.current()?.cluster),
  hasLeftovers: (context) => listResources(context).length > 0,
  start: async (context) =>
    new (await import("./start.ts")).RunningMulticast({ ...context, source: context.get(clusterFeature).source }),
  tables: [MULTICAST_TABLE, `bridge ${MULTICAST_TABLE}`],
  resources: async (host) => listResources(host),
  findings: { rules: MULTICAST_RULES, observe: (state) => ({ multicast: MULTICAST_STATE.read(state) }) },
};

/** The ports come first, because the tables protect them. */
function listResources(host: Host): ManagedResource[] {
  const { kernel } = host;
  const ports = kernel.links().filter(isMulticastPort);
  return [
    ...ports.map(({ name }) => ({ what: `link ${name}`, remove: () => removeLink(kernel, name) })),
    ...(["inet", "bridge"] as const).flatMap((family) => listTable(host, MULTICAST_TABLE, {}, family)),
  ];
}

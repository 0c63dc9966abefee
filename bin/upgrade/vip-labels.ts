import { listGateways, selectReserved } from "../../bindings/agent/reserved.ts";
import { findOverlayRanges } from "../../cluster/allocation/network-ranges.ts";
import { listConfiguredUpstreams } from "../../dns/host-upstreams.ts";
import { parseDnsSettings } from "../../dns/settings.ts";
import type { NodeReserved } from "../../facts/kinds/node.ts";
import { FactView, type Snapshot } from "../../facts/view.ts";
import { probeAddresses } from "../../l4lb/agent/address-probe.ts";
import { listLiteralClaims } from "../../l4lb/declare.ts";
import { LabelRules } from "../../l4lb/label-rules.ts";
import { backendName } from "../../l4lb/service.ts";
import { formatIp, type Ip } from "../../lib/address.ts";
import { NO_BINDINGS } from "../../lib/net/bindings.ts";
import type { UpgradeCheck, UpgradeContext } from "./check.ts";

/** Applies the agent's label rules. Nodes of 0.1.0 do not publish their networks, so each host checks its own. */
export const vipLabelCheck: UpgradeCheck = {
  name: "VIP labels",
  change: "a label cannot claim an address that the cluster or another host uses",
  since: "0.3.0",
  stopsService: true,
  remedy: "move each virtual IP to an unused address; where a binding helps, add it on the first upgraded node",
  async find(context) {
    const view = await context.view();
    const claims = [...view.inventory.registrations.values()].flatMap((task) =>
      task.body.state === "running" ? listLiteralClaims(task) : [],
    );
    if (claims.length === 0) return [];
    const addresses = new Map(claims.map(({ ip }) => [formatIp(ip), ip]));
    const upgraded = withReserved(view, context.node, await readReserved(context, view, [...addresses.values()]));
    const rules = new LabelRules({
      snapshot: () => upgraded,
      bindings: () => NO_BINDINGS,
      overlayRanges: () => findOverlayRanges(view, context.node),
      wasServed: () => true,
    });
    return claims.flatMap((claim) => {
      const { id, framework } = claim.task.body;
      const refusal = rules.checkAddress(claim.ip);
      return refusal ? `${backendName(claim)} of task ${id} of ${framework.name}: ${refusal.reason}` : [];
    });
  },
};

/** Returns the addresses that this node will publish after the upgrade. */
async function readReserved(
  { config, kernel, node }: UpgradeContext,
  view: Snapshot,
  claimed: readonly Ip[],
): Promise<NodeReserved> {
  const overlayRanges = findOverlayRanges(view, node);
  const advertised = view.nodes.get(node)?.fact.body.addresses ?? [];
  const dns = config.dns === "off" ? undefined : parseDnsSettings(config);
  return {
    ...selectReserved({ addresses: kernel.addresses(), advertised, overlayRanges, dns: undefined }),
    ...(dns && {
      dns: dns.listen.map(({ ip }) => formatIp(ip)),
      upstreams: listConfiguredUpstreams(dns).map(({ ip }) => formatIp(ip)),
    }),
    gateways: listGateways(kernel.routes(), overlayRanges),
    probed: await probeAddresses({ kernel, nodes: view.nodes, isServed: () => true }, claimed),
  };
}

function withReserved(view: Snapshot, node: string, reserved: NodeReserved): Snapshot {
  if (!view.nodes.has(node)) throw new Error(`the facts of the old agent do not describe node ${node}`);
  const facts = [...view.nodes.values()].map(({ fact }) =>
    fact.owner === node ? { ...fact, body: { ...fact.body, reserved } } : fact,
  );
  const changed = new FactView();
  changed.apply(facts.map((fact) => ({ type: "put", fact })));
  return { ...view, nodes: changed.snapshot().nodes };
}

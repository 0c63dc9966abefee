import { clusterFeature } from "../../../agent/cluster/feature.ts";
import { LOCAL_NETWORKS } from "../../../agent/cluster/local-networks.ts";
import type { Feature, FeatureFindings } from "../../../agent/feature.ts";
import { getJson, post } from "../../../agent/http/route-builders.ts";
import { listOverlayRanges } from "../../../cluster/allocation/network-ranges.ts";
import { listBindings } from "../../../cluster/definition/bindings.ts";
import { bindingKind } from "../../../cluster/definition/kinds/binding.ts";
import type { AppliedOverlay } from "../../../cluster/networks/applied.ts";
import { DNS_STATE } from "../../../dns/agent/state.ts";
import type { ProbedAddresses } from "../../../facts/kinds/node.ts";
import { PUBLISH_PROBED } from "../../../l4lb/agent/inputs.ts";
import { L7_STATE } from "../../../l7lb/agent/state.ts";
import { BINDINGS_STATE } from "../api/bindings.ts";
import { listGateways, selectReserved } from "./reserved.ts";
import { SHARING_RULES, type SharingObservations } from "./rules.ts";

const MAX_CLAIMS = 10;

const findings: FeatureFindings<SharingObservations> = {
  rules: SHARING_RULES,
  observe(state) {
    const pools = [...(L7_STATE.read(state)?.pools() ?? [])].flatMap((pool) => pool.sharedClaims?.() ?? []);
    return { sharedClaims: pools.slice(0, MAX_CLAIMS) };
  },
};

/** Provides the limits on what labels may claim: the operator's bindings, and the addresses that this node uses. */
export const bindingsFeature: Feature = {
  name: "bindings",
  needs: [clusterFeature],
  async start(context) {
    const { config, kernel, state, retries, log, isStatic } = context;
    const { source } = context.get(clusterFeature);
    const { definition } = source;
    let probed: ProbedAddresses | undefined = context.config.l4lb === "off" ? undefined : { used: [], unused: [] };
    const listLocalSubnets = () => LOCAL_NETWORKS.read(state)?.listSubnets() ?? [];
    let localSubnets: readonly string[] = [];
    const publish = (known?: AppliedOverlay): void => {
      retries.track("publish the addresses of this node", () => {
        const addresses = known?.addresses ?? kernel.addresses();
        const host = { addresses, advertised: source.self.addresses, dns: DNS_STATE.read(state)?.report() };
        const overlayRanges = listOverlayRanges(source);
        const gateways = listGateways(known?.routes ?? kernel.routes(), overlayRanges);
        localSubnets = listLocalSubnets();
        const selected = selectReserved({ ...host, overlayRanges, localSubnets });
        source.publishFields({ reserved: { ...selected, gateways, ...(probed && { probed }) } });
      });
    };
    publish();
    const change = async (body: unknown) =>
      (await import("./change.ts")).changeBinding(source, { log, isStatic, httpPort: config.l7_http_port }, body);
    const publishProbed = (next: ProbedAddresses): void => {
      if (Bun.deepEquals(next, probed)) return;
      probed = next;
      publish();
    };
    return {
      state: {
        ...BINDINGS_STATE.provide(() => ({ list: () => listBindings(definition.list(bindingKind)), change })),
        ...PUBLISH_PROBED.provide(() => publishProbed),
      },
      // The overlay runs a pass after every change of the host's addresses, so this feature needs no timer.
      overlayApplied: publish,
      reload: () => publish(),
      // A pass can take seconds, during which the other nodes would use the addresses of a new local network.
      stateChanged() {
        if (!Bun.deepEquals(listLocalSubnets(), localSubnets)) publish();
      },
    };
  },
  routes: (state) => [
    getJson("/v1/bindings", () => BINDINGS_STATE.get(state).list()),
    post("/v1/bindings", (body) => BINDINGS_STATE.get(state).change(body)),
  ],
  findings,
  commands: () => require("../cli/commands.ts") as typeof import("../cli/commands.ts"),
};

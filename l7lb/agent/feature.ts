import { clusterFeature } from "../../agent/cluster/feature.ts";
import { HAS_PENDING_PROXY, HOST_SERVICES } from "../../agent/contracts/packet-path.ts";
import type { Feature } from "../../agent/feature.ts";
import { FINDINGS_STATE } from "../../agent/http/state.ts";
import { followBindings } from "../../cluster/definition/bindings.ts";
import type { HostService } from "../../firewall/host/opening.ts";
import { formatIp, tryParseIp } from "../../lib/address.ts";
import type { L7State } from "../report.ts";
import { L7_FINDINGS } from "./findings.ts";
import { L7_METRICS } from "./metrics.ts";
import { balancerResources, removeObsoleteBalancers } from "./resources.ts";
import { l7Routes } from "./routes.ts";
import { L7_SETTINGS } from "./schema/l7.ts";
import { CERTIFICATE_SOURCE, L7_STATE, TLS_STATE } from "./state.ts";
import { TLS_METRICS } from "./tls-metrics.ts";

/** The layer 7 load balancers: one HAProxy for task labels, one per pool definition, and one for the Admin Router. */
export const l7lbFeature: Feature = {
  name: "l7",
  needs: [clusterFeature],
  settings: L7_SETTINGS,
  isEnabled: (config) => config.l7 === "on" || config.l7_admin_router === "on",
  checks: async (context) => (await import("./checks.ts")).listL7Checks(context),
  async start(context) {
    const { config, retries, log } = context;
    const { source } = context.get(clusterFeature);
    if (config.l7_acme === "") source.facts.withdrawStale(["certificate"]);
    const [{ RunningL7 }, { servePoolResults }, { serveCertificateRequests }, { serveBalancerQueries }] =
      await Promise.all([
        import("./start.ts"),
        import("./pool-rpc.ts"),
        import("./certificate-rpc.ts"),
        import("./balancer-rpc.ts"),
      ]);
    const l7 = new RunningL7({
      ...context,
      notifyStateChanged() {
        FINDINGS_STATE.read(context.state)?.expire?.();
        context.notifyStateChanged();
      },
      source,
      bindings: followBindings(source.definition),
      removeObsolete: (isDesired) =>
        retries.attempt("stop obsolete load balancers", () => removeObsoleteBalancers(context, log, isDesired)),
    });
    context.own(...servePoolResults(source, l7), ...serveCertificateRequests(source, l7));
    context.own(...serveBalancerQueries(source.rpc, config, l7));
    return {
      state: {
        ...L7_STATE.provide(() => l7),
        ...TLS_STATE.provide(() => l7.tls()),
        ...HAS_PENDING_PROXY.provide(() =>
          l7.pools().some(({ balancer }) => balancer()?.listeners !== undefined && balancer()?.isApplied === false),
        ),
      },
      reload: () => l7.reload(),
      stop: () => l7.stop(),
    };
  },
  async disable(context) {
    context.get(clusterFeature).source.facts.withdrawStale(["certificate"]);
    await removeObsoleteBalancers(context, context.log, () => false);
  },
  resources: async (host) => balancerResources(host),
  routes: l7Routes,
  metrics: [...TLS_METRICS, ...L7_METRICS],
  findings: L7_FINDINGS,
  extensions: [
    HOST_SERVICES.add((state) => {
      // The host firewall's first pass follows the start of this feature.
      const l7 = L7_STATE.read(state);
      return l7 === undefined ? [] : listBalancerPorts(l7);
    }),
  ],
  commands: () => require("../cli/commands.ts") as typeof import("../cli/commands.ts"),
};

/** The placement of pools and the exchange of certificate keys, which came with the cluster definition. */
export const l7SharingFeature: Feature = {
  name: "l7-sharing",
  needs: [clusterFeature],
  // The certificate commands also work on nodes without a load balancer.
  async start(context) {
    const { source } = context.get(clusterFeature);
    return { state: CERTIFICATE_SOURCE.provide(() => source) };
  },
};

/** Lists the ports of the load balancers. Returns undefined until all of them have a configuration. */
function listBalancerPorts(l7: L7State): HostService[] | undefined {
  const balancers = [...l7.pools()].map(({ balancer }) => balancer());
  if (balancers.includes(undefined)) return undefined;
  return balancers
    .flatMap((balancer) => balancer?.pool().frontends ?? [])
    .map(({ address, port }) => {
      const ip = tryParseIp(address);
      return { ...(ip !== undefined && ip.value !== 0n && { address: formatIp(ip) }), protocol: "tcp", port };
    });
}

import { parseNetworkPool } from "../../../agent/config/kinds.ts";
import type { FeatureContext, RunningFeature } from "../../../agent/feature.ts";
import type { Cluster } from "../../../cluster/networks/cluster.ts";
import type { ClusterSource } from "../../../cluster/source.ts";
import type { Snapshot } from "../../../facts/view.ts";
import { ManagedTable } from "../../../kernel/packet-path/drift/managed-table.ts";
import { formatIp, hostPrefix, type Prefix, tryParseIp } from "../../../lib/address.ts";
import { memoLast, memoUntilChange } from "../../../lib/collections/memo.ts";
import { isPhysical } from "../../../lib/net/physical-link.ts";
import { type Controller, startController } from "../../../lib/scheduling/controller.ts";
import { WATCHFUL_REST_MS } from "../../../lib/scheduling/rest.ts";
import { splitWords } from "../../../lib/text/words.ts";
import { buildClientFilter, listMesosDnsPorts } from "../../mesos/client-filter.ts";
import { MESOS_DNS_TABLE } from "../../mesos/table-name.ts";
import { loadEmbeddedMesosDnsConfig } from "../agent-mesos-dns.ts";

const DRIFT_CHECK_INTERVAL_MS = 2000;
const MIN_GAP_MS = 200;
const BACKOFF_MS = { first: 1000, max: 30_000 };
const OPERATION = "restrict Mesos-DNS to the cluster";

type Dependencies = Pick<FeatureContext, "config" | "kernel" | "clock" | "retries">;
type NatPaths = ReturnType<NonNullable<ClusterSource["nat"]>["paths"]>;

/** Keeps the table of dns/mesos/client-filter.ts in sync with the cluster's nodes. */
export class MesosDnsFilter implements RunningFeature {
  readonly #controller: Controller;

  constructor({ config, kernel, clock, retries }: Dependencies, source: ClusterSource) {
    const table = new ManagedTable(kernel.nftables, MESOS_DNS_TABLE);
    const ports = listMesosDnsPorts(loadEmbeddedMesosDnsConfig(config, 0));
    const listLanBridges = memoUntilChange(kernel, () => {
      const links = kernel.links();
      const masters = new Set(links.filter(isPhysical).map(({ master }) => master));
      const own = kernel.addresses().filter(({ address }) => source.self.addresses.includes(formatIp(address.ip)));
      const isLan = (name: string, index: number) => masters.has(index) || own.some(({ dev }) => dev === name);
      return links.flatMap(({ name, kind, index }) => (kind === "bridge" && isLan(name, index) ? name : [])).join(" ");
    });
    const build = memoLast(
      (
        nodes: Snapshot["nodes"],
        cluster: Cluster | undefined,
        nat: NatPaths | undefined,
        lan: string,
        bridges: string,
      ) =>
        buildClientFilter(ports, {
          sources: [...listNodeSources(nodes, cluster, nat), ...(parseNetworkPool(lan) ?? [])],
          lanBridges: splitWords(bridges),
        }),
    );
    const { view } = source.facts;
    const run = (): void =>
      void table.put(
        build(
          view.snapshot().nodes,
          source.current()?.cluster,
          source.nat?.paths(),
          config.lan_clients,
          listLanBridges(),
        ),
      );
    // The DNS server starts next, and must not open its ports before the filter exists.
    retries.track(OPERATION, run);
    this.#controller = startController(clock, {
      name: "table",
      run,
      triggers: (request) => [view.subscribe(({ nodes }) => nodes.added.length > 0 && request())],
      pace: [DRIFT_CHECK_INTERVAL_MS, WATCHFUL_REST_MS],
      minGapMs: MIN_GAP_MS,
      backoff: BACKOFF_MS,
      finding: { retries, operation: OPERATION },
    });
  }

  reload(): void {
    this.#controller.request();
  }
}

/** Lists every address from which a node can send. A static cluster's nodes have no facts. */
export function listNodeSources(nodes: Snapshot["nodes"], cluster?: Cluster, nat?: NatPaths): Prefix[] {
  const announced = [...nodes.values()].flatMap(({ fact: { body } }) => [
    ...body.addresses,
    ...(body.tunnelSources ?? []),
  ]);
  return [
    ...announced.flatMap((address) => tryParseIp(address) ?? []),
    ...(cluster?.nodes ?? []).flatMap(({ address, address6 }) => [address, address6 ?? address]),
    ...[...(nat?.values() ?? [])].flatMap(({ address }) => tryParseIp(address ?? "") ?? []),
  ].map(hostPrefix);
}

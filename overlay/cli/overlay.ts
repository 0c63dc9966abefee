import { hostname } from "node:os";
import { resolve } from "node:path";
import type { Command } from "commander";
import { queryAgentPages } from "../../agent/cli/api-option.ts";
import { EXIT } from "../../agent/cli/app.ts";
import { withUsageErrors } from "../../agent/cli/checked.ts";
import { loadNodeNames } from "../../agent/cli/node-names.ts";
import { formatCount, type Line, show, table, verdict } from "../../agent/cli/output.ts";
import { readEffectiveSettings } from "../../agent/config/effective-settings.ts";
import type { App } from "../../agent/feature.ts";
import type { FactPage } from "../../agent/http/facts.ts";
import { readSavedEncryption } from "../../cluster/encryption/saved-mode.ts";
import { type ClusterNode, type Overlay, vtepName } from "../../cluster/networks/cluster.ts";
import { overlayScopeOf } from "../../cluster/networks/scope.ts";
import { bridgeName, overlayRange } from "../../cluster/networks/subnet.ts";
import { clusterFromAgentFacts, loadSavedCluster } from "../../cluster/saved/cluster.ts";
import { readCluster } from "../../cluster/static/nodes.ts";
import { parseFact } from "../../facts/codec.ts";
import type { Fact, FactKind, FactOf } from "../../facts/fact.ts";
import { describeOperation } from "../../kernel/netlink/encode.ts";
import { formatIp, formatPrefix, type Ip } from "../../lib/address.ts";
import { readAllocated } from "../allocated-file.ts";
import { type DirectRoute, findDirectRoute } from "../direct/cli/route.ts";
import { WIREGUARD_DEVICE } from "../encryption/model.ts";
import { isEmpty, type Plan } from "../plan.ts";
import { subnetGateway } from "../table.ts";
import { type TraceInput, type TraceStep, traceAddress } from "../trace.ts";
import { findOverlayAddress, parseAddressOrName } from "./destination.ts";
import { buildOverlayView, buildPeerViews } from "./overlay-view.ts";

interface Options {
  readonly nodes?: string;
  readonly node?: string;
  readonly json?: boolean;
}

/** Registers the `overlay` commands. Only `restore` changes cluster state. */
export function addOverlay(program: Command, app: App): void {
  const overlay = program
    .command("overlay")
    .description("inspect overlay networks, and back up or restore their allocations");
  const withNodeOptions = (command: Command) =>
    command
      .option("--nodes <file>", "nodes file of a static cluster (overrides the nodes_file setting)")
      .option("--node <name>", "name of this node in the cluster")
      .option("--json", "print JSON");
  withNodeOptions(overlay.command("show"))
    .description("show networks, addresses, tunnel and MTU; exits 1 if the kernel is out of sync")
    .action((options: Options) => showOverlay(app, options));
  withNodeOptions(overlay.command("peers"))
    .description("list other nodes and check the kernel objects needed to reach them; exits 1 if an object is missing")
    .action((options: Options) => showPeers(app, options));
  withNodeOptions(overlay.command("explain"))
    .description("show an address's owner and the kernel objects on its path; exits 1 if an object is missing")
    .argument("<address>", "an IPv4 or IPv6 address, or a name from `dcos-net ps`", withUsageErrors(parseAddressOrName))
    .action((target: Ip | string, options: Options) => explain(app, target, options));
}

async function loadView(app: App, options: Options): Promise<TraceInput> {
  const { config } = readEffectiveSettings(app.files, app.settings());
  const encryption = readSavedEncryption(app.files, config.state_dir);
  const scope = overlayScopeOf(config);
  const allocated = readAllocated(app.files, config.state_dir);
  if (options.nodes === undefined && config.cluster_secret_file !== "") {
    const facts = await fetchFacts(app);
    const live = facts && clusterFromAgentFacts(app.files, config, facts);
    const { cluster, node } = live ?? loadSavedCluster(app.files, config);
    return buildOverlayView(app.kernel, cluster, options.node ?? node, scope, allocated, encryption?.mode);
  }
  const nodesFile = options.nodes === undefined ? config.nodes_file : resolve(options.nodes);
  const node = options.node ?? (config.node === "" ? hostname() : config.node);
  return buildOverlayView(app.kernel, readCluster(nodesFile, node, config), node, scope, allocated);
}

/** Fetches the current facts. Returns undefined if the agent is unreachable; the caller then uses the saved view. */
async function fetchFacts(app: App): Promise<readonly Fact[] | undefined> {
  const fetchKind = <K extends FactKind>(kind: K): Promise<FactOf<K>[]> =>
    queryAgentPages(app, {}, "/v1/facts", { kind }, (page: FactPage) => page.facts.map(parseFact) as FactOf<K>[]);
  try {
    const [nodes, assignments] = await Promise.all([fetchKind("node"), fetchKind("assignment")]);
    // The workloads matter only because they show which node has a static address.
    const hasStatic = assignments.some(({ body }) => body.closed?.overlays.some((overlay) => overlay.static));
    return [...nodes, ...assignments, ...(hasStatic ? await fetchKind("workload") : [])];
  } catch {
    return undefined;
  }
}

async function showOverlay(app: App, options: Options): Promise<void> {
  const view = await loadView(app, options);
  const { self, desired, plan, cluster } = view;
  const lacksDevice = desired.encryption?.hasDevice === false;
  const output = {
    node: self.name,
    tunnel:
      cluster.overlays.length === 0 || (desired.vtep ?? desired.encryption) === undefined
        ? undefined
        : describeTunnel(view),
    ...(desired.encryption && { encryption: { mode: desired.encryption.mode, link: WIREGUARD_DEVICE } }),
    mtu: desired.mtu,
    peers: cluster.nodes.length - 1,
    overlays: cluster.overlays.map((overlay) => describeOverlay(overlay, self)),
    missing: [...(lacksDevice ? [`add link ${WIREGUARD_DEVICE}`] : []), ...describePendingChanges(plan)],
    conflicts: [...desired.omitted, ...plan.conflicts, ...plan.routeConflicts.map(({ message }) => message)],
  };
  show(app.out, options.json === true, output, formatOverlays);
  if (!isEmpty(plan) || lacksDevice) app.exitCode = EXIT.bad;
}

function describeTunnel({ self, cluster }: TraceInput) {
  const { ip, ip6, mac } = self.vtep;
  return {
    link: vtepName(cluster.vni),
    vni: cluster.vni,
    port: cluster.port,
    mac,
    addresses: [ip, ip6].flatMap((prefix) => (prefix === undefined ? [] : formatPrefix(prefix))),
  };
}

function formatTunnels(
  tunnel: ReturnType<typeof describeTunnel>,
  encryption?: { mode: string; link: string },
): string[] {
  const addresses = tunnel.addresses.join(" ");
  return [
    ...(encryption?.mode === "required"
      ? []
      : [`tunnel  ${tunnel.link}, UDP port ${tunnel.port}, ${tunnel.mac}, ${addresses}`]),
    ...(encryption === undefined ? [] : [`tunnel  ${encryption.link}, encryption ${encryption.mode}, ${addresses}`]),
  ];
}

function describeOverlay(overlay: Overlay, self: ClusterNode) {
  const { v4, v6 } = self.subnets.get(overlay.name) ?? {};
  const localSubnets = [v4, v6].flatMap((prefix) => prefix ?? []);
  const ranges = ([4, 6] as const).flatMap((family) => overlayRange(overlay, family) ?? []);
  return {
    name: overlay.name,
    subnets: ranges.map(({ subnet }) => formatPrefix(subnet)),
    here: localSubnets.map(formatPrefix),
    bridge: bridgeName("m", overlay.name),
    gateways: localSubnets.map((prefix) => formatIp(subnetGateway(prefix).ip)),
    isolated: overlay.isolated,
  };
}

/** Describes the operations needed to bring the kernel in sync. */
function describePendingChanges({ isolation, links, sysctls, local, peers }: Plan): string[] {
  return [
    ...(isolation ? ["set up the isolation table"] : []),
    ...[...links, ...local, ...peers].map(describeOperation),
    ...sysctls.map(({ path, value }) => `set sysctl ${path}=${value}`),
  ];
}

const MAX_MISSING_SHOWN = 20;

function formatOverlays(output: {
  readonly node: string;
  readonly encryption?: { readonly mode: string; readonly link: string };
  readonly tunnel: ReturnType<typeof describeTunnel> | undefined;
  readonly mtu: { readonly reason: string };
  readonly peers: number;
  readonly overlays: readonly ReturnType<typeof describeOverlay>[];
  readonly missing: readonly string[];
  readonly conflicts: readonly string[];
}): Line[] {
  const { node, tunnel, mtu, peers, overlays, missing, conflicts } = output;
  const rows = overlays.map(({ name, subnets, here, bridge, gateways, isolated }) => [
    name,
    subnets.join(" "),
    here.join(" "),
    bridge,
    gateways.join(" "),
    isolated ? "yes" : "no",
  ]);
  const more = missing.length - MAX_MISSING_SHOWN;
  return [
    ...conflicts.map((line) => `! ${line}`),
    ...missing.slice(0, MAX_MISSING_SHOWN).map((line) => `! pending kernel change: ${line}`),
    ...(more > 0 ? [`! and ${more} more`] : []),
    `node    ${node}, ${formatCount(peers, "peer")}`,
    ...(tunnel === undefined
      ? ["tunnel  none, because no overlay is enabled"]
      : formatTunnels(tunnel, output.encryption)),
    `MTU     ${mtu.reason}`,
    ...table(["OVERLAY", "SUBNETS", "THIS NODE", "BRIDGE", "GATEWAYS", "ISOLATED"], rows, {
      optional: ["GATEWAYS", "BRIDGE"],
    }),
  ];
}

async function showPeers(app: App, options: Options): Promise<void> {
  const peers = buildPeerViews(await loadView(app, options));
  const nameNode = await loadNodeNames(app, options);
  show(app.out, options.json === true, peers, (views) =>
    table(
      ["NODE", "ADDRESS", "ENDPOINT", "MAC", "SUBNETS", "KERNEL"],
      views.map(({ node, address, endpoint, mac, subnets, objects, missing }) => [
        nameNode(node),
        address,
        endpoint,
        mac,
        Object.values(subnets).flat().join(" "),
        verdict(
          missing.length === 0 ? `all ${objects} objects` : `MISSING ${missing.join("; ")}`,
          missing.length === 0,
        ),
      ]),
      { optional: ["MAC", "ENDPOINT"] },
    ),
  );
  if (peers.some(({ missing }) => missing.length > 0)) app.exitCode = EXIT.bad;
}

async function explain(app: App, target: Ip | string, options: Options): Promise<void> {
  const address = typeof target === "string" ? await findOverlayAddress(app, options, target) : target;
  const trace = traceAddress(address, await loadView(app, options));
  const direct = findDirectRoute(app.kernel, address);
  show(app.out, options.json === true, { ...trace, ...(direct && { direct }) }, ({ about, steps, missing }) => [
    about,
    ...(direct === undefined ? [] : formatDirectRoute(direct)),
    ...steps.map(formatStep),
    ...(missing === undefined ? [] : [`first missing: ${missing}`]),
  ]);
  if (trace.missing !== undefined) app.exitCode = EXIT.bad;
}

/** Ends with the heading for the tunnel's objects, which other traffic still needs. */
function formatDirectRoute({ from, objects }: DirectRoute): string[] {
  return [
    `direct route, in use for the containers in ${from}:`,
    ...objects.map((object) => formatStep({ object, present: true })),
    "tunnel, for the host and other networks, and as the fallback:",
  ];
}

function formatStep({ object, present }: TraceStep): string {
  return `  ${present ? "ok     " : "MISSING"}  ${object}`;
}

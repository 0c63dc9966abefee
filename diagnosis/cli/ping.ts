import type { Command } from "commander";
import { queryAgent, withApi } from "../../agent/cli/api-option.ts";
import { EXIT } from "../../agent/cli/app.ts";
import { integerInRange, UsageError } from "../../agent/cli/checked.ts";
import { show } from "../../agent/cli/output.ts";
import { findReplicas, ignoreUnlessMisspelled, listUsableAddresses, preferServers } from "../../agent/cli/workloads.ts";
import type { App } from "../../agent/feature.ts";
import type { FoundWorkload } from "../../agent/http/workloads.ts";
import { type ProbeResult, probe } from "../../kernel/sockets/probe.ts";
import { isL4lbUnavailable } from "../../l4lb/api/error-cause.ts";
import { listVipLabels } from "../../l4lb/cli/workload-vips.ts";
import { formatIp, parseIp, tryParseIp } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import { asNetError, NetError } from "../../lib/error.ts";
import { formatHost } from "../../lib/net/endpoint.ts";
import type { NetworkSpec } from "../../overlay/api/networks.ts";
import { type NetworkContext, preferOpenAddresses } from "../trace/closed.ts";
import type { TraceOrigin } from "../trace/origin.ts";
import { fetchVipTrace } from "../trace/vip.ts";
import { type OriginOptions, openOrigin } from "./origin.ts";
import { FROM_HELP, splitPort } from "./trace.ts";

const CONNECT_TIMEOUT_MS = 2000;
const INTERVAL_MS = 200;

interface Options extends OriginOptions {
  readonly count: number;
}

interface PingTarget {
  readonly ip: string;
  readonly port: number;
}

/** The endpoints of a virtual IP, or the workloads whose addresses depend on the origin. */
type Found = { readonly endpoints: readonly PingTarget[] } | { readonly replicas: readonly FoundWorkload[] };

/** The result of one connection attempt. */
type Ping = PingTarget & ProbeResult;

export function addPing(program: Command, app: App): void {
  withApi(program.command("ping"))
    .description("test a TCP virtual IP or container by connecting repeatedly; exits 1 if any connection fails")
    .argument("<destination>", "NAME[:PORT] or ADDRESS[:PORT]; the suffix .l4lb.thisdcos.directory is optional")
    .option("--count <number>", "number of connections to each address and port", integerInRange(1, 1000), 5)
    .option("--from <container>", `connect ${FROM_HELP}`)
    .action((destination: string, options: Options) => ping(app, destination, options));
}

async function ping(app: App, destination: string, options: Options): Promise<void> {
  const found = await findDestination(app, destination, options);
  using origin = await openOrigin(app, options);
  const endpoints =
    "endpoints" in found
      ? found.endpoints
      : listEndpoints(await fetchNetworkContext(app, options), origin, destination, found.replicas);
  const { kernel } = origin;
  const pings: Ping[] = [];
  for (let round = 0; round < options.count && app.out.isClosed?.() !== true; round++) {
    if (round > 0) await Bun.sleep(INTERVAL_MS);
    for (const { ip, port } of endpoints) {
      const attempt = {
        ip: formatIp(parseIp(ip)),
        port,
        ...(await probe({ kernel, clock: systemClock }, parseIp(ip), port, CONNECT_TIMEOUT_MS)),
      };
      pings.push(attempt);
      if (options.json !== true) app.out.line(formatPing(attempt));
    }
  }

  const succeeded = pings.filter(({ result }) => result === "connected");
  if (options.json === true) show(app.out, true, pings, () => []);
  else app.out.line(`${succeeded.length} of ${pings.length} connections succeeded`);
  if (succeeded.length < pings.length) app.exitCode = EXIT.bad;
}

/** Finds the virtual IP that has this name, or else the workloads. */
async function findDestination(app: App, destination: string, options: Options): Promise<Found> {
  const { name, port } = splitPort(destination);
  const tried = describePing(destination);
  if (port !== undefined && (Number(port) < 1 || Number(port) > 65_535))
    throw new UsageError("invalid", { tried, reason: "expected a port from 1 to 65535" });
  const query = (path: string) => queryAgent(app, options, path);
  const vip = await fetchVipTrace(query, { name, port, protocol: "tcp" }).catch(asNetError);
  if (vip instanceof NetError && !isL4lbUnavailable(vip)) throw vip;
  if (!(vip instanceof NetError) && vip.services.length > 0) return { endpoints: vip.services };
  const found = await findReplicas(app, options, name).catch(ignoreUnlessMisspelled).catch(asNetError);
  if (found instanceof NetError && found.code !== "not-found") throw found;
  const replicas = found instanceof NetError ? [] : found;
  // A connection to the backends would hide the reason why their virtual IP is missing.
  if (replicas.length > 0 && !replicas.some((replica) => expectsVip(replica, name, port)))
    return { replicas: preferServers(replicas) };
  if (vip instanceof NetError) throw vip;
  const reason = vip.hops.find(({ ok }) => !ok)?.text ?? "no such TCP virtual IP";
  const remedy = (found instanceof NetError && found.remedy) || "see `dcos-net vip ls` and `dcos-net ps`";
  throw new NetError("not-found", { tried, reason, remedy });
}

/** A port that neither the virtual IP nor the workload has is probably a mistyped port of the virtual IP. */
function expectsVip(workload: FoundWorkload, name: string, port: string | undefined): boolean {
  const labels = listVipLabels(workload, name);
  const isWanted = (protocol: string, number: number | undefined): boolean =>
    protocol === "tcp" && (port === undefined || number === Number(port));
  if (labels.some((label) => label.port === undefined || isWanted(label.protocol, label.port))) return true;
  return labels.length > 0 && !workload.ports.some(({ protocol, container }) => isWanted(protocol, container));
}

function describePing(destination: string): string {
  return `ping ${destination.slice(0, 100)}`;
}

async function fetchNetworkContext(app: App, options: Options): Promise<NetworkContext> {
  // A node that has no assignment yet cannot list the networks.
  const networks = await queryAgent(app, options, "/v1/networks").catch(() => []);
  return { kernel: app.kernel, networks: networks as readonly NetworkSpec[] };
}

/** Lists the addresses and ports of the replicas that `destination` names. Throws a NetError if there are none. */
export function listEndpoints(
  context: NetworkContext,
  origin: TraceOrigin,
  destination: string,
  replicas: readonly FoundWorkload[],
): PingTarget[] {
  const { name, port } = splitPort(destination);
  const [tried, named] = [describePing(destination), tryParseIp(name)];
  const usable = replicas.flatMap((replica) => {
    const addresses = listUsableAddresses(replica).filter((ip) => named === undefined || formatIp(named) === ip);
    return preferOpenAddresses(context, origin, addresses).map((ip) => ({ ip, ports: replica.ports }));
  });
  if (usable.length === 0) {
    const reason = "the workload has no address of its own that this node can use";
    throw new NetError("not-found", {
      tried,
      reason,
      remedy: "specify the node's address and port to `dcos-net trace`",
    });
  }
  if (port !== undefined) return usable.map(({ ip }) => ({ ip, port: Number(port) }));
  const declared = usable.flatMap(({ ip, ports }) =>
    ports.flatMap(({ protocol, container }) => (protocol === "tcp" && container ? { ip, port: container } : [])),
  );
  if (declared.length > 0) return declared;
  throw new UsageError("invalid", { tried, reason: "the workload declares no TCP port", remedy: "use NAME:PORT" });
}

function formatPing({ ip, port, result, milliseconds }: Ping): string {
  return `${formatHost(ip)} port ${port}: ${result}, ${milliseconds.toFixed(1)} ms`;
}

import * as v from "valibot";
import type { Config } from "../../agent/config/config.ts";
import { requestAnyDaemon } from "../../agent/http/client.ts";
import type { IpvsOperation } from "../../kernel/ipvs/ipvs.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { IpvsAddresses } from "../../l4lb/dataplanes/ipvs-addresses.ts";
import { toIpvsKey, toServiceKey } from "../../l4lb/dataplanes/ipvs-service.ts";
import { type ServiceKey, serviceName } from "../../l4lb/service.ts";
import { contains, equalIp, formatIp, type Ip, tryParseIp } from "../../lib/address.ts";
import { type Clock, systemClock } from "../../lib/clock.ts";
import { hasErrno, NetError } from "../../lib/error.ts";
import { sleep } from "../../lib/scheduling/poll.ts";
import { fetchSnapshot } from "./dns-snapshot.ts";
import type { Report } from "./step.ts";

// From DC/OS 1.13, the daemon never reads the IPVS table, and removes only the entries that it has added itself. If a
// task ends while the daemon is starting, the backend that the agent left behind would therefore stay forever.

/** A restarted daemon needs up to 70 s to learn about all backends. */
export const CONVERGENCE_MS = 75_000;
/** A daemon that has kept running needs only a moment to resolve the names of its virtual IPs. */
const RESOLUTION_MS = 5000;
const POLL_INTERVAL_MS = 1000;

const vipsSchema = v.array(
  v.object({
    vip: v.pipe(v.string(), v.regex(/^.+:\d+$/)),
    protocol: v.string(),
    backend: v.array(v.object({ ip: v.string(), port: v.number() })),
  }),
);

interface BackendAddress {
  readonly ip: Ip;
  readonly port: number;
}

/** An IPVS service that the daemon inherits. */
export interface InheritedService {
  readonly key: ServiceKey;
  readonly backends: readonly BackendAddress[];
}

/** A virtual IP that the daemon lists. `addresses` is empty if the name does not resolve yet. */
export interface ListedVip {
  readonly protocol: string;
  readonly addresses: readonly Ip[];
  readonly port: number;
  readonly backends: readonly BackendAddress[];
}

export interface PruneOptions {
  readonly kernel: Kernel;
  /** The address that identifies this host in the daemon's backends. */
  readonly address: string;
  /** Returns undefined if the daemon does not respond. */
  readonly fetchVips: () => Promise<readonly ListedVip[] | undefined>;
  /** True if the daemon has kept running as the publisher, and therefore knows all backends. */
  readonly isConverged?: boolean;
  readonly report: Report;
  readonly clock?: Clock;
}

interface Comparison {
  readonly deletions: IpvsOperation[];
  /** The names of the services whose dead backends cannot be identified. */
  readonly uncertain: string[];
}

/** Call after the virtual IPs are released and before the daemon starts. */
export function listInheritedServices(kernel: Kernel): InheritedService[] {
  const addresses = new IpvsAddresses(kernel);
  try {
    const keys = kernel.ipvs.services().flatMap((service) => toServiceKey(service) ?? []);
    if (keys.length > 0) addresses.load();
    return keys
      .filter(({ ip }) => addresses.isInherited(ip))
      .map((key) => ({ key, backends: kernel.ipvs.destinations(toIpvsKey(key)) }));
  } catch (error) {
    if (error instanceof NetError && error.code === "unsupported") return [];
    throw error;
  }
}

/** Reads the daemon's virtual IPs, and resolves their names with its records. */
export async function fetchListedVips(
  config: Pick<Config, "api_address" | "api_port">,
): Promise<ListedVip[] | undefined> {
  const { records } = await fetchSnapshot(config);
  const resolve = (host: string): Ip[] =>
    [
      host,
      ...(records.get(host.toLowerCase()) ?? []).map(({ data }) => ("address" in data ? data.address : "")),
    ].flatMap((text) => tryParseIp(text) ?? []);
  try {
    const { answer } = await requestAnyDaemon({ address: config.api_address, port: config.api_port }, "/v1/vips");
    return v.parse(vipsSchema, answer).map(({ vip, protocol, backend }) => ({
      protocol,
      addresses: resolve(vip.slice(0, vip.lastIndexOf(":"))),
      port: Number(vip.slice(vip.lastIndexOf(":") + 1)),
      backends: backend.flatMap(({ ip, port }) => resolve(ip).map((each) => ({ ip: each, port }))),
    }));
  } catch {
    // The daemon is still starting, or its API is disabled.
    return undefined;
  }
}

/**
 * Waits until the daemon lists every inherited service and backend. If it has had time to converge and still does not,
 * deletes the unlisted entries. That is safe, because the daemon adds any entry that it learns about later.
 */
export async function pruneInheritedServices(
  inherited: readonly InheritedService[],
  options: PruneOptions,
): Promise<void> {
  if (inherited.length === 0) return;
  const { kernel, fetchVips, report, isConverged = false, clock = systemClock } = options;
  const deadline = clock.monotonic() + (isConverged ? RESOLUTION_MS : CONVERGENCE_MS);
  const check = async (): Promise<Comparison> => compare(inherited, await fetchVips(), options);
  const isFinal = ({ deletions, uncertain }: Comparison): boolean =>
    uncertain.length === 0 && (isConverged || deletions.length === 0);
  let result = await check();
  if (!isFinal(result) && !isConverged)
    report(`waiting up to ${CONVERGENCE_MS / 1000} s for the DC/OS daemon to adopt all backends`);
  while (!isFinal(result) && clock.monotonic() < deadline) {
    await sleep(clock, POLL_INTERVAL_MS);
    result = await check();
  }
  for (const error of kernel.ipvs.attempt(result.deletions)) {
    if (error !== undefined && !hasErrno(error, "ESRCH") && !hasErrno(error, "ENOENT")) throw error;
  }
  if (result.deletions.length > 0) report("removed the IPVS entries of tasks that ended during the rollback");
  if (result.uncertain.length === 0) return;
  const names = result.uncertain.slice(0, 10).join(", ");
  report(`these virtual IPs may have dead backends, which you can remove with \`ipvsadm -d\`: ${names}`);
}

function compare(
  inherited: readonly InheritedService[],
  listed: readonly ListedVip[] | undefined,
  { kernel, address }: PruneOptions,
): Comparison {
  const { deletions, uncertain }: Comparison = { deletions: [], uncertain: [] };
  const existing = new Set(
    kernel.ipvs
      .services()
      .flatMap((each) => toServiceKey(each) ?? [])
      .map(serviceName),
  );
  const isContainer = createContainerTest(kernel, address);
  for (const { key, backends } of inherited.filter((each) => existing.has(serviceName(each.key)))) {
    const service = toIpvsKey(key);
    const candidates = listed?.filter(({ protocol, port }) => protocol === key.protocol && port === key.port);
    const vips = candidates?.filter(({ addresses }) => addresses.some((ip) => equalIp(ip, key.ip))) ?? [];
    if (vips.length === 0) {
      if (candidates?.every(({ addresses }) => addresses.length > 0)) deletions.push({ do: "service.delete", service });
      else uncertain.push(serviceName(key));
      continue;
    }
    const wanted = vips.flatMap((vip) => vip.backends);
    const present = kernel.ipvs.destinations(service);
    const unlisted = backends.filter((backend) => includes(present, backend) && !includes(wanted, backend));
    // The daemon lists a local host port with the host's address, but programs it with the container's address.
    const hostPorts = wanted.filter((backend) => formatIp(backend.ip) === address && !includes(present, backend));
    const mapped = hostPorts.length === 0 ? [] : unlisted.filter(({ ip }) => isContainer(ip));
    if (mapped.length > hostPorts.length) uncertain.push(serviceName(key));
    for (const destination of unlisted) {
      if (!mapped.includes(destination)) deletions.push({ do: "destination.delete", service, destination });
    }
  }
  return { deletions, uncertain };
}

/** A local container is directly reachable through a link other than the host's uplink. */
function createContainerTest(kernel: Kernel, address: string): (ip: Ip) => boolean {
  const uplink = kernel.addresses().find((each) => formatIp(each.address.ip) === address)?.dev;
  const routes = kernel.routes({}).filter(({ dev, gateway }) => gateway === undefined && dev !== uplink);
  return (ip) => routes.some(({ dst }) => contains(dst, ip));
}

function includes(endpoints: readonly BackendAddress[], { ip, port }: BackendAddress): boolean {
  return endpoints.some((each) => each.port === port && equalIp(each.ip, ip));
}

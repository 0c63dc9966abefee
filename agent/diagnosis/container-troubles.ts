import { type Wanted, whyDeaf } from "../../diagnosis/listening.ts";
import type { DeafSeen, ListeningSeen, Observations, TwinSeen } from "../../diagnosis/observations.ts";
import type { Task } from "../../facts/task.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { formatIp, tryParseIp } from "../../lib/address.ts";
import { readText } from "../../lib/text-file.ts";
import { inTurns } from "../../lib/turns.ts";
import type { Cluster } from "../../overlay/cluster.ts";
import { bridgeName } from "../../overlay/subnet.ts";
import { type ContainerLook, containersOn } from "./containers.ts";
import type { Observed } from "./observe.ts";

/** Grace period for a new task to start listening. */
const BEGINS_MS = 10_000;

/** Finds backends without a listener and duplicate addresses among this node's overlay containers. */
export async function troublesOfContainers(
  kernel: Kernel,
  { overlays }: Cluster,
  state: Observed,
  leases: string,
): Promise<Pick<Observations, "deaf" | "twins">> {
  const networks = overlays.map(({ name }) => name);
  const looks: ContainerLook[] = [];
  const bridges = networks.map((name) => bridgeName("m", name));
  await inTurns(containersOn(kernel, bridges), (some) => looks.push(...some));
  return { deaf: deafAmong(looks, state), twins: twinsAmong(looks, networks, leases) };
}

/** Returns a container's listening sockets with formatted addresses. */
export function listeningIn({ sockets }: ContainerLook): ListeningSeen[] {
  return sockets.map(({ ip, ...socket }) => ({ ...socket, ip: formatIp(ip) }));
}

/** Finds virtual IP backends on which no process listens. */
function deafAmong(looks: readonly ContainerLook[], { facts, now }: Observed): DeafSeen[] {
  if (looks.length === 0) return [];
  const byAddress = new Map(looks.flatMap((look) => look.addresses.map(({ ip }) => [ip, look] as const)));
  const found: DeafSeen[] = [];
  for (const { body, observedAt } of facts().tasks.values()) {
    if (!body.addresses.some(({ address }) => byAddress.has(address))) continue;
    if (body.state !== "running" || now() - observedAt < BEGINS_MS) continue;
    for (const wanted of backendsOf(body)) {
      const look = byAddress.get(wanted.address);
      const listening = look && listeningIn(look);
      if (listening && whyDeaf(wanted, listening) !== undefined) found.push({ ...wanted, task: body.id, listening });
    }
  }
  return found;
}

/**
 * Yields a task's IPv4 backends. Ports without a VIP label may be unused on purpose. IPv6 is skipped because clients
 * fall back to IPv4.
 */
function* backendsOf({ addresses, ports }: Task): Generator<Wanted> {
  for (const { address } of addresses) {
    if (tryParseIp(address)?.family !== 4) continue;
    for (const { protocol, container: port, vips } of ports) {
      if (port !== undefined && vips.length > 0 && protocol !== "sctp") yield { address, port, protocol };
    }
  }
}

/** Finds containers that share an IP address. The lease holder is listed first. */
function twinsAmong(looks: readonly ContainerLook[], networks: readonly string[], leases: string): TwinSeen[] {
  const holders = Map.groupBy(
    looks.flatMap(({ id, pid, link, addresses }) => {
      return addresses.filter(({ dev }) => dev === link).map((address) => ({ id, pid, ...address }));
    }),
    ({ ip }) => ip,
  );
  return [...holders].flatMap(([address, all]) => {
    if (all.length < 2) return [];
    const owner = networks.map((network) => ownerOf(`${leases}/${network}/${address}`)).find(Boolean);
    const containers = all
      .sort((a, b) => Number(b.id === owner) - Number(a.id === owner))
      .map(({ id, pid, dev, prefix }) => ({ id, pid, dev, prefix }));
    return [{ address, containers }];
  });
}

/** Maximum size of a lease file, in bytes. */
const MAX_LEASE = 4096;

/** Reads the container ID from the first line of a lease file. */
function ownerOf(path: string): string | undefined {
  try {
    return readText(path, MAX_LEASE)?.split(/\r?\n/, 1)[0];
  } catch {
    return undefined;
  }
}

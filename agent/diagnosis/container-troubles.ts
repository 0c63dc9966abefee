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

/** A program has so long to begin to listen, milliseconds. */
const BEGINS_MS = 10_000;

/** What is wrong inside the containers of this node's overlays. */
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

/** Of each container, with addresses as text. */
export function listeningIn({ sockets }: ContainerLook): ListeningSeen[] {
  return sockets.map(({ ip, ...socket }) => ({ ...socket, ip: formatIp(ip) }));
}

/** Backends of virtual IPs that nobody listens for. */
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

/** Where clients of its virtual IPs end. Ports without a label may be there for later; and a program that serves one
 *  family only is no trouble, since clients take the other. */
function* backendsOf({ addresses, ports }: Task): Generator<Wanted> {
  for (const { address } of addresses) {
    if (tryParseIp(address)?.family !== 4) continue;
    for (const { protocol, container: port, vips } of ports) {
      if (port !== undefined && vips.length > 0 && protocol !== "sctp") yield { address, port, protocol };
    }
  }
}

/** Containers that have an address that another one has. Who has the lease is its owner, and comes first. */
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

/** Bytes. */
const MAX_LEASE = 4096;

/** A lease has the id of its container in the first line. */
function ownerOf(path: string): string | undefined {
  try {
    return readText(path, MAX_LEASE)?.split(/\r?\n/, 1)[0];
  } catch {
    return undefined;
  }
}

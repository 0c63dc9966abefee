import { contains, type Prefix } from "../../../lib/address.ts";
import type { Clock } from "../../../lib/clock.ts";
import { runSliced } from "../../../lib/scheduling/time-slice.ts";
import type { Tuple } from "../../conntrack/linux.ts";
import type { Kernel } from "../../kernel.ts";
import type { Destination } from "../../sockets/diag.ts";
import { adoptConnections, type OpenConnection, tuplesOf } from "./adopt.ts";
import { areTypicalPorts, isContainer, listConnections, type SocketConnection } from "./container-sockets.ts";
import { correctDirections } from "./directions.ts";

// Conntrack takes the sender of the first packet that it sees for the client. For a connection that it has not seen
// from the start, only the containers' sockets know the real direction. The generators yield between small steps.

/** What the sockets do not show about a connection. */
export interface Hints {
  /** Returns true if a TCP client may have reached a container's port through a host port. */
  readonly isPublished?: (server: Destination, client: Destination) => boolean;
  /** Returns true for a client's tuple whose packets bypass conntrack, so that an entry would never end. */
  readonly isBypassed?: (tuple: Tuple) => boolean;
}

interface Candidate extends OpenConnection {
  /** An entry without NAT would collide with the entry of the client's next packet, and reset the connection. */
  readonly mayNeedNat?: boolean;
}

/**
 * Tracks the connections on `bridges` that are older than the first policy or a conntrack flush, and returns their
 * number. Conntrack has not seen those within a bridge, and may have picked up the others in the wrong direction.
 */
export async function adoptOpenConnections(
  kernel: Kernel,
  bridges: readonly string[],
  overlays: readonly Prefix[],
  clock: Clock,
  hints: Hints = {},
): Promise<number> {
  const subnets = listSubnets(kernel, bridges);
  if (subnets.length === 0) return 0;
  const connections = await runSliced(listCandidates(kernel, subnets, overlays, hints), clock);
  const bridged = connections.filter(
    ({ client, server, mayNeedNat }) =>
      !mayNeedNat && subnets.some((subnet) => isContainer(subnet, client.ip) && isContainer(subnet, server.ip)),
  );
  const adopted = bridged.length === 0 ? 0 : kernel.enter(() => adoptConnections(bridged));
  const directed = connections.filter((each) => each.protocol === "tcp" || hasEvidentClient(each, overlays));
  return adopted + (await runSliced(correctEntries(kernel, directed, overlays), clock));
}

/**
 * Restores the direction of the containers' TCP connections after conntrack has lost them, and returns their number.
 * A reversed entry would hide a connection from the rules that revoke it. A missing entry stalls a connection whose
 * server may not connect to its client. Connections that leave `overlays` may need NAT, so only their client's next
 * packet can restore a missing entry.
 */
export function* restoreDirections(
  kernel: Kernel,
  bridges: readonly string[],
  overlays: readonly Prefix[],
  hints: Hints = {},
): Generator<void, number> {
  const connections = yield* listCandidates(kernel, listSubnets(kernel, bridges), overlays, hints);
  const streams = connections.filter(({ protocol }) => protocol === "tcp");
  return yield* correctEntries(kernel, streams, overlays);
}

/**
 * A server's socket does not show whether this node has translated the connection, for a host port or for a local
 * client of a virtual IP. A server that sends cannot wait for its client, and would end a translated connection anyway.
 */
function* listCandidates(
  kernel: Kernel,
  subnets: readonly Prefix[],
  overlays: readonly Prefix[],
  { isPublished = () => false, isBypassed = () => false }: Hints,
): Generator<void, Candidate[]> {
  const local = kernel.addresses().flatMap(({ address }) => (isOnOverlay(address, overlays) ? address : []));
  const mayNeedNat = ({ client, server, isClientSeen, isServerSending }: SocketConnection): boolean =>
    !isClientSeen && !isServerSending && (isOnOverlay(client, local) || isPublished(server, client));
  return (yield* listConnections(subnets))
    .filter((each) => !isBypassed(tuplesOf(each).original))
    .map((each) => ({ ...each, mayNeedNat: mayNeedNat(each) }));
}

/**
 * A UDP entry does not show whether conntrack has seen the flow's start, and a server can connect its socket too. The
 * sockets therefore overrule an entry only if the ports agree with them. Flows that may need NAT are left unchanged.
 */
function hasEvidentClient({ client, server }: OpenConnection, overlays: readonly Prefix[]): boolean {
  return areTypicalPorts(client.port, server.port) && isOnOverlay(client, overlays) && isOnOverlay(server, overlays);
}

/** A missing entry is added only if the connection cannot need NAT. */
function correctEntries(
  kernel: Kernel,
  connections: readonly Candidate[],
  overlays: readonly Prefix[],
): Generator<void, number> {
  return correctDirections(
    kernel,
    connections,
    ({ client, server, mayNeedNat }) => !mayNeedNat && isOnOverlay(client, overlays) && isOnOverlay(server, overlays),
  );
}

function isOnOverlay({ ip }: Pick<Destination, "ip">, overlays: readonly Prefix[]): boolean {
  return overlays.some((range) => contains(range, ip));
}

/** Returns the bridges' own addresses with the lengths of their subnets. */
function listSubnets(kernel: Kernel, bridges: readonly string[]): Prefix[] {
  const names = new Set(bridges);
  return kernel.addresses().flatMap(({ dev, address }) => (names.has(dev) ? address : []));
}

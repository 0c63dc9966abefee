import { contains, formatIp, type Ip, parsePrefix } from "../lib/address.ts";

export interface NetworkRestrictions {
  readonly name: string;
  readonly subnet?: string | undefined;
  readonly subnet6?: string | undefined;
  readonly isolated?: boolean | undefined;
  readonly closed?: boolean | undefined;
  readonly internal?: boolean | undefined;
}

export interface NetworkBlock {
  readonly cause: string;
  readonly remedy: string;
}

/** A direct connection from a container. */
export interface Connection {
  readonly from: Ip;
  readonly to: Ip;
  /** True if `to` is an address of the container's host. */
  readonly isToHost: boolean;
}

function findNetwork(networks: readonly NetworkRestrictions[], ip: Ip): NetworkRestrictions | undefined {
  return networks.find(({ subnet, subnet6 }) => {
    const range = ip.family === 4 ? subnet : subnet6;
    return range !== undefined && contains(parsePrefix(range), ip);
  });
}

/** Applies the rules of isolated.ts to a connection that a virtual IP has sent to an unshared backend. */
export function explainUnshared(
  networks: readonly NetworkRestrictions[],
  { from, to, isToHost }: Connection,
): NetworkBlock | undefined {
  const target = findNetwork(networks, to);
  if (isToHost || target?.isolated !== true || target === findNetwork(networks, from)) return undefined;
  return {
    cause: `backend ${formatIp(to)} is on isolated network ${target.name} and is not shared with other networks`,
    remedy: `set the label L4LB_SHARED=true on the backend (in a task file, "shared": true), or attach the client to network ${target.name}`,
  };
}

/** Explains why the node has refused the connection of an internal network to a backend of a virtual IP. */
export function explainUnrelated(
  networks: readonly NetworkRestrictions[],
  { from, to }: Connection,
): NetworkBlock | undefined {
  const source = findNetwork(networks, from);
  if (source?.internal !== true || source === findNetwork(networks, to)) return undefined;
  return {
    cause: `network ${source.name} is internal, so it reaches only shared virtual IPs and those of its own project`,
    remedy: `set the label L4LB_SHARED=true on backend ${formatIp(to)}, or attach the client to a second network that is not internal`,
  };
}

/** Applies the rules of closed.ts and isolated.ts to a direct connection. */
export function explainBlock(
  networks: readonly NetworkRestrictions[],
  { from, to, isToHost }: Connection,
): NetworkBlock | undefined {
  const [source, target] = [from, to].map((ip) => findNetwork(networks, ip));
  const address = formatIp(to);
  if (target !== undefined && !isToHost) {
    const restricted = [target, source].find((network) => network?.closed === true || network?.isolated === true);
    if (restricted === undefined || source === target) return undefined;
    const client = source === undefined ? `address ${formatIp(from)}` : `network ${source.name}`;
    const vip = target.isolated === true ? "a shared virtual IP (label L4LB_SHARED=true)" : "a virtual IP";
    return {
      cause: `network ${restricted.name} is ${restricted.isolated === true ? "isolated" : "closed"}, which blocks direct connections from ${client} to ${address} on network ${target.name}`,
      remedy: `attach the client to network ${target.name}, or connect through ${source?.isolated === true ? "" : "a published port or "}${vip}`,
    };
  }
  if (source?.isolated === true) {
    const exceptions = isToHost ? ", except for DNS and published ports" : "";
    return {
      cause: `network ${source.name} is isolated, so its containers cannot connect to ${address}${exceptions}`,
      remedy: "connect through a virtual IP, or attach the container to a second network that is not isolated",
    };
  }
  if (source?.internal !== true) return undefined;
  return {
    cause: `network ${source.name} is internal, so its containers cannot connect to ${address}`,
    remedy: "attach the container to a second network that is not internal",
  };
}

/** Applies the rules to a connection to a published port. `to` is the node's address, not the container's. */
export function explainPublished(
  networks: readonly NetworkRestrictions[],
  connection: Connection,
): NetworkBlock | undefined {
  const isOwnNodeOpen = connection.isToHost && findNetwork(networks, connection.from)?.internal !== true;
  return isOwnNodeOpen ? undefined : explainBlock(networks, connection);
}

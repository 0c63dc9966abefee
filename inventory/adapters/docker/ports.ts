import { type ContainerPort, comparePorts, tryParsePortName } from "../../port-labels.ts";

/** A Docker port binding: `{"HostIp": "0.0.0.0", "HostPort": "31000"}`. */
export interface PortBinding {
  readonly HostIp?: string;
  readonly HostPort?: string;
}

/** Bindings by Docker port name, such as `80/tcp`. */
export type PortMap = Readonly<Record<string, readonly PortBinding[] | null | undefined>>;

/** Returns the ports that the Docker driver has published for an endpoint of a host-local network, if any. */
export type FindLocalPorts = (endpointId: string) => PortMap | undefined;

/**
 * Returns a container's exposed and published ports, sorted. A port is treated as unpublished if `reachable` rejects
 * all of its bind addresses, for example because they are loopback addresses.
 */
export function containerPorts(map: PortMap, reachable: (hostIp: string) => boolean): ContainerPort[] {
  const ports = new Map<string, ContainerPort>();
  for (const [name, bindings] of Object.entries(map)) {
    const port = tryParsePortName(name);
    if (port === undefined) continue;
    const hosts = (bindings ?? []).filter(({ HostIp = "" }) => reachable(HostIp)).flatMap(parseHostPort);
    if (hosts.length === 0) ports.set(name, port);
    for (const host of hosts) ports.set(`${name} ${host}`, { ...port, host });
  }
  return [...ports.values()].sort(comparePorts);
}

function parseHostPort({ HostPort = "" }: PortBinding): number[] {
  const port = /^[1-9]\d{0,4}$/.test(HostPort) ? Number(HostPort) : 0;
  return port > 0 && port <= 65_535 ? [port] : [];
}

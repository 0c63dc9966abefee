import type { LocalNetworks } from "../../agent/cluster/local-networks.ts";
import type { NetworkRecord, RecordedPort } from "../../cnm-driver/record.ts";
import type { DockerStore } from "../../cnm-driver/store.ts";
import type { PortMap } from "../../inventory/adapters/docker/ports.ts";

export function createLocalNetworks(store: Pick<DockerStore, "networks" | "network" | "endpoint">): LocalNetworks {
  return {
    listSubnets: () =>
      store
        .networks()
        .filter(isConfined)
        .flatMap(({ pools }) => pools.map(({ pool }) => pool))
        .sort(),
    findPorts(id) {
      const endpoint = store.endpoint(id);
      if (endpoint === undefined || endpoint.ports.length === 0) return undefined;
      return isConfined(store.network(endpoint.network)) ? toPortMap(endpoint.ports) : undefined;
    },
  };
}

/** A network without masquerading can reach other hosts only if the operator routes its subnet. */
function isConfined(network: NetworkRecord | undefined): boolean {
  return network?.isLocal === true && (network.masquerade || network.internal);
}

function toPortMap(ports: readonly RecordedPort[]): PortMap {
  const byName = Map.groupBy(ports, ({ containerPort, protocol }) => `${containerPort}/${protocol}`);
  const toBinding = ({ hostIp = "", hostPort }: RecordedPort) => ({ HostIp: hostIp, HostPort: String(hostPort) });
  return Object.fromEntries([...byName].map(([name, group]) => [name, group.map(toBinding)]));
}

import type { Config } from "../../../agent/config/config.ts";
import { HOST_SERVICES } from "../../../agent/contracts/packet-path.ts";
import type { FeatureContext } from "../../../agent/feature.ts";
import { listDnsAddresses } from "../../../cluster/networks/name-servers.ts";
import type { ClusterSource } from "../../../cluster/source.ts";
import type { AllowedTraffic, HostService } from "../../../firewall/host/opening.ts";
import type { RegisteredTask, Task } from "../../../inventory/task.ts";
import { formatIp } from "../../../lib/address.ts";
import { TrieMap } from "../../../lib/collections/trie.ts";
import { findMesosAgentPort } from "../../../lib/dcos/mesos-agent-port.ts";
import { compareText } from "../../../lib/text/compare.ts";

export type HostServices = Pick<AllowedTraffic, "services" | "isComplete" | "bridgeBackends">;

/** Returns a function that lists the destinations on this host that dcos-net offers to containers. */
export function followHostServices(
  { config, state, features }: Pick<FeatureContext, "config" | "state" | "features">,
  source: ClusterSource,
): () => HostServices {
  const listBackends = TrieMap.createFilter(({ body }: RegisteredTask) => isHostBackend(body, source.self.addresses));
  const listOnBridge = followBridgeBackends(source);
  const contributors = HOST_SERVICES.list(features);
  return () => {
    const contributed = contributors.map((list) => list(state, config));
    const { registrations } = source.facts.view.snapshot().inventory;
    const all = [
      ...listNodeServices(config),
      ...listBackends(registrations).flatMap(({ body }) => listBackendPorts(body)),
      ...contributed.flatMap((services) => services ?? []),
    ];
    return {
      services: sortServices(all),
      isComplete: !contributed.includes(undefined),
      bridgeBackends: listOnBridge(),
    };
  };
}

/** Returns a function that lists the backends of virtual IPs on this host's default Docker bridge. */
export function followBridgeBackends(source: ClusterSource): () => HostService[] {
  const list = ({ body }: RegisteredTask) => listBridgeBackends(body, source.self.addresses);
  const filter = TrieMap.createFilter((task: RegisteredTask) => list(task).length > 0);
  return () => sortServices(filter(source.facts.view.snapshot().inventory.registrations).flatMap(list));
}

/** Also removes duplicates. */
function sortServices(services: readonly HostService[]): HostService[] {
  const unique = new Map(services.map((each) => [JSON.stringify(each, ["address", "protocol", "port"]), each]));
  return [...unique].sort(([a], [b]) => compareText(a, b)).map(([, service]) => service);
}

/** Lists the DNS server, and the Mesos agent, at which executors register from inside their containers. */
export function listNodeServices(config: Config): HostService[] {
  const agent = findMesosAgentPort(config);
  return [
    ...(config.dns === "on" ? listDnsAddresses(config) : []).flatMap((ip) =>
      (["udp", "tcp"] as const).map((protocol) => ({ address: formatIp(ip), protocol, port: config.dns_port })),
    ),
    ...(agent === undefined
      ? []
      : [
          {
            ...(agent.address !== undefined && { address: agent.address }),
            protocol: "tcp",
            port: agent.port,
          } as const,
        ]),
  ];
}

/** Returns true if a load balancer sends connections to a task in this host's own network namespace. */
export function isHostBackend(task: Task, hostAddresses: readonly string[]): boolean {
  return task.mode === "host" && runsHere(task, hostAddresses) && listBackendPorts(task).length > 0;
}

/** Docker's firewall admits only published ports, but a virtual IP offers its port to the other containers too. */
function listBridgeBackends(task: Task, hostAddresses: readonly string[]): HostService[] {
  if (task.runtime !== "docker" || task.mode !== "bridge" || !runsHere(task, hostAddresses)) return [];
  // Mesos does not name Docker's default network.
  const addresses = task.addresses.filter(({ network = "bridge" }) => network === "bridge");
  return task.ports.flatMap(({ protocol, container: port, host, vips }) =>
    vips.length === 0 || host !== undefined || port === undefined || protocol === "sctp"
      ? []
      : addresses.map(({ address }) => ({ address, protocol, port })),
  );
}

function runsHere({ state, agent }: Task, hostAddresses: readonly string[]): boolean {
  return state !== "terminal" && agent.addresses.some((address) => hostAddresses.includes(address));
}

export function listBackendPorts({ ports, l7 }: Task): HostService[] {
  return ports.flatMap(({ protocol, container, host, vips }) => {
    const port = container ?? host;
    const isBalanced = vips.length > 0 || (l7 !== undefined && protocol === "tcp");
    return isBalanced && port !== undefined && protocol !== "sctp" ? { protocol, port } : [];
  });
}

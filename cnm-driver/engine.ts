import type Docker from "dockerode";
import { formatIp, type Prefix, parsePrefix, tryParseIp } from "../lib/address.ts";
import { openDockerClient } from "../lib/clients/docker.ts";
import { messageOf, NetError } from "../lib/error.ts";
import { readMember } from "../lib/formats/lenient-json.ts";
import { NULL_IPAM } from "./binding.ts";
import type { RecordedPort } from "./record.ts";

/** A network as reported by Docker. */
export interface EngineNetwork {
  readonly id: string;
  readonly name: string;
  readonly driver: string;
  readonly ipamDriver: string;
  readonly internal: boolean;
  readonly labels: Readonly<Record<string, string>>;
  /** Driver options. */
  readonly options: Readonly<Record<string, string>>;
  /** Subnets such as `9.0.1.128/25`. The gateway may include a prefix length. */
  readonly pools: readonly {
    readonly subnet: string;
    readonly gateway: string | undefined;
    readonly aux: Readonly<Record<string, string>>;
  }[];
  /** All endpoint IDs. Fetched only for networks that use this driver. */
  readonly endpoints: readonly string[];
  /** Endpoints whose container is starting or stopping, or that Docker has leaked. */
  readonly idle: readonly IdleEndpoint[];
  /** True if the caller chose not to fetch the endpoints. `endpoints` and `idle` are then empty. */
  readonly isPartial?: true;
}

/** An endpoint without a running container. */
export interface IdleEndpoint {
  readonly id: string;
  /** The container's name. */
  readonly name: string;
}

/** A running container as reported by Docker. */
export interface EngineContainer {
  readonly name: string;
  readonly ports: readonly RecordedPort[];
  readonly endpoints: readonly EngineEndpoint[];
}

/** A container's attachment to one network. */
export interface EngineEndpoint {
  readonly id: string;
  /** The network's name. */
  readonly network: string;
  /** The IPv4 gateway. Empty if the network's driver provides none. */
  readonly gateway: string;
  readonly hasIpv6: boolean;
  /** The value of `--gw-priority`. */
  readonly priority: number;
}

/** What Docker knows about an endpoint whose record is lost. */
export interface EndpointDetails {
  readonly id: string;
  readonly addresses: readonly Prefix[];
  readonly mac: string | undefined;
  /** Undefined if the endpoint has no running container. */
  readonly container?: {
    /** The path of the network namespace. */
    readonly sandbox: string;
    /** True if the driver has given the endpoint a gateway. */
    readonly hasGateway: boolean;
    /** The host ports that Docker has bound. */
    readonly ports: readonly RecordedPort[];
  };
}

/** A network to create. */
export interface NetworkSpec {
  readonly name: string;
  readonly overlay: string;
  /** If empty, the network is bound to the overlay, and the driver allocates the addresses. */
  readonly pools: readonly { readonly subnet: string; readonly gateway: string }[];
  /** The IPAM driver for `pools`. Defaults to Docker's own. */
  readonly ipamDriver?: string;
  readonly internal?: boolean;
  readonly ipv4: boolean;
  readonly ipv6: boolean;
}

/** The Docker API client. Calls reject with `unavailable` if Docker is unreachable, or `timeout` if it hangs. */
export interface Engine {
  /** Lists the networks. Fetching endpoints takes one request per network, which `needsEndpoints` can prevent. */
  networks(needsEndpoints?: (network: EngineNetwork) => boolean): Promise<readonly EngineNetwork[]>;
  /** Returns the API version, such as 1.41. */
  apiVersion(): Promise<string>;
  /** Returns Docker's data directory, such as /var/lib/docker. The request is slow, because Docker runs programs. */
  dataRoot(): Promise<string>;
  create(spec: NetworkSpec): Promise<void>;
  /** Creates a network of Docker's own bridge driver. */
  createBridge(name: string, subnet: string, options: Readonly<Record<string, string>>): Promise<void>;
  remove(id: string): Promise<void>;
  runningContainers(): Promise<readonly EngineContainer[]>;
  /** Describes those of the endpoints `ids` that the network has. */
  describeEndpoints(network: string, ids: readonly string[]): Promise<readonly EndpointDetails[]>;
  /** Disconnects all containers from a network. The containers keep running. */
  disconnectAll(id: string): Promise<void>;
  /**
   * Removes an orphaned endpoint. Returns false and changes nothing if the endpoint's name matches a container's name
   * or ID prefix, because Docker would disconnect that container instead.
   */
  removeEndpoint(network: string, endpoint: IdleEndpoint): Promise<boolean>;
  /**
   * Reconnects stopped containers to a recreated network and returns their names. The containers cannot start while
   * they refer to the old network ID.
   */
  reconnect(network: Pick<EngineNetwork, "id" | "name">): Promise<readonly string[]>;
}

export const DRIVER = "dcos";
/** Marks networks that the agent created and may remove. */
export const MANAGED = "dcos-net.managed";

/** Request timeout. Docker may hold locks that block its API while it waits for this driver. */
const REQUEST_TIMEOUT_MS = 10_000;
const MAX_CONCURRENT_REQUESTS = 8;

/** Connects to Docker on a Unix socket. The client library is loaded on first use. */
export function createDockerEngine(socketPath: string, timeoutMs = REQUEST_TIMEOUT_MS): Engine {
  let client: Promise<Docker> | undefined;
  const callApi = async <T>(tried: string, request: (docker: Docker, abortSignal: AbortSignal) => Promise<T>) => {
    client ??= openDockerClient(socketPath);
    const abortSignal = AbortSignal.timeout(timeoutMs);
    try {
      const timeout = new Promise<never>((_resolve, reject) => {
        abortSignal.addEventListener("abort", () => reject(abortSignal.reason));
      });
      return await Promise.race([request(await client, abortSignal), timeout]);
    } catch (error) {
      throw toEngineError(`${tried} at ${socketPath}`, error, abortSignal.aborted);
    }
  };
  return {
    async networks(needsEndpoints = () => true) {
      const tried = "list Docker networks";
      const listed = (await callApi(tried, (docker, abortSignal) => docker.listNetworks({ abortSignal }))).map(decode);
      // The list omits containers, so inspect each network. A network may have been deleted since it was listed.
      const complete = async (network: EngineNetwork): Promise<EngineNetwork[]> => {
        if (network.driver !== DRIVER) return [network];
        if (!needsEndpoints(network)) return [{ ...network, isPartial: true }];
        const inspected = await callApi(tried, (docker) => ignoreNotFound(docker.getNetwork(network.id).inspect()));
        return inspected === undefined ? [] : [decode(inspected)];
      };
      const networks: EngineNetwork[] = [];
      while (listed.length > 0) {
        networks.push(...(await Promise.all(listed.splice(0, MAX_CONCURRENT_REQUESTS).map(complete))).flat());
      }
      return networks;
    },
    apiVersion: () => callApi("query the Docker version", async (docker) => (await docker.version()).ApiVersion),
    dataRoot: () =>
      callApi("query Docker's data directory", async (docker) => {
        const path = readMember(await docker.info(), "DockerRootDir");
        if (typeof path === "string" && path.startsWith("/")) return path;
        throw new Error("the response has no absolute path in DockerRootDir");
      }),
    create: (spec) =>
      callApi(`create Docker network ${spec.name}`, async (docker, abortSignal) => {
        await docker.createNetwork({ ...encode(spec), abortSignal });
      }),
    createBridge: (name, subnet, options) =>
      callApi(`create Docker network ${name}`, async (docker, abortSignal) => {
        await docker.createNetwork({
          Name: name,
          CheckDuplicate: true,
          Driver: "bridge",
          IPAM: { Driver: "default", Config: [{ Subnet: subnet }] },
          Options: options,
          Labels: { [MANAGED]: "true" },
          abortSignal,
        });
      }),
    runningContainers: () =>
      callApi("list Docker containers", async (docker, abortSignal) =>
        (await docker.listContainers({ abortSignal })).map(decodeContainer),
      ),
    async describeEndpoints(network, ids) {
      const tried = `inspect the containers of Docker network ${network.slice(0, 12)}`;
      const inspected = await callApi(tried, (docker) => ignoreNotFound(docker.getNetwork(network).inspect()));
      const endpoints: EndpointDetails[] = [];
      for (const [key, endpoint] of Object.entries(inspected?.Containers ?? {})) {
        if (!ids.includes(endpoint.EndpointID)) continue;
        const container = key.startsWith("ep-")
          ? undefined
          : await callApi(tried, (docker) => ignoreNotFound(docker.getContainer(key).inspect()));
        endpoints.push(decodeEndpoint(endpoint, container?.NetworkSettings));
      }
      return endpoints;
    },
    remove: (id) =>
      callApi(`remove Docker network ${id.slice(0, 12)}`, async (docker, abortSignal) => {
        await docker.getNetwork(id).remove({ abortSignal });
      }),
    async disconnectAll(id) {
      const shortId = id.slice(0, 12);
      const network = await callApi(`inspect Docker network ${shortId}`, (docker) => docker.getNetwork(id).inspect());
      for (const [key, { Name }] of Object.entries(network.Containers ?? {})) {
        // Docker finds an endpoint that has no container by the endpoint's name.
        const request = { Container: key.startsWith("ep-") ? Name : key, Force: true };
        await callApi(`disconnect ${Name} from Docker network ${shortId}`, async (docker) => {
          try {
            await docker.getNetwork(id).disconnect(request);
          } catch (error) {
            // A container that has exited in the meantime is already disconnected.
            if (key in ((await docker.getNetwork(id).inspect()).Containers ?? {})) throw error;
          }
        });
      }
    },
    removeEndpoint: (network, { name }) =>
      callApi(`remove the endpoint of ${name} from Docker network ${network.slice(0, 12)}`, async (docker) => {
        if ((await ignoreNotFound(docker.getContainer(name).inspect())) !== undefined) return false;
        await docker.getNetwork(network).disconnect({ Container: name, Force: true });
        return true;
      }),
    reconnect: ({ id, name }) =>
      callApi(`reconnect containers to Docker network ${name}`, async (docker) => {
        const filters = { network: [name], status: ["created", "exited", "dead"] };
        const names: string[] = [];
        for (const { Id, Names, NetworkSettings } of await docker.listContainers({ all: true, filters })) {
          const previous = NetworkSettings.Networks[name]?.NetworkID ?? "";
          if (previous === "" || previous === id) continue;
          await reconnect(docker, Id, { id, name });
          names.push(Names[0]?.slice(1) ?? Id.slice(0, 12));
        }
        return names;
      }),
  };
}

/** Reconnects one container to the network, preserving the container's configured address, aliases and options. */
async function reconnect(docker: Docker, container: string, { id, name }: Pick<EngineNetwork, "id" | "name">) {
  const { NetworkSettings } = await docker.getContainer(container).inspect();
  const previous: Docker.EndpointSettings = NetworkSettings.Networks[name] ?? {};
  const { IPAMConfig, Aliases, DriverOpts, Links } = previous;
  const network = docker.getNetwork(id);
  await network.disconnect({ Container: container, Force: true });
  await network.connect({ Container: container, EndpointConfig: { IPAMConfig, Aliases, DriverOpts, Links } });
}

/** Converts a 404 response to undefined. */
async function ignoreNotFound<T>(response: Promise<T>): Promise<T | undefined> {
  try {
    return await response;
  } catch (error) {
    if (readMember(error, "statusCode") === 404) return undefined;
    throw error;
  }
}

function toEngineError(tried: string, error: unknown, timedOut: boolean): NetError {
  if (timedOut) return new NetError("timeout", { tried, reason: "the request timed out", cause: error });
  const code = readMember(error, "statusCode") === undefined ? "unavailable" : "conflict";
  return new NetError(code, { tried, reason: messageOf(error), cause: error });
}

function decode(network: Docker.NetworkInspectInfo): EngineNetwork {
  const { Id, Name, Driver, IPAM, Internal, Labels, Options, Containers } = network;
  return {
    id: Id,
    name: Name,
    driver: Driver,
    ipamDriver: IPAM?.Driver ?? "",
    internal: Internal,
    labels: Labels ?? {},
    options: Options ?? {},
    pools: (IPAM?.Config ?? []).flatMap((config) => {
      const { Subnet, Gateway, AuxiliaryAddresses } = config as Record<string, unknown>;
      if (typeof Subnet !== "string") return [];
      const aux = (AuxiliaryAddresses ?? {}) as Readonly<Record<string, string>>;
      return [{ subnet: Subnet, gateway: typeof Gateway === "string" ? Gateway : undefined, aux }];
    }),
    endpoints: Object.values(Containers ?? {}).map(({ EndpointID }) => EndpointID),
    // Endpoints without a container are keyed by `ep-<endpoint ID>`.
    idle: Object.entries(Containers ?? {})
      .filter(([key]) => key.startsWith("ep-"))
      .map(([, endpoint]) => ({ id: endpoint.EndpointID, name: endpoint.Name })),
  };
}

function decodeContainer({ Id, Names, Ports, NetworkSettings }: Docker.ContainerInfo): EngineContainer {
  return {
    // The other names, such as /client/alias, come from links.
    name: Names?.find((name) => name.lastIndexOf("/") === 0)?.slice(1) ?? Id.slice(0, 12),
    ports: (Ports ?? []).flatMap(decodePort),
    endpoints: Object.entries(NetworkSettings.Networks).map(([network, settings]) => ({
      id: settings.EndpointID,
      network,
      gateway: settings.Gateway,
      hasIpv6: settings.GlobalIPv6Address !== "",
      priority: Number(readMember(settings, "GwPriority") ?? 0),
    })),
  };
}

function decodeEndpoint(
  { EndpointID: id, IPv4Address, IPv6Address, MacAddress }: Docker.NetworkContainer,
  settings: Docker.ContainerInspectInfo["NetworkSettings"] | undefined,
): EndpointDetails {
  const addresses = [IPv4Address, IPv6Address].flatMap((address) => (address ? parsePrefix(address) : []));
  const endpoint = { id, addresses, mac: MacAddress || undefined };
  const own = Object.values(settings?.Networks ?? {}).find(({ EndpointID }) => EndpointID === id);
  if (!settings?.SandboxKey || own === undefined) return endpoint;
  const ports = Object.entries(settings.Ports ?? {}).flatMap(([port, bindings]) => {
    const [number, Type = ""] = port.split("/");
    return (bindings ?? []).flatMap(({ HostIp: IP, HostPort }) =>
      decodePort({ Type, IP, PublicPort: Number(HostPort), PrivatePort: Number(number) }),
    );
  });
  const hasGateway = Boolean(own.Gateway || own.IPv6Gateway);
  return { ...endpoint, container: { sandbox: settings.SandboxKey, hasGateway, ports } };
}

function decodePort({ Type, IP, PublicPort, PrivatePort }: Docker.Port): RecordedPort[] {
  const hostIp = tryParseIp(IP ?? "");
  if (hostIp === undefined || !(PublicPort > 0) || (Type !== "tcp" && Type !== "udp" && Type !== "sctp")) return [];
  return [{ protocol: Type, hostPort: PublicPort, containerPort: PrivatePort, hostIp: formatIp(hostIp) }];
}

function encode({
  name,
  overlay,
  pools,
  ipv4,
  ipv6,
  internal = false,
  ipamDriver = "default",
}: NetworkSpec): Docker.NetworkCreateOptions {
  return {
    Name: name,
    CheckDuplicate: true,
    Driver: DRIVER,
    ...(ipv4 ? {} : { EnableIPv4: false }),
    EnableIPv6: ipv6,
    Attachable: true,
    Internal: internal,
    // At startup, Docker waits 15 s per network for an unavailable IPAM plugin, but not for a network driver.
    // Therefore, use one of Docker's built-in IPAM drivers if possible, and let the network driver record the leases.
    IPAM: {
      Driver: pools.length === 0 ? NULL_IPAM : ipamDriver,
      Config: pools.map(({ subnet, gateway }) => ({ Subnet: subnet, Gateway: gateway })),
    },
    Options: { overlay },
    Labels: { [MANAGED]: "true" },
  };
}

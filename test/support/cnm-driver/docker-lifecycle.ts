import { formatIp, lastAddress, parsePrefix } from "../../../lib/address.ts";

const GENERIC = "com.docker.network.generic";

export const NETWORK = "1".repeat(64);
export const ENDPOINT = "e".repeat(64);
/** The container's network namespace. Docker uses a different name for each container. */
export const SANDBOX = "/var/run/docker/netns/0123456789ab";
/** The network and endpoint IDs, which almost every call includes. */
export const BOTH = { NetworkID: NETWORK, EndpointID: ENDPOINT };
export const PORTS = [{ Proto: 6, IP: "", Port: 80, HostIP: "", HostPort: 8080, HostPortEnd: 8080 }];
const PORT_OPTIONS = {
  "com.docker.network.endpoint.exposedports": [{ Proto: 6, Port: 80 }],
  "com.docker.network.portmap": PORTS,
};
export const PROGRAM = { ...BOTH, Options: PORT_OPTIONS };
export const JOIN = { ...BOTH, SandboxKey: SANDBOX, Options: PORT_OPTIONS };

/** A request from Docker and the expected response. */
export type LifecycleCall = readonly [method: string, body: object | undefined, reply: object];

/** A Docker release with recorded calls: 20.10 or 28.5. Since 28, the container's namespace exists at Join. */
export type Release = 20 | 28;
export const RECORDED: readonly Release[] = [20, 28];

/** The address prefixes of a node's Docker half of overlay `dcos`, such as `9.0.1` and `fd01:b::1:8000:0`. */
export interface SubnetPrefixes {
  readonly v4: string;
  readonly v6: string;
  /** The overlay's ranges. Set them if the cluster has an isolated overlay, because Join then returns routes. */
  readonly ranges?: { readonly v4: string; readonly v6: string };
}

/** Node n1 of a `DockerNode`, whose cluster has an isolated overlay. */
export const FIRST_NODE: SubnetPrefixes = {
  v4: "9.0.0",
  v6: "fd01:b::8000:0",
  ranges: { v4: "9.0.0.0/8", v6: "fd01:b::/64" },
};

/** Returns the address pools in CreateNetwork format. */
export function poolData({ v4, v6 }: SubnetPrefixes) {
  return [
    { AddressSpace: "dcos-local", Pool: `${v4}.128/25`, Gateway: `${v4}.129/25` },
    { AddressSpace: "dcos-local", Pool: `${v6}:0/81`, Gateway: `${v6}:1/81` },
  ] as const;
}

/** The call that creates the network of {@link lifecycleCalls}. */
export function createNetworkCall(prefixes: SubnetPrefixes, release: Release) {
  const [IPv4Data, IPv6Data] = poolData(prefixes);
  const ipv4 = release < 28 ? {} : { "com.docker.network.enable_ipv4": true };
  return {
    NetworkID: NETWORK,
    Options: { ...ipv4, "com.docker.network.enable_ipv6": true, [GENERIC]: {} },
    IPv4Data: [IPv4Data],
    IPv6Data: [IPv6Data],
  };
}

/** The call that creates the endpoint of {@link lifecycleCalls}. */
export function createEndpointCall({ v4, v6 }: SubnetPrefixes) {
  return {
    ...BOTH,
    Interface: { Address: `${v4}.254/25`, AddressIPv6: `${lastIpv6(v6)}/81`, MacAddress: "" },
    Options: PORT_OPTIONS,
  };
}

/**
 * Returns the plugin calls that a Docker release makes for these commands:
 * - `docker network create --driver dcos --ipam-driver dcos --ipam-opt overlay=dcos --subnet 9.0.1.128/25 --ipv6 life`
 * - `docker run --detach --name web --network life --publish 8080:80 IMAGE`
 * - `docker rm --force web` and `docker network rm life`
 * `docker-calls.test.ts` verifies the sequence against a real engine.
 */
export function lifecycleCalls(prefixes: SubnetPrefixes, release: Release): readonly LifecycleCall[] {
  return [...activation(), ...creation(prefixes, release), ...start(prefixes, release), ...end(prefixes)];
}

function activation(): LifecycleCall[] {
  const capabilities = { Scope: "local", ConnectivityScope: "global", GwAllocChecker: false };
  return [
    ["Plugin.Activate", undefined, { Implements: ["NetworkDriver", "IpamDriver"] }],
    ["NetworkDriver.GetCapabilities", undefined, capabilities],
    ["IpamDriver.GetCapabilities", undefined, { RequiresMACAddress: false, RequiresRequestReplay: false }],
  ];
}

function creation(prefixes: SubnetPrefixes, release: Release): LifecycleCall[] {
  const { v4, v6 } = prefixes;
  const { pool4, pool6 } = poolIds(prefixes);
  const spaces: LifecycleCall = [
    "IpamDriver.GetDefaultAddressSpaces",
    undefined,
    { LocalDefaultAddressSpace: "dcos-local", GlobalDefaultAddressSpace: "dcos-global" },
  ];
  const again = release < 28 ? [] : [spaces];
  const pool = { AddressSpace: "dcos-local", SubPool: "", Options: { overlay: "dcos" } };
  const gateway = { Address: "", Options: { RequestAddressType: "com.docker.network.gateway" } };
  return [
    spaces,
    ...again,
    [
      "IpamDriver.RequestPool",
      { ...pool, Pool: `${v4}.128/25`, V6: false },
      { PoolID: pool4, Pool: `${v4}.128/25`, Data: {} },
    ],
    ["IpamDriver.RequestAddress", { PoolID: pool4, ...gateway }, { Address: `${v4}.129/25`, Data: {} }],
    ...again,
    ["IpamDriver.RequestPool", { ...pool, Pool: "", V6: true }, { PoolID: pool6, Pool: `${v6}:0/81`, Data: {} }],
    ["IpamDriver.RequestAddress", { PoolID: pool6, ...gateway }, { Address: `${v6}:1/81`, Data: {} }],
    ["NetworkDriver.CreateNetwork", createNetworkCall(prefixes, release), {}],
  ];
}

function start(prefixes: SubnetPrefixes, release: Release): LifecycleCall[] {
  const { v4, v6, ranges } = prefixes;
  const { pool4, pool6 } = poolIds(prefixes);
  const bytes = [...v4.split(".").map(Number), 254];
  const mac = `02:42:${bytes.map((byte) => byte.toString(16).padStart(2, "0")).join(":")}`;
  const joined = {
    InterfaceName: { SrcName: "vconeeeeeeeeeee", DstPrefix: "eth" },
    Gateway: `${v4}.129`,
    GatewayIPv6: `${v6}:1`,
    DisableGatewayService: true,
    ...(ranges && {
      StaticRoutes: [
        { Destination: ranges.v4, RouteType: 0, NextHop: `${v4}.129` },
        { Destination: ranges.v6, RouteType: 0, NextHop: `${v6}:1` },
      ],
    }),
  };
  const info = {
    "dcos.overlay": "dcos",
    "dcos.addresses": [`${v4}.254/25`, `${lastIpv6(v6)}/81`],
    "dcos.host_ports": ["8080->80/tcp"],
  };
  const infoCall: LifecycleCall = ["NetworkDriver.EndpointOperInfo", BOTH, { Value: info }];
  const proxy = release < 28 ? {} : { "com.docker.network.driver.private.no_proxy_6to4": false };
  return [
    ["IpamDriver.RequestAddress", { PoolID: pool4, Address: "", Options: null }, { Address: `${v4}.254/25`, Data: {} }],
    [
      "IpamDriver.RequestAddress",
      { PoolID: pool6, Address: "", Options: null },
      { Address: `${lastIpv6(v6)}/81`, Data: {} },
    ],
    ["NetworkDriver.CreateEndpoint", createEndpointCall(prefixes), { Interface: { MacAddress: mac } }],
    ["NetworkDriver.Join", JOIN, joined],
    ["NetworkDriver.ProgramExternalConnectivity", { ...PROGRAM, Options: { ...proxy, ...PORT_OPTIONS } }, {}],
    infoCall,
    ...(release < 28 ? [infoCall] : []),
  ];
}

function end(prefixes: SubnetPrefixes): LifecycleCall[] {
  const { v4, v6 } = prefixes;
  const { pool4, pool6 } = poolIds(prefixes);
  return [
    ["NetworkDriver.RevokeExternalConnectivity", BOTH, {}],
    ["NetworkDriver.Leave", BOTH, {}],
    ["NetworkDriver.DeleteEndpoint", BOTH, {}],
    ["IpamDriver.ReleaseAddress", { PoolID: pool4, Address: `${v4}.254` }, {}],
    ["IpamDriver.ReleaseAddress", { PoolID: pool6, Address: `${lastIpv6(v6)}` }, {}],
    ["IpamDriver.ReleaseAddress", { PoolID: pool4, Address: `${v4}.129` }, {}],
    ["IpamDriver.ReleasePool", { PoolID: pool4 }, {}],
    ["IpamDriver.ReleaseAddress", { PoolID: pool6, Address: `${v6}:1` }, {}],
    ["IpamDriver.ReleasePool", { PoolID: pool6 }, {}],
    ["NetworkDriver.DeleteNetwork", { NetworkID: NETWORK }, {}],
  ];
}

/** Returns the pool IDs that the IPAM driver assigns. */
function poolIds({ v4, v6 }: SubnetPrefixes) {
  return { pool4: `dcos,${v4}.128/25`, pool6: `dcos,${v6}:0/81` };
}

/** Returns the highest address of the IPv6 pool, which the IPAM driver allocates first. */
function lastIpv6(v6: string): string {
  return formatIp(lastAddress(parsePrefix(`${v6}:0/81`)));
}

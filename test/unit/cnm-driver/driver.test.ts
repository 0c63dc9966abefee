import { expect } from "chai";
import { openHostPorts } from "../../../firewall/host-ports.ts";
import { buildHostPortEntries, DEFAULT_NAT_OPTIONS } from "../../../firewall/portmap-rules.ts";
import { parseIp, parsePrefix } from "../../../lib/address.ts";
import {
  BOTH,
  createEndpointCall,
  createNetworkCall,
  ENDPOINT,
  JOIN,
  lifecycleCalls,
  NETWORK,
  PORTS,
  PROGRAM,
  poolData,
  RECORDED,
} from "../../support/cnm-driver/docker-lifecycle.ts";
import { DockerPlugin, OVERLAYS } from "../../support/cnm-driver/docker-plugin.ts";

const GENERIC = "com.docker.network.generic";
/** The node of {@link OVERLAYS}. */
const PREFIXES = { v4: "9.0.1", v6: "fd01:b::1:8000:0" };
const LIFECYCLE = lifecycleCalls(PREFIXES, 28);
const CREATE_NETWORK = createNetworkCall(PREFIXES, 28);
const CREATE_ENDPOINT = createEndpointCall(PREFIXES);
const [V4] = poolData(PREFIXES);
const POOL4 = "dcos,9.0.1.128/25";
const BEFORE_JOIN = LIFECYCLE.findIndex(([method]) => method === "NetworkDriver.Join");
const BEFORE_LEAVE = LIFECYCLE.findIndex(([method]) => method === "NetworkDriver.Leave");

describe("the Docker drivers on their socket", () => {
  let plugin: DockerPlugin;

  beforeEach(async () => {
    plugin = await DockerPlugin.open();
  });
  afterEach(() => plugin.close());

  async function live(upTo: number = LIFECYCLE.length): Promise<void> {
    for (const [method, body] of LIFECYCLE.slice(0, upTo))
      expect((await plugin.call(method, body)).status).to.equal(200);
  }
  const tableNames = () =>
    ["dcos_host_ports", "dcos_masquerade"].filter((name) => plugin.kernel.nftables.chains("ip", name) !== undefined);
  const names = () => plugin.kernel.links().map(({ name }) => name);
  const expectNothing = () => {
    expect(names()).to.deep.equal(["lo"]);
    expect(tableNames()).to.deep.equal([]);
    expect(plugin.driver.store.networks()).to.deep.equal([]);
    expect(plugin.driver.store.endpoints()).to.deep.equal([]);
    expect(plugin.state()).not.to.include("docker-");
  };

  for (const release of RECORDED) {
    it(`replay a recorded Docker ${release} lifecycle exactly and leave no resources behind`, async () => {
      for (const [method, body, reply] of lifecycleCalls(PREFIXES, release)) {
        expect({ method, ...(await plugin.call(method, body)) }).to.deep.equal({ method, status: 200, body: reply });
      }
      expectNothing();
    });
  }

  it("accept and ignore node discovery notifications", async () => {
    const self = { DiscoveryType: 1, DiscoveryData: { Address: "10.0.0.1", Self: true } };
    for (const method of ["NetworkDriver.DiscoverNew", "NetworkDriver.DiscoverDelete"]) {
      expect(await plugin.call(method, self)).to.deep.equal({ status: 200, body: {} });
    }
    expectNothing();
  });

  it("return the same responses if every call is repeated", async () => {
    for (const [method, body, reply] of LIFECYCLE) {
      const first = await plugin.call(method, body);
      expect(first.body).to.deep.equal(reply);
      // A repeated address request would correctly allocate a different address.
      if (method === "IpamDriver.RequestAddress" && !JSON.stringify(body).includes("gateway")) continue;
      if (method === "IpamDriver.RequestPool" && !JSON.stringify(body).includes("9.0.1.128")) continue;
      expect({ method, ...(await plugin.call(method, body)) }).to.deep.equal({ method, status: 200, body: reply });
    }
    expectNothing();
  });

  it("adopt a bridge whose creation was interrupted, but reject an unmanaged bridge", async () => {
    const bridge = (mac: string) => ({ do: "link.add", link: { kind: "bridge", name: "d-dcos", mac } }) as const;
    plugin.kernel.apply([bridge("0a:58:09:00:01:81")]);
    await live();
    expectNothing();
    plugin.kernel.apply([bridge("02:42:09:00:01:81")]);
    const { body } = await plugin.call("NetworkDriver.CreateNetwork", CREATE_NETWORK);
    expect(body["Err"]).to.include("a link (bridge) with this name exists and was not created by this driver");
    expect(names()).to.deep.equal(["lo", "d-dcos"]);
    expect(plugin.driver.store.networks()).to.deep.equal([]);
  });

  it("resume after a restart between any two calls", async () => {
    for (const [method, body, reply] of LIFECYCLE) {
      expect((await plugin.call(method, body)).body, method).to.deep.equal(reply);
      await plugin.restart();
    }
    expectNothing();
  });

  it("keep a network record until its bridge is deleted, so that an interrupted removal can resume", async () => {
    const deletion = LIFECYCLE.findIndex(([method]) => method === "NetworkDriver.DeleteNetwork");
    await live(deletion);
    const { kernel } = plugin;
    const attempt = kernel.attempt.bind(kernel);
    kernel.attempt = (operations) => {
      if (operations.some((each) => each.do === "link.delete")) throw new Error("broken off");
      return attempt(operations);
    };
    const [method = "", body] = LIFECYCLE[deletion] ?? [];
    expect((await plugin.call(method, body)).body).to.have.property("Err");
    expect(plugin.driver.store.networks()).to.have.length(1);
    kernel.attempt = attempt;
    for (const [each, its] of LIFECYCLE.slice(deletion)) expect((await plugin.call(each, its)).status).to.equal(200);
    expectNothing();
  });

  it("create a container's bridge, veth pair, masquerading and host port", async () => {
    await live(BEFORE_LEAVE - 1);
    const { kernel } = plugin;
    const bridge = kernel.link("d-dcos");
    expect(bridge).to.include({ kind: "bridge", up: true, mtu: 1420, mac: "0a:58:09:00:01:81" });
    expect(kernel.link("vetheeeeeeeeeee")).to.include({ up: true, mtu: 1420, master: bridge?.index });
    expect(kernel.link("vetheeeeeeeeeee")?.bridgePort).to.include({ hairpin: true, isolated: false });
    expect(kernel.link("vconeeeeeeeeeee")).to.include({ mac: "02:42:09:00:01:fe", mtu: 1420 });
    const [port] = kernel.nftables.elements("ip", "dcos_host_ports", "ports") ?? [];
    expect(port).to.deep.include({ key: ["tcp", "8080"], data: ["9.0.1.254", "80"] });
    expect(kernel.nftables.elements("ip", "dcos_masquerade", "containers")).to.have.length(1);
    expect(kernel.nftables.elements("ip6", "dcos_masquerade", "containers")).to.have.length(1);
  });

  it("add only routes to the overlay, DNS and virtual IPs for an internal network", async () => {
    plugin.driver.overlays.set(OVERLAYS.map((overlay) => ({ ...overlay, internal: true })));
    await plugin.call("NetworkDriver.CreateNetwork", {
      ...CREATE_NETWORK,
      Options: { ...CREATE_NETWORK.Options, "com.docker.network.internal": true },
    });
    await plugin.call("NetworkDriver.CreateEndpoint", CREATE_ENDPOINT);
    expect((await plugin.call("NetworkDriver.Join", JOIN)).body).to.deep.equal({
      InterfaceName: { SrcName: "vconeeeeeeeeeee", DstPrefix: "eth" },
      StaticRoutes: [
        { Destination: "9.0.0.0/8", RouteType: 0, NextHop: "9.0.1.129" },
        { Destination: "fd01:b::/64", RouteType: 0, NextHop: "fd01:b::1:8000:0:1" },
        { Destination: "198.51.100.1/32", RouteType: 0, NextHop: "9.0.1.129" },
        { Destination: "11.0.0.0/8", RouteType: 0, NextHop: "9.0.1.129" },
        { Destination: "fd01:c::/64", RouteType: 0, NextHop: "fd01:b::1:8000:0:1" },
      ],
      DisableGatewayService: true,
    });
    expect(tableNames()).to.deep.equal([]);
  });

  it("take an ephemeral host port from the end that Docker uses last", async () => {
    await live(BEFORE_JOIN + 1);
    const Options = { "com.docker.network.portmap": [{ Proto: 6, Port: 80, HostPort: 0 }] };
    await plugin.call("NetworkDriver.ProgramExternalConnectivity", { ...BOTH, Options });
    const ports = plugin.kernel.nftables.elements("ip", "dcos_host_ports", "ports") ?? [];
    expect(ports.map(({ key }) => key.join(" "))).to.deep.equal(["tcp 60999"]);
  });

  it("replace the host ports when they are programmed again, and choose free ones from a range", async () => {
    await live(BEFORE_JOIN + 1);
    const program = (ports: object[]) =>
      plugin.call("NetworkDriver.ProgramExternalConnectivity", {
        ...BOTH,
        Options: { "com.docker.network.portmap": ports },
      });
    await program(PORTS);
    const range = { Proto: 17, Port: 53, HostIP: "0.0.0.0", HostPort: 9000, HostPortEnd: 9001 };
    expect((await program([range, { ...range, Port: 54 }])).status).to.equal(200);
    const ports = plugin.kernel.nftables.elements("ip", "dcos_host_ports", "ports") ?? [];
    expect(ports.map(({ key, data }) => [...key, ...data].join(" ")).sort()).to.deep.equal([
      "udp 9000 9.0.1.254 53",
      "udp 9001 9.0.1.254 54",
    ]);
    expect((await program([0, 1, 2].map((more) => ({ ...range, Port: 53 + more })))).body["Err"]).to.include(
      "from 9000 to 9001",
    );
  });

  it("reject a host port that is in use and report its holder", async () => {
    await live(BEFORE_LEAVE - 1);
    const other = { NetworkID: NETWORK, EndpointID: "f".repeat(64) };
    const Interface = { Address: "9.0.1.131/25", AddressIPv6: "", MacAddress: "02:42:09:00:01:99" };
    expect((await plugin.call("NetworkDriver.CreateEndpoint", { ...other, Interface })).body).to.deep.equal({});
    const join = { ...JOIN, ...other, SandboxKey: "/var/run/docker/netns/other" };
    expect((await plugin.call("NetworkDriver.Join", join)).body).not.to.have.property("GatewayIPv6");
    const refused = await plugin.call("NetworkDriver.ProgramExternalConnectivity", { ...PROGRAM, ...other });
    expect(refused.status).to.equal(500);
    expect(refused.body["Err"]).to.include(
      `host port 8080/tcp is already assigned to a Docker container (endpoint ${ENDPOINT.slice(0, 12)} on network dcos)`,
    );
    expect((await plugin.call("NetworkDriver.DeleteEndpoint", other)).status).to.equal(200);
    expect(plugin.kernel.nftables.elements("ip", "dcos_host_ports", "ports")).to.have.length(1);
  });

  it("remove an endpoint if Docker releases its address without DeleteEndpoint", async () => {
    await live(BEFORE_LEAVE - 1);
    await plugin.call("IpamDriver.ReleaseAddress", { PoolID: POOL4, Address: "9.0.1.254" });
    expect(plugin.driver.store.endpoints()).to.deep.equal([]);
    expect(names()).to.deep.equal(["lo", "d-dcos"]);
    expect(tableNames()).to.deep.equal([]);
  });

  it("delete a leaving container's flows", async () => {
    await live(BEFORE_LEAVE);
    const ends = { source: parseIp("9.0.1.254"), destination: parseIp("192.0.2.1"), replySource: parseIp("192.0.2.1") };
    plugin.kernel.addFlow({ protocol: 6, ...ends, sourcePort: 40_000, destinationPort: 80, replySourcePort: 80 });
    await plugin.call("NetworkDriver.Leave", { NetworkID: NETWORK, EndpointID: ENDPOINT });
    expect(plugin.kernel.conntrack.list(4)).to.deep.equal([]);
  });

  it("clear a host port that leads to a new endpoint's address", async () => {
    const owner = { network: "dcos.docker", containerId: "gone", ifname: "docker" };
    const mappings = [{ hostPort: 8080, containerPort: 80, protocol: "tcp" }] as const;
    const request = { owner, addresses: [parsePrefix("9.0.1.254/25")], mappings, ...DEFAULT_NAT_OPTIONS };
    openHostPorts(plugin.kernel, plugin.files, buildHostPortEntries(request));
    expect(tableNames()).to.deep.equal(["dcos_host_ports"]);
    await live(BEFORE_JOIN);
    expect(tableNames()).to.deep.equal([]);
  });

  it("remove a deleted network's remaining endpoints", async () => {
    await live(BEFORE_LEAVE - 1);
    expect((await plugin.call("NetworkDriver.DeleteNetwork", { NetworkID: NETWORK })).status).to.equal(200);
    expect(names()).to.deep.equal(["lo"]);
    expect(tableNames()).to.deep.equal([]);
  });

  it("succeed when removing unknown objects", async () => {
    const known = ["Leave", "DeleteEndpoint", "RevokeExternalConnectivity", "EndpointOperInfo", "DeleteNetwork"];
    for (const method of known) expect((await plugin.call(`NetworkDriver.${method}`, BOTH)).status).to.equal(200);
    const address = { PoolID: POOL4, Address: "9.0.1.200" };
    expect((await plugin.call("IpamDriver.ReleaseAddress", address)).status).to.equal(200);
    for (const method of ["Join", "CreateEndpoint", "ProgramExternalConnectivity"]) {
      const { status, body } = await plugin.call(`NetworkDriver.${method}`, CREATE_ENDPOINT);
      expect(status, method).to.equal(500);
      expect(body["Err"]).to.include("no record of the network").and.to.equal(body["Error"]);
    }
  });

  it("reject calls without a body, except EndpointOperInfo", async () => {
    await live(BEFORE_LEAVE);
    const before = plugin.state();
    for (const [method, body] of LIFECYCLE) {
      const response = await plugin.call(method, "");
      const expected = body === undefined || method === "NetworkDriver.EndpointOperInfo" ? 200 : 400;
      expect(response.status, method).to.equal(expected);
    }
    expect(plugin.state()).to.equal(before);
  });

  it("explain invalid requests and make no changes", async () => {
    await live(BEFORE_JOIN);
    const before = [plugin.state(), names().join()];
    const generic = (options: object) => ({ ...CREATE_NETWORK, Options: { [GENERIC]: options } });
    const invalid: readonly (readonly [method: string, body: object | string, reason: string])[] = [
      ["NetworkDriver.Join", "", "the request has no body"],
      ["NetworkDriver.Join", "{", "cannot decode"],
      ["NetworkDriver.Join", "[]", "not an object"],
      ["NetworkDriver.Join", `${'{"a":'.repeat(99)}1${"}".repeat(99)}`, "nested at most 32 levels deep"],
      ["NetworkDriver.Join", { NetworkID: NETWORK }, "EndpointID: the key is missing"],
      ["NetworkDriver.Join", { NetworkID: NETWORK, EndpointID: "../../etc/passwd" }, "64 hexadecimal digits"],
      ["NetworkDriver.Join", { NetworkID: 7, EndpointID: ENDPOINT }, "a string"],
      ["NetworkDriver.CreateNetwork", generic({ bridgename: "x" }), '"bridgename"'],
      ["NetworkDriver.CreateNetwork", generic({ isolated: "maybe" }), "not a boolean"],
      ["NetworkDriver.CreateNetwork", generic({ "com.docker.network.driver.mtu": "1e9" }), "not a valid MTU"],
      [
        "NetworkDriver.CreateNetwork",
        generic({ "com.docker.network.bridge.name": "a/b" }),
        "not a valid interface name",
      ],
      ["NetworkDriver.CreateNetwork", { ...CREATE_NETWORK, IPv4Data: [{ ...V4, Pool: "10.0.0.0/8" }] }, "9.0.1.128/25"],
      ["NetworkDriver.CreateNetwork", { ...CREATE_NETWORK, IPv4Data: [V4, V4] }, "subnets"],
      ["NetworkDriver.CreateNetwork", { ...CREATE_NETWORK, IPv4Data: {} }, "a list"],
      [
        "NetworkDriver.CreateEndpoint",
        { ...CREATE_ENDPOINT, EndpointID: "a".repeat(64), Interface: { Address: "10.0.0.1/25" } },
        "outside of the network",
      ],
      [
        "NetworkDriver.ProgramExternalConnectivity",
        { ...BOTH, Options: { "com.docker.network.portmap": [{ Proto: 1, Port: 80 }] } },
        "6 for TCP",
      ],
      ["IpamDriver.RequestPool", { Pool: "10.0.0.0/8", V6: false }, "9.0.1.128/25"],
      ["IpamDriver.RequestPool", { Pool: "9.0.1.128/25", SubPool: "9.0.0.0/25", V6: false }, "not inside"],
      ["IpamDriver.RequestAddress", { PoolID: "dcos,x", Address: "" }, "pool id"],
      ["IpamDriver.RequestAddress", { PoolID: POOL4, Address: "9.0.9.9" }, "9.0.9.9"],
      ["IpamDriver.RequestAddress", { PoolID: POOL4, Address: "9.0.1.129" }, "gateway"],
      [
        "IpamDriver.RequestAddress",
        { PoolID: POOL4, Address: "9.0.1.200", Options: { RequestAddressType: "com.docker.network.gateway" } },
        "9.0.1.129",
      ],
    ];
    for (const [method, request, message] of invalid) {
      const { status, body } = await plugin.call(method, request);
      expect(status, `${method} ${message}`).to.equal(400);
      expect(body["Err"]).to.include(message).and.to.equal(body["Error"]);
    }
    expect([plugin.state(), names().join()]).to.deep.equal(before);
  });

  it("report an exhausted pool with its size and holders", async () => {
    const request = {
      PoolID: "small,10.64.1.4/30",
      Address: "",
      Options: { "com.docker.network.endpoint.name": "web" },
    };
    expect((await plugin.call("IpamDriver.RequestAddress", request)).body["Address"]).to.equal("10.64.1.6/30");
    const { status, body } = await plugin.call("IpamDriver.RequestAddress", request);
    expect(status).to.equal(500);
    expect(body["Error"])
      .to.include("no IP addresses available")
      .and.to.include("1 address; ")
      .and.to.include("docker-web-");
  });

  it("stop Docker's retry loop if it rejects the only pool", async () => {
    const request = { AddressSpace: "dcos-local", Pool: "", SubPool: "", Options: { overlay: "small" }, V6: false };
    expect((await plugin.call("IpamDriver.RequestPool", request)).body["Pool"]).to.equal("10.64.1.4/30");
    expect((await plugin.call("IpamDriver.RequestPool", request)).body["Pool"]).to.equal("0.0.0.0/0");
    await plugin.call("IpamDriver.ReleasePool", { PoolID: "small,10.64.1.4/30" });
    expect((await plugin.call("IpamDriver.RequestPool", request)).body["Pool"]).to.equal("10.64.1.4/30");
  });

  it("return the same response to concurrent calls for one endpoint", async () => {
    await live(BEFORE_JOIN - 1);
    const replies = await Promise.all([1, 2].map(() => plugin.call("NetworkDriver.CreateEndpoint", CREATE_ENDPOINT)));
    expect(replies[0]).to.deep.equal(replies[1]);
    expect(names()).to.have.members(["lo", "d-dcos", "vetheeeeeeeeeee", "vconeeeeeeeeeee"]);
  });
});

describe("the Docker drivers during startup", () => {
  it("complete the handshake immediately and defer calls that need the overlays", async () => {
    const plugin = await DockerPlugin.open(undefined);
    try {
      expect((await plugin.call("Plugin.Activate")).status).to.equal(200);
      const waiting = plugin.call("IpamDriver.RequestPool", { Pool: "9.0.1.128/25", V6: false });
      expect((await plugin.call("NetworkDriver.DeleteNetwork", { NetworkID: NETWORK })).status).to.equal(200);
      plugin.driver.overlays.set(OVERLAYS);
      expect((await waiting).body["PoolID"]).to.equal(POOL4);
    } finally {
      await plugin.close();
    }
  });
});

import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import type { JoinedEndpoint } from "../../../cnm-driver/attachment.ts";
import type { DockerOverlay } from "../../../cnm-driver/overlay.ts";
import { planNetworks } from "../../../cnm-driver/overlay-network.ts";
import { formatIp, formatPrefix, parseIp, parsePrefix } from "../../../lib/address.ts";
import { NetError } from "../../../lib/error.ts";
import { DockerPlugin, OVERLAYS } from "../../support/cnm-driver/docker-plugin.ts";

const NULL_POOL = { AddressSpace: "null", Pool: "0.0.0.0/0" };
const SHARED_POOL = { AddressSpace: "dcos-local", Pool: "9.0.1.128/25", Gateway: "9.0.1.129/25" };

/** A closed overlay whose Docker pool has five container addresses, from .130 to .134. */
function buildClosed(name: string, number: number, extra: Partial<DockerOverlay> = {}): DockerOverlay {
  const range = parsePrefix(`10.${number}.0.0/20`);
  const pools = [{ pool: parsePrefix(`10.${number}.1.128/29`), gateway: parseIp(`10.${number}.1.129`), range }];
  const bridges = { bridge: `d-${name}`, cniBridge: `m-${name}` };
  return { name, ...bridges, mtu: 1420, pools, overlayRanges: [range], closed: true, ...extra };
}

const FRONT = buildClosed("front", 1);
const BACK = buildClosed("back", 2, { internal: true, project: "shop" });
const VAULT = buildClosed("vault", 3, { internal: true });
const ALL = [...OVERLAYS, FRONT, BACK, VAULT];

const toId = (name: string) => Bun.CryptoHasher.hash("sha256", name, "hex");
const identify = (identity: string) => ({ Options: { identity } });

describe("Docker networks that are bound to a cluster network", () => {
  let plugin: DockerPlugin;

  beforeEach(async () => {
    plugin = await DockerPlugin.open(ALL);
    for (const { name, internal } of [FRONT, BACK, VAULT]) await create(name, { network: name }, internal);
  });
  afterEach(() => plugin.close());

  async function call(method: string, body: object): Promise<Record<string, unknown>> {
    const reply = await plugin.call(method, body);
    if (reply.status !== 200) throw new Error(String(reply.body["Err"]));
    return reply.body;
  }
  const readError = (reply: Promise<unknown>) => reply.then(() => "no error", String);
  function create(name: string, options: object, internal = false, pool: object = NULL_POOL): Promise<unknown> {
    const Options = { "com.docker.network.generic": options, "com.docker.network.internal": internal };
    return call("NetworkDriver.CreateNetwork", { NetworkID: toId(name), Options, IPv4Data: [pool] });
  }
  const ids = (network: string, endpoint: string) => ({ NetworkID: toId(network), EndpointID: toId(endpoint) });
  async function start(endpoint: string, fields: object = {}, network = "front"): Promise<string> {
    const reply = await call("NetworkDriver.CreateEndpoint", { ...ids(network, endpoint), ...fields });
    return (reply["Interface"] as { Address: string } | undefined)?.Address ?? "";
  }
  const stop = (endpoint: string) => call("NetworkDriver.DeleteEndpoint", ids("front", endpoint));
  async function attach(network: string, fields: object = {}): Promise<string[]> {
    await start(`on-${network}`, fields, network);
    const reply = await call("NetworkDriver.Join", { ...ids(network, `on-${network}`), SandboxKey: "/run/netns/box" });
    return ((reply["StaticRoutes"] ?? []) as { Destination: string }[]).map(({ Destination }) => Destination);
  }
  async function restart(): Promise<void> {
    await plugin.restart();
    plugin.driver.overlays.set(ALL);
  }

  it("allocate the addresses, answer a repeated call identically and leave nothing behind", async () => {
    expect([await start("a"), await start("a"), await start("b")]).to.deep.equal([
      "10.1.1.134/29",
      "10.1.1.134/29",
      "10.1.1.133/29",
    ]);
    for (const name of ["front", "back", "vault"]) await call("NetworkDriver.DeleteNetwork", { NetworkID: toId(name) });
    expect(plugin.state()).to.equal("");
    expect(plugin.kernel.links().map(({ name }) => name)).to.deep.equal(["lo"]);
  });

  it("create a missing cluster network, and save nothing if the cluster refuses", async () => {
    const requests: object[] = [];
    plugin.createClusterNetwork = async (request) => {
      requests.push({ ...request, pending: plugin.driver.network.pendingOverlays() });
      if (request.name === "late") throw new NetError("unavailable", { tried: "create late", reason: "no leader" });
      plugin.driver.overlays.set([...ALL, buildClosed("db", 4, { internal: true, project: "blog" })]);
    };
    await create("db", { network: "db", project: "blog" }, true);
    expect(await start("a", {}, "db")).to.equal("10.4.1.134/20");
    await create("again", { network: "db" }, true);
    expect(await readError(create("managed", { overlay: "gone" }))).to.include('find overlay "gone"');
    expect(await readError(create("late", { network: "late" }))).to.include("no leader");
    expect(requests).to.deep.equal([
      { name: "db", internal: true, project: "blog", pending: ["db"] },
      { name: "late", internal: false, pending: ["late"] },
    ]);
    expect(plugin.driver.store.network(toId("late"))).to.equal(undefined);
    expect(plugin.driver.network.pendingOverlays()).to.deep.equal([]);
  });

  it("reject inconsistent options", async () => {
    const foreign = { AddressSpace: "LocalDefault", Pool: "10.1.1.128/29" };
    const cases: readonly (readonly [() => Promise<unknown>, string])[] = [
      [() => create("x", {}), "add -o network=NAME"],
      [() => create("x", { network: "new" }, false, SHARED_POOL), "specify --ipam-driver null"],
      [() => create("x", {}, false, foreign), "cannot allocate the addresses of a closed network"],
      [() => create("x", { network: "front", overlay: "dcos" }), "only one of the two options"],
      [() => create("x", { overlay: "front", project: "shop" }), "no cluster network is specified"],
      [() => create("x", { network: "a b" }), "not a valid name"],
      [() => create("x", { network: "front" }, true), "only the Docker network is internal"],
      [() => create("x", { network: "back" }), "only the cluster network is internal"],
      [() => create("x", { network: "back", project: "blog" }, true), "belongs to project shop"],
      [() => create("x", { network: "front", "com.docker.network.bridge.name": "br0" }), "a closed network"],
      [() => start("a", identify("a b")), "identity"],
    ];
    const before = plugin.state();
    for (const [request, message] of cases) expect(await readError(request())).to.include(message);
    expect(plugin.state()).to.equal(before);
  });

  it("return each address to its container in any start order, also after the agent restarts", async () => {
    const containers = [
      identify("web"),
      { Interface: { MacAddress: "02:00:00:00:00:01" } },
      { Options: { "com.docker.network.endpoint.exposedports": [{ Proto: 6, Port: 5432 }] } },
      {},
    ];
    const before: string[] = [];
    for (const [index, fields] of containers.entries()) before.push(await start(`old${index}`, fields));
    for (const index of [2, 0, 3, 1]) await stop(`old${index}`);
    await restart();
    expect(await start("other", identify("other"))).to.equal("10.1.1.130/29");
    for (const index of [0, 3, 2, 1]) expect(await start(`new${index}`, containers[index])).to.equal(before[index]);
  });

  it("prefer the most recently released address among equal containers", async () => {
    const [first] = [await start("a"), await start("b")];
    await stop("b");
    await stop("a");
    expect(await start("c")).to.equal(first);
  });

  it("return the address of an endpoint that a host crash left behind", async () => {
    const before = await start("old", identify("db"));
    plugin.kernel.apply([{ do: "link.delete", dev: `veth${toId("old").slice(0, 11)}` }]);
    await restart();
    expect(await start("other")).not.to.equal(before);
    expect(await start("new", identify("db"))).to.equal(before);
    expect(plugin.driver.store.endpoint(toId("old"))).to.equal(undefined);
  });

  it("remove all endpoints of a container whose namespace outlives an engine crash", async () => {
    let isAbandoned = false;
    plugin.driver.sandboxes.observe({ attach: async () => {}, detach: () => {}, isAbandoned: () => isAbandoned });
    for (const network of ["front", "back"]) await attach(network, identify("db"));
    expect(await start("replica", identify("db"))).to.equal("10.1.1.133/29");
    await stop("replica");
    isAbandoned = true;
    await start("first", identify("db"));
    expect(plugin.driver.store.endpoints().map(({ id }) => id)).to.deep.equal([toId("first")]);
  });

  it("reuse the least recently used address if none is unused, and report a full pool", async () => {
    for (const name of "abcde") await start(name, identify(name));
    expect(await readError(start("f"))).to.include("no IP addresses available");
    await stop("c");
    await stop("a");
    expect(await start("f", identify("f"))).to.equal("10.1.1.132/29");
    expect(await start("a2", identify("a"))).to.equal("10.1.1.134/29");
  });

  it("leave no lease directory when they are deleted, and keep the leases of other networks", async () => {
    const listFiles = (network: string) =>
      readdirSync(plugin.directory, { recursive: true, encoding: "utf8" }).filter((path) => path.includes(network));
    await start("a");
    await start("b", {}, "back");
    const kept = listFiles("back.docker");
    expect(kept.join()).to.include("back.docker/10.2.1.134");
    await call("NetworkDriver.DeleteNetwork", { NetworkID: toId("front") });
    expect(listFiles("front")).to.deep.equal([]);
    expect(listFiles("back.docker")).to.deep.equal(kept);
    await create("front", { network: "front" });
    expect(await start("a")).to.equal("10.1.1.134/29");
  });

  it("still allocate addresses if the history is damaged", async () => {
    await start("a");
    writeFileSync(join(plugin.directory, "state/addresses-front.json"), '{"version":1,"entries":[["x"]]}');
    await restart();
    expect(await start("b")).to.equal("10.1.1.133/29");
  });

  it("keep the lower half of a shared pool free for Docker's IPAM, however many names have been used", async () => {
    const PoolID = "dcos,9.0.1.128/25";
    const seen = new Set<number>();
    for (let index = 0; index < 70; index++) {
      const Options = { "com.docker.network.endpoint.name": `job${index}` };
      const Address = String((await call("IpamDriver.RequestAddress", { PoolID, Options }))["Address"]).slice(0, -3);
      await call("IpamDriver.ReleaseAddress", { PoolID, Address });
      seen.add(Number(Address.split(".")[3]));
    }
    expect([Math.min(...seen), Math.max(...seen), seen.size]).to.deep.equal([192, 254, 63]);
  });

  it("are never the default pool of the dcos IPAM driver", async () => {
    plugin.driver.overlays.set([FRONT, ...OVERLAYS.slice(0, 1)]);
    expect((await call("IpamDriver.RequestPool", {}))["PoolID"]).to.equal("dcos,9.0.1.128/25");
  });

  it("can be selected explicitly for the dcos IPAM driver, also if the name has a dot", async () => {
    plugin.driver.overlays.set([buildClosed("shop.v2", 5)]);
    const { PoolID } = await call("IpamDriver.RequestPool", { Options: { overlay: "shop.v2" } });
    expect((await call("IpamDriver.RequestAddress", { PoolID }))["Address"]).to.equal("10.5.1.134/29");
  });

  it("route each network's range, and the services through one internal network", async () => {
    await create("shared", {}, false, SHARED_POOL);
    expect(await attach("shared", { Interface: { Address: "9.0.1.140/25" } })).to.deep.equal(["9.0.0.0/8"]);
    expect(await attach("front")).to.deep.equal(["10.1.0.0/20"]);
    expect(await attach("back")).to.deep.equal(["198.51.100.1/32", "11.0.0.0/8"]);
    await restart();
    expect(await attach("vault")).to.deep.equal(["10.3.0.0/20"]);
  });

  it("make a project's whole range the containers' subnet", async () => {
    const v6 = {
      pool: parsePrefix("fd00:6::1:8000:0:0/81"),
      gateway: parseIp("fd00:6::1:8000:0:1"),
      range: parsePrefix("fd00:6::/64"),
    };
    const site = buildClosed("site", 6, { project: "site" });
    plugin.driver.overlays.set([{ ...site, pools: [...site.pools, v6] }]);
    await create("site", { network: "site", project: "site", "com.docker.network.bridge.name": "" });
    const { Interface } = await call("NetworkDriver.CreateEndpoint", ids("site", "web"));
    expect(Interface).to.include({ Address: "10.6.1.134/20", AddressIPv6: "fd00:6::1:ffff:ffff:ffff/64" });
    expect((await call("NetworkDriver.Join", ids("site", "web")))["StaticRoutes"]).to.deep.equal([
      { Destination: "fd00:6::1:8000:0:0/81", RouteType: 1 },
      { Destination: "fd00:6::/65", RouteType: 0, NextHop: "fd00:6::1:8000:0:1" },
      { Destination: "fd00:6:0:0:8000::/65", RouteType: 0, NextHop: "fd00:6::1:8000:0:1" },
    ]);
    const proxies = ["d-site", "d-front"].map((bridge) => plugin.kernel.sysctl(`net/ipv4/conf/${bridge}/proxy_arp`));
    expect(proxies).to.deep.equal(["1", "0"]);
  });

  it("move the service routes to another internal network after a disconnect", async () => {
    await attach("back");
    await attach("vault");
    plugin.kernel.createNetns("/run/netns/box");
    const netns = plugin.kernel.openNetns("/run/netns/box");
    if (netns === undefined) throw new Error("the namespace is missing");
    const container = plugin.kernel.within(netns);
    container.apply([
      { do: "link.add", link: { kind: "dummy", name: "eth1", up: true } },
      { do: "address.add", address: { dev: "eth1", address: parsePrefix("10.3.1.134/29") } },
    ]);
    await call("NetworkDriver.Leave", ids("back", "on-back"));
    const routes = container
      .routes()
      .flatMap(({ dst, gateway }) => (gateway === undefined ? [] : `${formatPrefix(dst)} ${formatIp(gateway)}`));
    expect(routes).to.have.members(["198.51.100.1/32 10.3.1.129", "11.0.0.0/8 10.3.1.129"]);
    expect(await attach("back")).to.deep.equal([]);
  });

  it("explain why a container cannot join one subnet twice", async () => {
    await create("twin", { network: "front" });
    await attach("front");
    expect(await readError(attach("twin"))).to.include("--ipam-driver null -o network=NAME");
  });

  it("follow a cluster network that is recreated with another range", async () => {
    await start("a");
    const moved = [...OVERLAYS, buildClosed("front", 7)];
    plugin.driver.overlays.set(moved);
    expect(await readError(start("b"))).to.include("the network's subnet has changed");
    await stop("a");
    await plugin.driver.network.rebind("front", OVERLAYS);
    expect(plugin.kernel.link("d-front")).to.equal(undefined);
    expect(await start("b")).to.equal("10.7.1.134/29");
    expect(plugin.kernel.addresses("d-front").map(({ address }) => formatPrefix(address))).to.include("10.7.1.129/29");
  });

  it("report attachments, and start a container even if the observer fails", async () => {
    const seen: (JoinedEndpoint | string)[] = [];
    plugin.driver.sandboxes.observe({
      async attach(attachment) {
        await Bun.sleep(5);
        seen.push(attachment);
        throw new Error("broken");
      },
      detach: (id) => void seen.push(id),
    });
    await attach("front");
    const endpointId = toId("on-front");
    const expected = {
      endpointId,
      namespacePath: "/run/netns/box",
      hostLink: `veth${endpointId.slice(0, 11)}`,
      network: "front",
      addresses: ["10.1.1.134"],
    };
    expect(seen).to.deep.equal([expected]);
    expect(plugin.driver.sandboxes.attachments()).to.deep.equal([expected]);
    await call("NetworkDriver.Leave", ids("front", "on-front"));
    expect(seen).to.deep.equal([expected, endpointId]);
    expect(plugin.driver.sandboxes.attachments()).to.deep.equal([]);
  });

  it("are created by the agent only for overlays without a project", () => {
    expect(planNetworks([BACK, VAULT], [], "1.41").create).to.deep.equal([
      { name: "vault", overlay: "vault", pools: [], internal: true, ipv4: true, ipv6: false },
    ]);
  });
});

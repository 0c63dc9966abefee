import { expect } from "chai";
import { createNetwork } from "../../../../containers/netavark/create.ts";
import type { PluginConfig } from "../../../../containers/netavark/host.ts";
import { type PodmanNetwork, readPodmanNetworks } from "../../../../containers/netavark/network.ts";
import { buildRoutes } from "../../../../containers/netavark/routes.ts";
import { assessNetworks } from "../../../../containers/netavark/user-networks.ts";
import { messageOf } from "../../../../lib/error.ts";
import { FakeDisk } from "../../../fake-kernel/files.ts";
import { cniMachine } from "../../../support/cni/host.ts";

const OVERLAY = {
  bridge: "m-shop",
  ipMasqExclude: ["9.0.0.0/8", "fd01::/64"],
  ipam: { ranges: [[{ subnet: "9.0.1.0/25", gateway: "9.0.1.1" }]], routes: [{ dst: "0.0.0.0/0" }] },
};
const ROUTE = { destination: "10.80.0.0/16", gateway: "9.0.1.9" };
const CURRENT = { name: "shop", driver: "dcos", ipam_options: { driver: "dcos" } };

async function create(request: PodmanNetwork) {
  const files = new FakeDisk().files();
  files.makeDirectory("/cni");
  files.write("/cni/shop-net.conflist", JSON.stringify({ name: "shop", dcosNet: {}, plugins: [OVERLAY] }));
  const notes: string[] = [];
  const out = { line: () => {}, note: (text: string) => void notes.push(text) };
  const config = { cni_dir: "/cni", host_firewall: "off" } as PluginConfig;
  return { network: await createNetwork({ files, kernel: cniMachine(), out }, config, request), notes };
}

describe("a new Podman network", () => {
  it("joins the overlay with its own name or its Quadlet file's name", async () => {
    for (const name of ["shop", "systemd-shop"]) {
      const { network, notes } = await create({ name });
      expect(network).to.deep.include({ options: { overlay: "shop" }, ipam_options: { driver: "dcos" } });
      expect(notes).to.be.empty;
    }
  });

  it("is local, with a warning, if no overlay matches or a Quadlet file describes a bridge", async () => {
    for (const request of [{ name: "app_shop" }, { name: "systemd-shop", subnets: [{ subnet: "10.70.0.0/24" }] }]) {
      const { network, notes } = await create(request);
      expect(network.options).to.equal(undefined);
      expect(notes.join()).to.contain("local to this host");
    }
  });

  it("is rejected if the overlay cannot apply a field", async () => {
    const subnet = "9.0.1.0/25";
    const cases = {
      "--gateway": { subnets: [{ subnet, gateway: "9.0.1.2" }] },
      "--ip-range": { subnets: [{ subnet, lease_range: { start_ip: "9.0.1.9" } }] },
      "--ipv6": { ipv6_enabled: true },
      "--interface-name": { network_interface: "br7" },
      "--opt mtu": { options: { mtu: "1300" } },
      "--opt isolate": { options: { isolate: "true" } },
      "--opt constructor": { options: { constructor: "1" } },
      "--dns": { network_dns_servers: ["10.0.0.53"] },
      "--ipam-driver dhcp": { ipam_options: { driver: "dhcp" } },
      "IPAM option pool": { ipam_options: { pool: "a" } },
      unicast: { routes: [{ destination: "10.80.0.0/16", route_type: "blackhole" }] },
      "outside the subnets": { routes: [{ ...ROUTE, gateway: "9.0.2.9" }] },
      future: { future: true },
    };
    for (const [field, request] of Object.entries(cases))
      expect(await create({ name: "shop", ...request } as PodmanNetwork).catch(messageOf)).to.contain(field);
  });
});

describe("the routes of a Podman container", () => {
  const onOverlay = (options: object, routes = [ROUTE]) =>
    JSON.parse(JSON.stringify(buildRoutes({ ...CURRENT, routes, options: { overlay: "shop", ...options } }, OVERLAY)));

  it("add the static routes to the overlay's routes", () => {
    expect(onOverlay({})).to.deep.equal([{ dst: "0.0.0.0/0" }, { dst: "10.80.0.0/16", gw: "9.0.1.9", priority: 100 }]);
  });

  it("lead to the other hosts if the default route changes", () => {
    expect(onOverlay({ no_default_route: "1" }, [])).to.deep.equal([{ dst: "9.0.0.0/8" }]);
    const routes = ["9.0.0.0/8", "0.0.0.0/0"].map((dst) => ({ dst, priority: 200 }));
    expect(onOverlay({ metric: "200" }, [])).to.deep.equal(routes);
  });

  it("stay unchanged on a network of an earlier release", () => {
    const network = { name: "shop", ipam_options: { driver: "host-local" }, routes: [ROUTE] };
    expect(buildRoutes(network, OVERLAY)).to.deep.equal(OVERLAY.ipam.routes);
  });
});

describe("the report on Podman networks", () => {
  it("lists local networks and fields without Podman's meaning, and skips other drivers and broken files", () => {
    const files = new FakeDisk().files();
    files.makeDirectory("/etc/containers/networks");
    const definitions = [
      { ...CURRENT, name: "a", options: { overlay: "shop" } },
      { ...CURRENT, name: "b", options: { isolate: "true" } },
      { name: "c", driver: "dcos", options: { overlay: "shop" }, routes: [ROUTE] },
      { name: "d", driver: "bridge", options: { isolate: "true" } },
      { ...CURRENT, name: "e", subnets: 7 },
    ];
    for (const each of definitions) files.write(`/etc/containers/networks/${each.name}.json`, JSON.stringify(each));
    files.write("/etc/containers/networks/f.json", "{");
    const { local, differing } = assessNetworks(readPodmanNetworks(files));
    expect(local.map(({ name }) => name)).to.deep.equal(["b"]);
    expect(differing.map(({ name }) => name)).to.deep.equal(["b", "c"]);
    expect(differing[1]?.effect).to.contain("--route 10.80.0.0/16");
  });
});

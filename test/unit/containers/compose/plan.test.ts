import { expect } from "chai";
import { overlayNameProblem } from "../../../../cluster/networks/subnet.ts";
import { parseModel } from "../../../../containers/compose/model.ts";
import { toClusterName } from "../../../../containers/compose/names.ts";
import { type Plan, type PlanInput, planNetworks } from "../../../../containers/compose/plan.ts";

/** Plans a project whose only service is on the network `net`. */
function plan(net: object, more: Partial<PlanInput> = {}, endpoint: object | null = null): Plan {
  const model = parseModel(JSON.stringify({ services: { db: { networks: { net: endpoint } } }, networks: { net } }));
  return planNetworks({ model, project: "shop", existing: [], local: [], autoSubnet: false, ...more });
}

describe("planNetworks", () => {
  it("selects the networks that services use, including the implicit default network", () => {
    const model = parseModel(`
      services: {web: {}, db: {networks: {back: null, named: null}}, tool: {network_mode: none}}
      networks: {back: {internal: true}, named: {name: lan, driver: overlay, enable_ipv6: true}, unused: {}}`);
    const { networks, warnings } = planNetworks({ model, project: "shop", existing: [], local: [], autoSubnet: false });
    expect(networks.map(({ name, project, internal, ipv6 }) => [name, project, internal, ipv6])).to.deep.equal([
      ["shop_back", "shop", true, false],
      ["shop_default", "shop", false, false],
      ["lan", "shop", false, true],
    ]);
    expect(warnings).to.deep.equal([]);
  });

  const SUBNET = { ipam: { config: [{ subnet: "172.20.0.0/24" }] } };
  for (const [net, message] of [
    [{ ...SUBNET, enable_ipv6: true }, "IPv6 must be disabled"],
    [{ ipam: { config: [{ subnet: "10.1.0.0/24" }, { subnet: "10.2.0.0/24" }] } }, "exactly one IPv4 subnet"],
    [{ ipam: { driver: "infoblox" } }, "IPAM driver infoblox"],
    [{ enable_ipv4: false }, "IPv4"],
    [{ driver: "overlay", driver_opts: { encrypted: "" } }, "option encrypted"],
    [{ driver_opts: { "com.docker.network.bridge.gateway_mode_ipv4": "routed" } }, "ipv4=routed"],
    [{ driver_opts: { "com.docker.network.bridge.enable_icc": "false" } }, "enable_icc=false"],
  ] as const) {
    it(`rejects ${JSON.stringify(net)} unless the network stays local`, () => {
      expect(() => plan(net)).to.throw(message);
      expect(plan(net, { local: ["net"] }).networks).to.deep.equal([]);
    });
  }

  it("accepts the settings that have no effect on plain Docker", () => {
    const driver_opts = {
      "com.docker.network.enable_ipv6": "false",
      "com.docker.network.bridge.enable_icc": "true",
      "com.docker.network.bridge.gateway_mode_ipv6": "routed",
      parent: "eth0",
    };
    const ipam = { options: { a: "b" }, config: [{ subnet: "fd00:5::/64" }, { subnet: "172.20.0.0/24" }] };
    const { networks, warnings } = plan({ driver_opts, ipam }, {}, { ipv6_address: "fd00:5::2" });
    expect(networks[0]).to.deep.include({ ipv6: false, clearedOptions: Object.keys(driver_opts).slice(1) });
    expect([networks[0]?.addressing?.subnet, warnings]).to.deep.equal(["172.20.0.0/24", []]);
  });

  it("warns about a bridge name", () => {
    expect(plan({ driver_opts: { "com.docker.network.bridge.name": "br0" } }).warnings).to.deep.equal([
      "network net: its bridge is not named br0, so firewall rules with that name do not apply",
    ]);
  });

  it("keeps the file's subnet, and reserves its static and auxiliary addresses", () => {
    const config = [{ subnet: "172.20.0.0/24", ip_range: "172.20.0.128/25", aux_addresses: { nas: "172.20.0.10" } }];
    expect(plan({ ipam: { config } }, {}, { ipv4_address: "172.20.0.2" }).networks[0]?.addressing).to.deep.equal({
      subnet: "172.20.0.0/24",
      gateway: "172.20.0.1",
      dynamic: "172.20.0.128/25",
      static: ["172.20.0.2", "172.20.0.10"],
    });
    expect(() => plan({}, {}, { ipv4_address: "172.20.0.2" })).to.throw("the network has no subnet");
    expect(() => plan({ enable_ipv6: true }, {}, { ipv6_address: "fd00::2" })).to.throw(
      "only IPv4 addresses can be static",
    );
  });

  it("drops a static address only from a network that the project owns", () => {
    const listFor = (project: string) =>
      plan(SUBNET, { existing: [{ name: "shop_net", project, static: ["172.20.0.9"] }] }).networks[0]?.addressing
        ?.static;
    expect([listFor("shop"), listFor("blog")]).to.deep.equal([[], ["172.20.0.9"]]);
  });

  it("rejects a subnet of another cluster network, even if the network stays local", () => {
    const existing = [{ name: "dns_lan", project: "dns", subnet: "172.20.0.0/16" }];
    const message = /overlaps cluster network dns_lan; .*compose remove --project-name dns/;
    expect(() => plan(SUBNET, { existing })).to.throw(message);
    expect(() => plan(SUBNET, { existing, local: ["net"] })).to.throw(message);
    expect(plan(SUBNET, { existing, autoSubnet: true }).networks).to.have.length(1);
    const own = [{ name: "shop_net", project: "shop", subnet: "172.20.0.0/24", gateway: "172.20.0.1" }];
    expect(plan(SUBNET, { existing: own }).networks).to.have.length(1);
    expect(() => plan(SUBNET, { existing: own, local: ["net"] })).to.throw("overlaps cluster network shop_net");
  });

  it("replaces a subnet on request, but never a static address", () => {
    expect(plan(SUBNET, { autoSubnet: true }).networks).to.have.length(1);
    expect(() => plan(SUBNET, { autoSubnet: true }, { ipv4_address: "172.20.0.2" })).to.throw(
      "service db has the static address 172.20.0.2",
    );
  });

  it("rejects an unknown local network", () => {
    expect(() => plan({}, { local: ["nat"] })).to.throw("specify one of: net");
  });

  const PROXY = { name: "proxy", external: true };
  for (const [net, existing, warning] of [
    [{ driver: "macvlan", ...SUBNET }, [], /macvlan driver/],
    [{ driver: "dcos" }, [], /already configures/],
    [PROXY, [], /dcos-net network create proxy/],
    [PROXY, [{ name: "proxy" }], /^$/],
    [PROXY, [{ name: "proxy", project: "traefik" }], /--opt network=proxy proxy$/],
  ] as const) {
    it(`leaves ${JSON.stringify(net)} unchanged beside ${JSON.stringify(existing)}`, () => {
      const { networks, warnings } = plan(net, { existing });
      expect(networks).to.deep.equal([]);
      expect(warnings.join()).to.match(warning);
    });
  }

  it("warns about an external bridge only if the placement separates its services", () => {
    const model = parseModel(`
      services: {web: {networks: {proxy: null}}, traefik: {networks: {proxy: null}}, db: {}}
      networks: {proxy: {name: proxy, external: true}}`);
    const countWarnings = (...here: string[]) =>
      planNetworks({ model, project: "shop", existing: [], local: [], autoSubnet: false, here }).warnings.length;
    expect([countWarnings("db"), countWarnings("web", "traefik"), countWarnings("web")]).to.deep.equal([0, 0, 1]);
  });

  it("shares another project's network, but never takes over a network without a project", () => {
    const shared = plan({ name: "proxy" }, { existing: [{ name: "proxy", project: "traefik" }] });
    expect(shared.networks[0]?.project).to.equal("traefik");
    expect(shared.warnings.join()).to.include("shared with project traefik");
    expect(() => plan({ name: "dcos" }, { existing: [{ name: "dcos" }] })).to.throw("declare it as external");
  });

  it("reports a network that the project no longer uses", () => {
    expect(plan({}, { existing: [{ name: "shop_old", project: "shop" }] }).warnings.join()).to.include("rm shop_old");
  });

  it("derives distinct valid names from invalid names", () => {
    const names = [`${"a".repeat(63)}_x`, `${"a".repeat(63)}_y`, "default", "_x", "a b", "a/b", "网络"].map(
      toClusterName,
    );
    expect(names.filter((name) => overlayNameProblem(name) !== undefined)).to.deep.equal([]);
    expect(new Set(names).size).to.equal(names.length);
  });
});

import { expect } from "chai";
import { parseModel } from "../../../../containers/compose/model.ts";
import { planNetworks } from "../../../../containers/compose/plan.ts";
import { findPortLimits } from "../../../../containers/compose/port-limits.ts";
import type { NetworkSpec } from "../../../../overlay/api/networks.ts";

describe("findPortLimits", () => {
  const model = parseModel(`
    services:
      web: {ports: ["80:80"], networks: {front: null, outside: null}}
      api: {expose: [80], networks: {front: null, dcos: null}}
      mail: {ports: ["25:25"], networks: {bound: null}}
      job: {networks: {dcos: null}}
      site: {ports: ["81:80"], networks: {team: null}}
    networks:
      front: {}
      outside: {external: true}
      dcos: {external: true, name: dcos}
      team: {external: true}
      bound: {driver_opts: {com.docker.network.bridge.host_binding_ipv4: 192.0.2.1}}`);
  const existing = [
    { name: "dcos", subnet: "9.0.0.0/8" },
    { name: "team", subnet: "10.1.0.0/20", closed: true },
  ] as NetworkSpec[];
  const { networks } = planNetworks({ model, project: "shop", existing, local: [], autoSubnet: false });
  const input = { model, planned: networks, existing, engine: undefined };

  it("names the services whose gateway is the driver", () => {
    expect(findPortLimits(input)).to.deep.equal([
      "Docker and Traefik do not see the ports of service api, because network dcos is not closed",
      "Docker and Traefik do not see the ports of service mail, " +
        "and IPv6 clients reach them only if the network has IPv6, because network bound sets host_binding_ipv4",
    ]);
  });

  it("names the services whose gateway publishes no ports", () => {
    const listCauses = (apiVersion: string, driver: string, internal: boolean) =>
      findPortLimits({
        ...input,
        here: ["web"],
        engine: { apiVersion, networks: [{ name: "outside", driver, internal }] },
      }).map((warning) => warning.replace(/.*service web, and IPv6 clients do not reach them, because /, ""));
    expect(listCauses("1.51", "macvlan", false)).to.deep.equal(["network outside uses the macvlan driver"]);
    expect(listCauses("1.41", "bridge", true)).to.deep.equal([
      "network outside is an internal bridge, and Docker is older than release 25",
    ]);
    expect(listCauses("1.44", "bridge", true)).to.deep.equal([]);
    expect(listCauses("1.41", "bridge", false)).to.deep.equal([]);
  });

  it("omits a bridge that has the name of a cluster network", () => {
    const engine = { apiVersion: "1.51", networks: [{ name: "dcos", driver: "bridge", internal: false }] };
    expect(findPortLimits({ ...input, engine, here: ["api"] })).to.deep.equal([]);
  });

  it("omits the services of other hosts", () => {
    expect(findPortLimits({ ...input, here: ["web"] })).to.deep.equal([]);
  });
});

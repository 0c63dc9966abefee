import { expect } from "chai";
import { parseDcosState } from "../../../../cluster/allocation/dcos-state.ts";
import { formatIp, formatPrefix } from "../../../../lib/address.ts";
import { NetError } from "../../../../lib/error.ts";

const NETWORK = {
  vtep_subnet: "44.128.0.0/20",
  vtep_subnet6: "fd01:a::/64",
  vtep_mac_oui: "70:B3:D5:00:00:00",
  overlays: [
    { enabled: true, name: "dcos", subnet: "9.0.0.0/8", prefix: 24 },
    { name: "dcos6", subnet6: "fd01:b::/64", prefix6: 80 },
  ],
};

function agent(number: number, bridges: object = {}) {
  const vxlan = {
    vni: 1024,
    vtep_name: "vtep1024",
    vtep_ip: `44.128.0.${number}/20`,
    vtep_ip6: `fd01:a::${number}/64`,
    vtep_mac: `70:b3:d5:80:00:0${number}`,
  };
  return {
    ip: `10.0.0.${number}`,
    overlays: [
      { backend: { vxlan }, info: { name: "dcos" }, subnet: `9.0.${number}.0/24`, ...bridges },
      { backend: { vxlan }, info: { name: "dcos6" }, subnet6: `fd01:b:0:0:${number}::/80` },
    ],
  };
}

describe("DC/OS master state", () => {
  it("is converted to equivalent records", () => {
    const bridges = { mesos_bridge: { name: "m-dcos" }, docker_bridge: { name: "d-dcos" } };
    const { network, records } = parseDcosState({ network: NETWORK, agents: [agent(3), agent(7, bridges)] }, "state");
    expect(network.overlays.map(({ name }) => name)).to.deep.equal(["dcos", "dcos6"]);
    const [master, other] = records;
    expect(records.map(({ id }) => id)).to.deep.equal(["dcos-10.0.0.3", "dcos-10.0.0.7"]);
    expect(master?.allocationRequest).to.deep.equal({ allocateSubnet: false, mesosBridge: false, dockerBridge: false });
    expect(other?.allocationRequest).to.deep.equal({ allocateSubnet: true, mesosBridge: true, dockerBridge: true });
    expect(other && [formatIp(other.vtep.ip), other.vtep.mac]).to.deep.equal(["44.128.0.7", "70:b3:d5:80:00:07"]);
    const subnets = [...(other?.subnets ?? [])].flatMap(([name, { v4, v6 }]) =>
      [v4, v6].flatMap((subnet) => (subnet === undefined ? [] : `${name} ${formatPrefix(subnet)}`)),
    );
    expect(subnets).to.deep.equal(["dcos 9.0.7.0/24", "dcos6 fd01:b:0:0:7::/80"]);
  });

  const damaged: readonly (readonly [string, object, string])[] = [
    ["without a network", { agents: [] }, "network"],
    ["with a node without an address", { network: NETWORK, agents: [{ ...agent(1), ip: "node" }] }, "agents[0].ip"],
    ["with a node without a tunnel", { network: NETWORK, agents: [{ ip: "10.0.0.1", overlays: [{}] }] }, "backend"],
    ["with a subnet that is none", { network: NETWORK, agents: [agent(1, { subnet: "9.0.1.7/24" })] }, "subnet"],
    [
      "that gives a subnet twice",
      { network: NETWORK, agents: [agent(1), agent(2, { subnet: "9.0.1.0/24" })] },
      "9.0.1.0",
    ],
  ];
  for (const [what, state, words] of damaged) {
    it(`is rejected ${what}`, () => {
      expect(() => parseDcosState(state, "state")).to.throw(NetError, words);
    });
  }
});

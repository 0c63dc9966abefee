import { expect } from "chai";
import { type EngineNetwork, MANAGED } from "../../../cnm-driver/engine.ts";
import { planNetworks } from "../../../cnm-driver/overlay-network.ts";
import { OVERLAYS } from "../../support/cnm-driver/docker-plugin.ts";

const [DCOS] = OVERLAYS;
if (DCOS === undefined) throw new Error("the first overlay of the tests is missing");
const SUBNETS = ["9.0.1.128/25", "fd01:b::1:8000:0:0/81"];

function network(changes: Partial<EngineNetwork> = {}, subnets: readonly string[] = SUBNETS): EngineNetwork {
  return {
    id: "1".repeat(64),
    name: "dcos",
    driver: "dcos",
    ipamDriver: "default",
    internal: false,
    labels: { [MANAGED]: "true" },
    options: {},
    pools: subnets.map((subnet) => ({ subnet, gateway: undefined, aux: {} })),
    endpoints: [],
    idle: [],
    ...changes,
  };
}

describe("the Docker networks of overlays", () => {
  const plan = (networks: readonly EngineNetwork[], overlays = [DCOS]) => planNetworks(overlays, networks, "1.41");

  it("are created with the overlay's name and this node's subnets", () => {
    expect(plan([])).to.deep.equal({
      remove: [],
      create: [
        {
          name: "dcos",
          overlay: "dcos",
          pools: [
            { subnet: "9.0.1.128/25", gateway: "9.0.1.129" },
            { subnet: "fd01:b::1:8000:0:0/81", gateway: "fd01:b::1:8000:0:1" },
          ],
          ipv4: true,
          ipv6: true,
        },
      ],
      conflicts: [],
    });
  });

  it("are unchanged if they match, regardless of their creator", () => {
    for (const labels of [{ [MANAGED]: "true" }, {}]) {
      expect(plan([network({ labels })])).to.deep.equal({ remove: [], create: [], conflicts: [] });
    }
  });

  it("are recreated after a subnet change if they have no containers", () => {
    const { remove, create } = plan([network({}, ["9.0.7.128/25"])]);
    expect([remove.length, create.length]).to.deep.equal([1, 1]);
    const busy = plan([network({ endpoints: ["e"] }, ["9.0.7.128/25"])]);
    expect([busy.remove.length, busy.create.length, busy.conflicts.length]).to.deep.equal([0, 0, 1]);
  });

  it("are removed with their overlay if they are managed and empty", () => {
    expect(plan([network()], []).remove).to.have.length(1);
    expect(plan([network({ labels: {} })], []).remove).to.deep.equal([]);
    const busy = plan([network({ endpoints: ["e"] })], []);
    expect([busy.remove.length, busy.conflicts.length]).to.deep.equal([0, 1]);
  });

  it("report a conflict with an unmanaged network of the same name", () => {
    const { remove, create, conflicts } = plan([network({ driver: "bridge", labels: {} })]);
    expect([remove.length, create.length]).to.deep.equal([0, 0]);
    expect(conflicts.join()).to.include("driver bridge");
  });

  describe("that are IPv6-only", () => {
    const six = { ...DCOS, pools: DCOS.pools.filter(({ pool }) => pool.ip.family === 6) };
    const bound = network({ ipamDriver: "null", options: { overlay: "dcos" } }, []);

    it("are bound to the overlay before Docker 28", () => {
      for (const overlay of [six, { ...six, closed: true }])
        expect(plan([], [overlay]).create[0]).to.deep.include({ pools: [], ipv4: true, ipv6: false });
      const [native] = planNetworks([six], [], "1.48").create;
      expect(native).to.include({ ipv4: false, ipv6: true });
      expect(native?.pools).to.have.length(1);
    });

    it("stay after an upgrade of the engine", () => {
      for (const version of ["1.41", "1.48"])
        expect(planNetworks([six], [bound], version)).to.deep.equal({ remove: [], create: [], conflicts: [] });
    });

    it("are recreated if the overlay gets an IPv4 range", () => {
      const { remove, create } = plan([bound]);
      expect([remove, create[0]?.pools.length]).to.deep.equal([[bound.id], 2]);
    });
  });
});

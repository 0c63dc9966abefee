import { expect } from "chai";
import type { ContainerInspection } from "../../../../../inventory/adapters/docker/container.ts";
import { reportContainer } from "../../../../../inventory/adapters/docker/report.ts";
import { FakeOverlays } from "../../../../support/cluster/endpoints.ts";

const OVERLAYS = new FakeOverlays({ "9.": "dcos", "fd01:": "dcos", "10.1.": "closed" });
const ID = "0123456789ab";

const CONTAINER: ContainerInspection = {
  Id: `${ID}cdef`,
  Name: "/shop-db-1",
  State: { Status: "running", Health: { Status: "starting" } },
  Config: { Hostname: "pg" },
  HostConfig: { NetworkMode: "dcos" },
  NetworkSettings: {
    Networks: {
      shop_back: { IPAddress: "10.1.0.2", Aliases: ["shop-db-1", "db", ID], Links: ["a", "b:c", "/d:/shop-db-1/e"] },
      bridge: { IPAddress: "172.17.0.2", Aliases: ["local"] },
      dcos: { IPAddress: "9.0.1.2", GlobalIPv6Address: "FD01:0::2", Aliases: null, Links: null },
    },
  },
};

describe("the endpoint of a Docker container", () => {
  it("has the names and links of each overlay, before the first health check", () => {
    const links = [
      { alias: "a", target: "a" },
      { alias: "c", target: "b" },
      { alias: "e", target: "d" },
    ];
    expect(reportContainer(CONTAINER, OVERLAYS)).to.deep.equal({
      id: ID,
      name: "shop-db-1",
      health: "unhealthy",
      networks: [
        { overlay: "dcos", network: "dcos", addresses: ["9.0.1.2", "fd01::2"], aliases: [ID, "pg"] },
        { overlay: "closed", network: "shop_back", addresses: ["10.1.0.2"], aliases: [ID, "db", "pg"], links },
      ],
      otherNetworks: [{ network: "bridge", hasGateway: false }],
    });
  });

  it("includes a single-host network of the dcos driver once the overlays are known", () => {
    const Networks = {
      own: { IPAddress: "172.18.0.2", hasDcosDriver: true },
      other: { IPAddress: "172.19.0.2" },
    } as const;
    const container = { ...CONTAINER, State: { Status: "running" }, NetworkSettings: { Networks } };
    expect(reportContainer(container, OVERLAYS)).to.deep.equal({
      id: ID,
      name: "shop-db-1",
      networks: [{ network: "own", addresses: ["172.18.0.2"], aliases: [ID, "pg"] }],
      otherNetworks: ["other", "own"].map((network) => ({ network, hasGateway: false })),
    });
    expect(reportContainer(container, { find: () => undefined, isLoading: true })).to.equal(undefined);
  });

  const cases: Readonly<Record<string, Partial<ContainerInspection>>> = {
    "has exited": { State: { Status: "exited" } },
    "is restarting": { State: { Status: "restarting" } },
    "belongs to Mesos": { Config: { Labels: { MESOS_TASK_ID: "db.1" } } },
    "shares another container's network": { sharesNetwork: true },
    "is on no overlay": { NetworkSettings: { Networks: { bridge: { IPAddress: "172.17.0.2" } } } },
  };
  for (const [title, changes] of Object.entries(cases)) {
    it(`is absent if the container ${title}`, () => {
      expect(reportContainer({ ...CONTAINER, ...changes }, OVERLAYS)).to.equal(undefined);
    });
  }
});

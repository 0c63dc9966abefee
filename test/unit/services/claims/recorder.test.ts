import { expect } from "chai";
import { RESERVATION_MS } from "../../../../services/claims/recorder.ts";
import { TableCluster } from "../../../support/services/cluster.ts";
import { composeTask } from "../../../support/services/tasks.ts";

const LABELS = { HAPROXY_0_VHOST: "shop.example" };
const [SHOP, STAGING] = ["9.0.1.1", "9.0.1.2"];
const shop = composeTask("shop", "web", LABELS, { address: SHOP });
const staging = composeTask("staging", "web", LABELS, { address: STAGING });

describe("ClaimRecorder", () => {
  let cluster: TableCluster;
  const reach = () => cluster.nodes.map((node) => node.route("shop.example").join());
  const countHoldings = () => cluster.nodes.flatMap(({ view }, node) => view.ownedBy(`n${node}`, "claim")).length;
  beforeEach(() => {
    cluster = new TableCluster(2);
    cluster.start(0, shop);
  });

  it("keeps the owner through a redeployment to another node and the restart of all agents", () => {
    cluster.start(1, staging);
    cluster.stop(0, shop);
    expect(reach()).to.deep.equal(["", ""]);
    cluster.start(1, shop);
    for (const node of [0, 1]) cluster.restart(node);
    expect(reach()).to.deep.equal([SHOP, SHOP]);
  });

  it("reserves a claim for ten minutes, also after a restart", () => {
    cluster.stop(0, shop);
    cluster.restart(0);
    cluster.start(1, staging);
    cluster.wait(RESERVATION_MS - 1000);
    expect(reach()).to.deep.equal(["", ""]);
    cluster.wait(1000);
    expect(reach()).to.deep.equal([STAGING, STAGING]);
  });

  it("never passes a claim to a group that was refused while the owner ran", () => {
    cluster.start(1, staging);
    cluster.stop(0, shop);
    cluster.wait(100 * RESERVATION_MS);
    expect(reach()).to.deep.equal(["", ""]);
  });

  it("ends the reservations of a removed project at once", () => {
    cluster.stop(0, shop);
    cluster.first.recorder.release("shop");
    cluster.start(1, staging);
    expect(reach()).to.deep.equal([STAGING, STAGING]);
  });

  it("publishes one holding for all replicas, and none after the reservation", () => {
    const second = composeTask("shop", "web", LABELS, { name: "shop-web-2", address: "9.0.2.1" });
    cluster.start(1, second);
    expect(countHoldings()).to.equal(1);
    cluster.stop(0, shop);
    cluster.stop(1, second);
    cluster.wait(RESERVATION_MS);
    expect(countHoldings()).to.equal(0);
  });
});

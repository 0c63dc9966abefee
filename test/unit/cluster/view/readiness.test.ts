import { expect } from "chai";
import {
  FIRST_MASTER_WAIT_MS,
  LOAD_PAUSE_MS,
  LONE_NODE_WAIT_MS,
  MAX_WAIT_MS,
  ViewReadiness,
  type ViewReadinessOptions,
} from "../../../../cluster/view/readiness.ts";
import type { Fact } from "../../../../facts/fact.ts";
import type { Service } from "../../../../l4lb/service.ts";
import { parseIp } from "../../../../lib/address.ts";
import { nodeFact, sampleTask, taskFact } from "../../../support/cluster/facts.ts";
import { VipNode } from "../../../support/l4lb/vip-node.ts";

const APP = "tcp 11.0.0.189:80";
const LOCAL = `${APP} → 9.0.0.1:80*1`;
const BOTH = `${LOCAL} 9.0.0.2:80*1`;
/** The service that the DC/OS daemon left in the kernel. */
const INHERITED: Service = {
  protocol: "tcp",
  ip: parseIp("11.0.0.189"),
  port: 80,
  scheduler: "wlc",
  affinity: 0,
  backends: [{ ip: parseIp("9.0.0.2"), port: 80, weight: 1 }],
};

/** Returns the task of node `n<number>`. */
function task(number: number): Fact {
  const agent = { id: `n${number}`, addresses: [`10.0.0.${number}`] };
  return taskFact(agent.id, sampleTask({ id: `app.${number}`, addresses: [{ address: `9.0.0.${number}` }], agent }));
}

function start(options: Partial<ViewReadinessOptions>, services: readonly Service[] = []) {
  const node = new VipNode([], services);
  const sync = { isSettled: false, isLoading: false };
  const progress = { isSettled: () => sync.isSettled, isLoading: () => sync.isLoading };
  const defaults = { node: "n1", savedView: "none", needsMesosMaster: false } as const;
  node.readiness = new ViewReadiness({ ...defaults, ...progress, view: node.view, clock: node.clock, ...options });
  /** Adds facts, and returns the kernel's services a second later. */
  const receive = async (...facts: readonly Fact[]): Promise<string[]> => {
    node.applyFacts(...facts.map((fact) => ({ type: "put" as const, fact })));
    await node.clock.advance(1000);
    return node.dataplane.content();
  };
  return { node, sync, receive };
}

describe("virtual IPs after a start", () => {
  it("are created with all backends at once, and get no name before", async () => {
    const { node, sync, receive } = start({});
    expect([await receive(task(1)), await receive(), await receive(task(2))]).to.deep.equal([[], [], []]);
    expect(node.events).to.deep.equal([]);
    sync.isSettled = true;
    expect(await receive()).to.deep.equal([BOTH]);
    expect(node.events).to.deep.equal([`put ${APP}`, "name app.marathon 11.0.0.189"]);
  });

  it("are created at once from a saved view", async () => {
    expect(await start({ savedView: "cluster" }).receive(task(1), task(2))).to.deep.equal([BOTH]);
  });

  it("are created from a partial view if the initial sync takes too long and nothing arrives", async () => {
    const { node, receive } = start({});
    await node.clock.advance(MAX_WAIT_MS - 1500);
    expect([await receive(task(1)), await receive()]).to.deep.equal([[], [LOCAL]]);
  });

  for (const [when, savedView, isSettled] of [
    ["on a new node", "none", false],
    ["after a restart during the first sync", "own", false],
    ["on a node that reaches its peers only after it has given up on them", "none", true],
  ] as const) {
    it(`wait for as long as the cluster's facts are arriving ${when}`, async () => {
      const { node, sync, receive } = start({ savedView });
      sync.isSettled = isSettled;
      await receive();
      sync.isLoading = true;
      await receive(task(1));
      await node.clock.advance(10 * MAX_WAIT_MS);
      // The first digest has listed only some of the nodes.
      sync.isLoading = false;
      await receive();
      sync.isLoading = true;
      await receive(task(2));
      expect(node.events).to.deep.equal([]);
      sync.isLoading = false;
      await node.clock.advance(LOAD_PAUSE_MS);
      expect(await receive()).to.deep.equal([BOTH]);
      expect(node.events).to.deep.equal([`put ${APP}`, "name app.marathon 11.0.0.189"]);
    });
  }

  it("are created without a pause after a load that ends with a match", async () => {
    const { sync, receive } = start({});
    sync.isLoading = true;
    await receive(task(1), task(2));
    Object.assign(sync, { isLoading: false, isSettled: true });
    expect(await receive()).to.deep.equal([BOTH]);
  });

  it("are created after a short wait on a node that has saved only its own facts", async () => {
    const { node, receive } = start({ savedView: "own" });
    await node.clock.advance(LONE_NODE_WAIT_MS - 1500);
    expect([await receive(task(1)), await receive()]).to.deep.equal([[], [LOCAL]]);
  });

  it("are created before the initial sync only from this node's own Mesos master snapshot", async () => {
    const { receive } = start({ needsMesosMaster: true });
    expect(await receive(task(1), nodeFact("n2", { masterSince: 1 }))).to.deep.equal([]);
    expect(await receive(task(2), nodeFact("n1", { masterSince: 2 }))).to.deep.equal([BOTH]);
  });

  it("keep inherited backends until a Mesos master has reported all tasks", async () => {
    const { sync, receive } = start({ needsMesosMaster: true }, [INHERITED]);
    sync.isSettled = true;
    expect(await receive(task(1))).to.deep.equal([BOTH]);
    expect(await receive(nodeFact("n2", { masterSince: 1 }))).to.deep.equal([LOCAL]);
  });

  it("lose inherited backends on the first migrated master before its initial sync times out", async () => {
    const { node, receive } = start({ needsMesosMaster: true }, [INHERITED]);
    expect(await receive(task(1), nodeFact("n1", { masterSince: 1 }))).to.deep.equal([BOTH]);
    await node.clock.advance(FIRST_MASTER_WAIT_MS - 1000);
    expect(await receive()).to.deep.equal([LOCAL]);
  });

  for (const [when, options, nodes] of [
    ["another node is known", {}, [nodeFact("n1", { masterSince: 1 }), nodeFact("n2")]],
    ["Mesos has not reported all tasks", {}, [nodeFact("n1")]],
    ["its snapshot may be from a previous run", { savedView: "cluster" }, [nodeFact("n1", { masterSince: 1 })]],
    ["it was not migrated from DC/OS", { needsMesosMaster: false }, [nodeFact("n1", { masterSince: 1 })]],
  ] as const) {
    it(`keep inherited backends on a master until the initial sync if ${when}`, async () => {
      const { node, receive } = start({ needsMesosMaster: true, ...options }, [INHERITED]);
      await receive(task(1), ...nodes);
      await node.clock.advance(2 * FIRST_MASTER_WAIT_MS);
      expect(await receive()).to.deep.equal([BOTH]);
    });
  }

  it("lose inherited backends if no Mesos master reports in time", async () => {
    const { node, sync, receive } = start({ needsMesosMaster: true }, [INHERITED]);
    sync.isSettled = true;
    await node.clock.advance(MAX_WAIT_MS);
    expect(await receive(task(1))).to.deep.equal([LOCAL]);
  });
});

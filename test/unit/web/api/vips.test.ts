import { expect } from "chai";
import type { FactChange } from "../../../../facts/view.ts";
import type { Task } from "../../../../inventory/task.ts";
import { VIP_STATE } from "../../../../l4lb/agent/state.ts";
import { serviceName } from "../../../../l4lb/service.ts";
import { vipsView, vipView } from "../../../../web/api/vips.ts";
import { sampleState } from "../../../support/agent/api-state.ts";
import { drainChange, nodeFact, sampleTask, taskFact } from "../../../support/cluster/facts.ts";
import { VipNode } from "../../../support/l4lb/vip-node.ts";

const VIP = "app.marathon.l4lb.thisdcos.directory:80";

/** Creates instance `number` of an application on node `n2`. */
function put(number: number, overrides: Partial<Task> = {}, version = 1): FactChange {
  const agent = { id: "n2", addresses: ["10.0.0.2"] };
  const addresses = [{ address: `9.0.2.${number}` }];
  const task = sampleTask({ id: `app.${number}`, agent, addresses, ...overrides });
  return { type: "put", fact: taskFact("n2", task, version) };
}

const balance = (overrides: object) =>
  ({ ports: [{ protocol: "tcp", container: 80, vips: ["/app:80"], balance: overrides }] }) as const;

/** Each case has a fault, the expected list state and the expected failing hop. */
const FAULTS: readonly [fault: string, readonly FactChange[], state: string, hop: string | undefined][] = [
  ["nothing", [], "ok", undefined],
  ["one of two instances is unhealthy", [put(2, { health: "unhealthy" }, 2)], "1 backend unhealthy", undefined],
  [
    "all are unhealthy",
    [put(1, { health: "unhealthy" }, 2), put(2, { health: "unhealthy" }, 2)],
    "all backends unhealthy",
    "task",
  ],
  [
    "all are ended",
    [put(1, { state: "killing" }, 2), put(2, { state: "killing" }, 2)],
    "no available backends",
    "task",
  ],
  ["an operator drains their node", [drainChange("n1", "node", "n2")], "no available backends", "task"],
  [
    "their node can't be reached",
    [{ type: "owner", owner: "n2", liveness: "unreachable" }],
    "backend nodes unreachable",
    "task",
  ],
  [
    "their weight is 0",
    [put(1, balance({ weight: "0" }), 2), put(2, balance({ weight: "0" }), 2)],
    "no available backends",
    "task",
  ],
  [
    "their labels contradict each other",
    [put(1, balance({ scheduler: "rr" }), 2), put(2, balance({ scheduler: "sh" }), 2)],
    "conflicting labels",
    undefined,
  ],
];

describe("virtual IP views", () => {
  async function seen(changes: readonly FactChange[], damage: (node: VipNode) => void = () => {}) {
    const node = new VipNode();
    const nodes = ["n1", "n2"].map((id): FactChange => ({ type: "put", fact: nodeFact(id, { agents: [id] }) }));
    node.applyFacts(...nodes, put(1), put(2));
    await node.clock.advance(3000);
    damage(node);
    node.applyFacts(...changes);
    await node.clock.advance(1000);
    const state = {
      ...sampleState().state,
      facts: () => node.view.snapshot(),
      ...VIP_STATE.provide(() => node.running()),
    };
    const list = vipsView(state, new URLSearchParams());
    const one = vipView(state, new URLSearchParams({ vip: VIP, protocol: "tcp" }));
    await node.vips.stop();
    return { row: list.rows[0], hop: one.hops.find(({ ok }) => !ok)?.hop, one };
  }

  for (const [fault, changes, state, hop] of FAULTS) {
    it(`report the state for this fault: ${fault}`, async () => {
      const found = await seen(changes);
      expect(found.row?.state).to.equal(state);
      expect(found.hop).to.equal(hop);
      expect(found.one.backends.map(({ address }) => address)).to.have.members(["9.0.2.1:80", "9.0.2.2:80"]);
    });
  }

  it("report a service that the kernel rejected", async () => {
    const refused = await seen([put(3)], ({ dataplane, vips }) => {
      for (const { service } of vips.rows()) dataplane.refuses.add(serviceName(service));
    });
    expect(refused.row).to.include({ condition: "failing", state: "rejected by the kernel" });
    expect(refused.hop).to.equal("kernel");
  });

  it("report an unknown name", async () => {
    const { state } = sampleState();
    const node = new VipNode();
    await node.clock.advance(1000);
    const none = vipView({ ...state, ...VIP_STATE.provide(() => node.running()) }, new URLSearchParams({ vip: VIP }));
    await node.vips.stop();
    expect(none.vip).to.equal(undefined);
    expect(none.hops.find(({ ok }) => !ok)?.hop).to.equal("label");
  });
});

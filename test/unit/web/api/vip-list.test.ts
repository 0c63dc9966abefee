import { expect } from "chai";
import type { ApiState } from "../../../../agent/http/state.ts";
import { PATH_STATE } from "../../../../diagnosis/agent/state.ts";
import type { FactChange } from "../../../../facts/view.ts";
import type { Task } from "../../../../inventory/task.ts";
import { VIP_STATE } from "../../../../l4lb/agent/state.ts";
import { Verdicts } from "../../../../web/api/verdicts.ts";
import { type ListedVip, listLocalVips } from "../../../../web/api/vip-list.ts";
import { vipsView } from "../../../../web/api/vips.ts";
import { sampleState } from "../../../support/agent/api-state.ts";
import { nodeFact, sampleTask, taskFact } from "../../../support/cluster/facts.ts";
import { VipNode } from "../../../support/l4lb/vip-node.ts";

/** Creates instance `number` on node `n2`, as a backend of the virtual IP `name`. */
function put(number: number, name: string, overrides: Partial<Task> = {}, version = 1): FactChange {
  const task = sampleTask({
    id: `app.${number}`,
    agent: { id: "n2", addresses: ["10.0.0.2"] },
    addresses: [{ address: `9.0.2.${number}` }],
    ports: [{ protocol: "tcp", container: 80, vips: [`/${name}:80`] }],
    ...overrides,
  });
  return { type: "put", fact: taskFact("n2", task, version) };
}

describe("the virtual IP list", () => {
  let node: VipNode;
  let state: ApiState;

  async function apply(...changes: readonly FactChange[]): Promise<void> {
    node.applyFacts(...changes);
    await node.clock.advance(3000);
  }

  beforeEach(async () => {
    node = new VipNode();
    state = { ...sampleState().state, facts: () => node.view.snapshot(), ...VIP_STATE.provide(() => node.running()) };
    const nodes = ["n1", "n2"].map((id): FactChange => ({ type: "put", fact: nodeFact(id, { agents: [id] }) }));
    await apply(...nodes, put(1, "a"), put(2, "b"), put(3, "b"));
  });
  afterEach(() => node.vips.stop());

  const list = (): ListedVip[] => listLocalVips(state, new Verdicts(state));
  const summarize = (): string[] =>
    vipsView(state, new URLSearchParams()).rows.map(
      (row) => `${row.vip[0]} ${row.protocol} ${row.addresses.length} ${row.ready}/${row.backends} ${row.state}`,
    );

  it("reuses the entries of unchanged virtual IPs", async () => {
    const [a] = list();
    await apply(put(3, "b", { health: "unhealthy" }, 2));
    expect(summarize()).to.deep.equal(["b tcp 1 1/2 1 backend unhealthy", "a tcp 1 1/1 ok"]);
    expect(list()[1]).to.equal(a);
  });

  it("follows a path fault that changes no row", () => {
    const working = state;
    const before = summarize();
    state = {
      ...state,
      ...PATH_STATE.provide(() => [{ node: "n2", name: "n2", sent: 20, lost: 20, silentMs: 9000 }]),
    };
    const failure = "no working backends: no tunnel to n2.example";
    expect(summarize()).to.deep.equal([`a tcp 1 0/1 ${failure}`, `b tcp 1 0/2 ${failure}`]);
    state = working;
    expect(summarize()).to.deep.equal(before);
  });

  it("lists each protocol once, with all of its addresses", async () => {
    summarize();
    const addresses = [{ address: "9.0.2.1" }, { address: "fd01:b::1" }];
    const ports = (["tcp", "udp"] as const).map((protocol) => ({ protocol, container: 80, vips: ["/a:80"] }));
    await apply(put(1, "a", { addresses, ports }, 2));
    expect(summarize()).to.have.members(["a tcp 2 1/1 ok", "a udp 2 1/1 ok", "b tcp 1 2/2 ok"]);
    await apply(put(1, "a", {}, 3));
    expect(summarize()).to.deep.equal(["a tcp 1 1/1 ok", "b tcp 1 2/2 ok"]);
  });
});

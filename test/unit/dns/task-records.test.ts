import { expect } from "chai";
import * as fc from "fast-check";
import { Names } from "../../../dns/names.ts";
import { generateRecords } from "../../../dns/naming.ts";
import { formatRecordData } from "../../../dns/record.ts";
import { reverseName } from "../../../dns/reverse.ts";
import { factName } from "../../../facts/fact.ts";
import { type FactChange, FactView } from "../../../facts/view.ts";
import type { Task } from "../../../inventory/task.ts";
import { parsePrefix } from "../../../lib/address.ts";
import { sampleTask, taskFact, taskOf } from "../../support/cluster/facts.ts";

const ZONE = "marathon.containerip.dcos.thisdcos.directory";

const task = (node: number, overrides: Partial<Task> = {}) =>
  taskFact(`n${node}`, sampleTask({ id: `app.${node}`, addresses: [{ address: `9.0.${node}.2` }], ...overrides }));
const put = (node: number, overrides?: Partial<Task>): FactChange => ({ type: "put", fact: task(node, overrides) });
const remove = (node: number): FactChange => ({ type: "remove", owner: `n${node}`, name: factName(task(node)) });
const probe = (node: number, state: "serving" | "silent"): FactChange => ({ type: "host", owner: `n${node}`, state });

function follow(view: FactView): Names {
  const ranges = [parsePrefix("9.0.0.0/8")];
  const names = new Names({ node: "n0", ranges, forwarded: [], publicAddresses: [], custom: [], zones: [] });
  names.begin(view.snapshot());
  view.subscribe((delta, snapshot) => names.change(delta, snapshot));
  return names;
}

function setUp(...changes: FactChange[]) {
  const view = new FactView();
  const { zones } = follow(view);
  view.apply(changes);
  const resolve = (name = `app.${ZONE}`) =>
    (zones.get(name)?.sets ?? []).flatMap(({ records }) => records.map(({ data }) => formatRecordData(data)));
  return { view, resolve };
}

describe("the name of a task", () => {
  it("lists the reachable tasks, or all tasks if none is reachable", () => {
    const { view, resolve } = setUp(put(1), put(2));
    const steps = [
      probe(1, "silent"),
      probe(2, "silent"),
      put(3),
      put(3, { state: "killing" }),
      probe(1, "serving"),
      remove(1),
      remove(2),
    ];
    const seen = steps.map((change) => {
      view.apply([change]);
      return resolve()
        .map((address) => address.split(".")[2])
        .join();
    });
    expect(seen).to.deep.equal(["2", "1,2", "3", "1,2", "1", "2", ""]);
  });

  it("leaves the SRV records while the task is unreachable, but its instance name stays", () => {
    const { resolve } = setUp(put(1), put(2), probe(1, "silent"));
    const [, instance] = generateRecords({ kind: "task", task: taskOf(task(1)) }).filter(({ name }) =>
      name.endsWith(ZONE),
    );
    expect(resolve(`_app._tcp.${ZONE}`)).to.have.length(1);
    expect(resolve(instance?.name)).to.deep.equal(["9.0.1.2"]);
  });

  it("is not the reverse name of an address that the task may have lost", () => {
    const { resolve } = setUp(put(1), probe(1, "silent"), put(2, { name: "new", addresses: [{ address: "9.0.1.2" }] }));
    expect(resolve(reverseName("9.0.1.2"))).to.deep.equal([`new-y9ai8-s0.${ZONE}.`]);
  });

  it("depends only on the current tasks", async () => {
    const node = fc.integer({ min: 1, max: 4 });
    const fields = fc.record({ name: fc.constantFrom("a", "b"), state: fc.constantFrom("running", "killing") });
    const change = fc.oneof(
      fc.tuple(node, fields).map((args) => put(...args)),
      fc.tuple(node, fc.constantFrom("serving", "silent")).map((args) => probe(...args)),
      node.map(remove),
    );
    const list = ({ zones }: Names) =>
      [...zones.records()].map(({ name, data }) => `${name} ${formatRecordData(data)}`).sort();
    await fc.assert(
      fc.property(fc.array(fc.array(change, { maxLength: 5 }), { maxLength: 12, size: "max" }), (batches) => {
        const view = new FactView();
        const names = follow(view);
        for (const batch of batches) view.apply(batch);
        expect(list(names)).to.deep.equal(list(follow(view)));
      }),
    );
  });
});

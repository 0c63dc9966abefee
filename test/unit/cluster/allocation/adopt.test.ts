import { expect } from "chai";
import { planImport } from "../../../../cluster/allocation/adopt.ts";
import type { OverlayNetwork } from "../../../../cluster/allocation/network.ts";
import { register } from "../../../../cluster/allocation/register.ts";
import { buildRegistry, createDraft, type NodeRecord } from "../../../../cluster/allocation/registry.ts";
import { withChanges } from "../../../../cluster/allocation/stored.ts";
import { network, node } from "./fixture.ts";

function allocate(configuration: OverlayNetwork, hosts: readonly number[]): NodeRecord[] {
  const draft = createDraft(buildRegistry(configuration, []));
  for (const host of hosts) register(draft, node(`n${host}`, `10.0.0.${host}`), () => undefined);
  return [...draft.records.values()];
}

describe("an import into an outdated store", () => {
  it("can be interrupted after any change and repeated", () => {
    const current = network();
    const records = allocate(current, [1, 4, 2]);
    for (const previous of [current, network({ overlays: [{ name: "old", subnet: "11.0.0.0/16", prefix: 24 }] })]) {
      const stored = { network: previous, records: allocate(previous, [1, 2, 3]) };
      const changes = planImport(stored, current, records);
      for (let count = 0; count <= changes.length; count += 1) {
        const partial = withChanges(stored, changes.slice(0, count));
        expect(() => buildRegistry(partial.network ?? previous, partial.records)).to.not.throw();
        expect(withChanges(partial, planImport(partial, current, records))).to.deep.equal({
          network: current,
          records,
        });
      }
    }
  });
});

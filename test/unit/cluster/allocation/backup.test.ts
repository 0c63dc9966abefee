import { expect } from "chai";
import { parseBackup, restoreAllocations, serializeBackup } from "../../../../cluster/allocation/backup.ts";
import { register } from "../../../../cluster/allocation/register.ts";
import { buildRegistry, createDraft } from "../../../../cluster/allocation/registry.ts";
import { MemoryStore, network, node, refusalOf, rejectionOf } from "./fixture.ts";

const never = new AbortController().signal;
const encode = (text: string) => new TextEncoder().encode(text);

function allocations() {
  const draft = createDraft(buildRegistry(network(), []));
  for (const number of [1, 2, 3]) register(draft, node(`n${number}`, `10.0.0.${number}`), () => undefined);
  return { epoch: 9, network: draft.network, records: [...draft.records.values()] };
}

describe("a backup of the allocations", () => {
  it("can be restored only into an empty store", async () => {
    const store = new MemoryStore();
    const read = parseBackup(encode(serializeBackup(allocations())), "backup.json");
    expect(read).to.deep.equal(allocations());
    await restoreAllocations(store, read, never);
    expect(store.state).to.deep.equal({ network: read.network, records: read.records });
    const refusal = await rejectionOf(restoreAllocations(store, read, never));
    expect(refusal.message).to.match(/the store already has allocations for 3 nodes; .*; nothing was changed/);
  });

  it("is rejected if it is malformed, too new or has duplicate allocations", () => {
    const text = serializeBackup(allocations());
    const doubled = text.replaceAll("9.0.1.0/24", "9.0.0.0/24");
    for (const [bad, code] of [
      ["", "invalid"],
      ["{}", "invalid"],
      [text.replace('"epoch": 9', '"epoch": -1'), "invalid"],
      [text.replace('"format": 1', '"format": 2'), "unsupported"],
      [doubled, "conflict"],
    ] as const) {
      expect(refusalOf(() => parseBackup(encode(bad), "backup.json")).code, bad.slice(0, 40)).to.equal(code);
    }
  });
});

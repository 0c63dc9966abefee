import { rejects } from "node:assert/strict";
import { expect } from "chai";
import { listConflicts } from "../../../../cluster/definition/changes/objects.ts";
import type { ClusterDefinition } from "../../../../cluster/definition/definition.ts";
import { bindingKind } from "../../../../cluster/definition/kinds/binding.ts";
import { decodeLogEntry, encodeLogEntry } from "../../../../cluster/masters/change-log.ts";
import { memoryDefinition } from "../../../support/cluster/definition.ts";
import { MemoryEngine } from "../../../support/cluster/memory-engine.ts";

const KEY = "shop.example.com";

describe("changes that an engine orders", () => {
  let engine: MemoryEngine;
  let nodes: [ClusterDefinition, ClusterDefinition, ClusterDefinition];
  const read = (definition: ClusterDefinition, key = KEY) => definition.get(bindingKind, key)?.frameworks;

  function append(definition: ClusterDefinition, word: string, keys = [KEY]): string[] {
    for (const key of keys) definition.put(bindingKind, key, { frameworks: [...(read(definition, key) ?? []), word] });
    return keys;
  }

  async function add(definition: ClusterDefinition, word: string, { force = false, keys = [KEY] } = {}) {
    const change = definition.changes.open({ tried: "add", force });
    await change.admit();
    await change.store("binding", () => append(definition, word, keys));
    return change.confirm();
  }

  /** Returns the definition of a new leader that has nothing but the engine. */
  async function recover(): Promise<ClusterDefinition> {
    const definition = memoryDefinition("new");
    await engine.elect(definition).verify();
    return definition;
  }

  beforeEach(() => {
    engine = new MemoryEngine();
    const start = (id: string) => engine.attach(memoryDefinition(id));
    nodes = [start("n1"), start("n2"), start("n3")];
    engine.elect(nodes[0]);
  });

  it("all take effect if they start at once, on the same node or on different ones", async () => {
    const words = [..."abcdef"];
    const receipts = await Promise.all([...nodes, ...nodes].map((node, index) => add(node, words[index] ?? "")));
    expect(receipts.map((receipt) => receipt.engine)).to.deep.equal(Array(6).fill("memory"));
    expect(read(nodes[0])).to.have.members(words);
    expect(listConflicts(nodes[0])).to.deep.equal([]);
    expect(read(await recover())).to.deep.equal(read(nodes[0]));
  });

  it("are outdated if their node lacks the latest change", async () => {
    await add(nodes[1], "a");
    const records = nodes[2].stage(() => nodes[2].changes.record("binding", append(nodes[2], "b")));
    expect(await engine.elect(nodes[0]).append(records)).to.equal(false);
    expect(read(nodes[0])).to.deep.equal(["a"]);
  });

  it("leave no trace on their node if the engine fails, unless they are forced", async () => {
    await add(nodes[1], "a");
    const before = [nodes[1].report(), nodes[1].list(bindingKind)];
    let notifications = 0;
    nodes[1].subscribe(bindingKind, () => notifications++);
    engine.writesLeft = 0;
    await rejects(add(nodes[1], "b", { keys: [KEY, "new.example.com"] }), /the engine failed/);
    expect(nodes[1].report()).to.deep.equal(before[0]);
    expect(nodes[1].list(bindingKind)).to.equal(before[1]);
    expect([notifications, read(nodes[0])]).to.deep.equal([0, ["a"]]);
    expect(await add(nodes[1], "c", { force: true })).to.not.have.property("engine");
    expect(read(nodes[1])).to.deep.equal(["a", "c"]);
  });

  it("do not replace a forced change if they were stored without a confirmation", async () => {
    await add(nodes[1], "a");
    engine.writesLeft = 1;
    await rejects(add(nodes[1], "z"), /the engine failed/);
    await add(nodes[1], "b", { force: true });
    const leader = await recover();
    expect(read(leader)).to.deep.equal(["a", "z"]);
    leader.merge(nodes[1].records());
    expect(read(leader)).to.deep.equal(["a", "b"]);
  });

  it("are stored once if a proposal is repeated with the next leader", async () => {
    const records = nodes[1].stage(() => nodes[1].changes.record("binding", append(nodes[1], "a")));
    for (const leader of [nodes[0], nodes[2]]) expect(await engine.elect(leader).append(records)).to.equal(true);
    expect([...engine.entries.keys()]).to.deep.equal(["1"]);
    await add(nodes[0], "b");
    expect(await engine.elect(nodes[0]).append(records)).to.equal(false);
  });

  it("occupy the log only until they are replaced, even if a failure interrupts the cleanup", async () => {
    await add(nodes[1], "a", { keys: [KEY, "other.example.com"] });
    for (const word of "bcdefghijk") await add(nodes[1], word);
    engine.writesLeft = 1;
    await rejects(add(nodes[1], "l"));
    engine.writesLeft = Number.POSITIVE_INFINITY;
    const leader = await recover();
    await add(nodes[1], "m");
    const sizes = [...engine.entries].map(([name, data]) => [name, decodeLogEntry(data, name).length]);
    expect(Object.fromEntries(sizes)).to.deep.equal({ 1: 1, 13: 1 });
    expect([read(leader)?.join(""), read(leader, "other.example.com")]).to.deep.equal(["abcdefghijklm", ["a"]]);
  });

  it("stop at a damaged entry, and never admit a node", async () => {
    const identity = { kind: "identity", key: "intruder", rank: [], version: 1, author: "", value: {} };
    engine.entries.set("1", encodeLogEntry([identity]));
    expect((await recover()).records()).to.deep.equal([]);
    engine.entries.set("2", Uint8Array.of(1));
    await rejects(recover(), /stored change "2"/);
  });
});

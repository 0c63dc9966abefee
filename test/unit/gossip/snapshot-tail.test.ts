import { expect } from "chai";
import * as fc from "fast-check";
import { Names } from "../../../gossip/names.ts";
import { Replica } from "../../../gossip/replica.ts";
import { DEFAULT_SETTINGS } from "../../../gossip/settings.ts";
import { replayTail, SnapshotTail, tailPath } from "../../../gossip/snapshot-tail.ts";
import type { NodeState } from "../../../gossip/state.ts";
import { Summary } from "../../../gossip/summary.ts";
import { FakeDisk } from "../../fake-kernel/files.ts";

const PATH = "/facts.snapshot";

function setUp() {
  const files = new FakeDisk().files();
  const parts = { names: new Names(), summary: new Summary(), settings: DEFAULT_SETTINGS };
  const replica = new Replica({ self: "n1", ...parts, now: () => 0, onChange() {}, onRefused() {} });
  replica.begin(7);
  const tail = new SnapshotTail(files, PATH, "n1", replica);
  const state = (): NodeState => {
    const { generation, version } = replica.shown("n1");
    return {
      savedAt: 0,
      generation,
      members: [],
      logs: [{ owner: "n1", generation, version, entries: replica.facts("n1") }],
    };
  };
  const write = (key: string, value: Uint8Array | undefined) => {
    replica.write([{ key, value }]);
    tail.extend();
  };
  const first = state();
  tail.restart(first);
  return { files, replica, tail, state, write, first };
}

describe("the tail of a snapshot", () => {
  it("restores every write after a crash at any point of a save", async () => {
    const change = fc.tuple(fc.constantFrom("a", "b", "c"), fc.option(fc.uint8Array(), { nil: undefined }));
    const property = fc.property(fc.array(fc.oneof(change, fc.constant("save")), { size: "medium" }), (steps) => {
      const { files, tail, state, write, first } = setUp();
      let [saving, saved, stage] = [first, first, 0];
      const stages = [() => (saving = state()), () => (saved = saving), () => tail.restart(saved)];
      for (const step of steps) {
        if (typeof step === "string") stages[stage++ % stages.length]?.();
        else write(...step);
        expect(replayTail(files, PATH, saved)).to.deep.equal(state());
      }
      tail.restart(state());
      expect(files.stat(tailPath(PATH))).to.equal(undefined);
    });
    await fc.assert(property);
  });

  it("ends before a truncated or damaged record", () => {
    const { files, state, write, first } = setUp();
    write("a", Uint8Array.of(1));
    const [intact, start] = [state(), files.read(tailPath(PATH))?.length ?? expect.fail()];
    write("b", Uint8Array.of(2));
    const bytes = files.read(tailPath(PATH)) ?? expect.fail();
    for (let at = start; at < bytes.length; at++) {
      for (const damaged of [bytes.slice(0, at), bytes.with(at, ~(bytes[at] ?? 0))]) {
        files.write(tailPath(PATH), damaged);
        expect(replayTail(files, PATH, first), `byte ${at}`).to.deep.equal(intact);
      }
    }
  });

  it("does not apply to the snapshot of a later run, such as that of an earlier release", () => {
    const { files, replica, state, write } = setUp();
    write("a", Uint8Array.of(1));
    replica.write([{ key: "a", value: undefined }]);
    replica.begin(8);
    expect(replayTail(files, PATH, state()).logs[0]?.entries).to.deep.equal([]);
  });

  it("keeps the first mebibyte of a bulk load", () => {
    const { files, write, first } = setUp();
    for (let count = 0; count < 200; count++) write(`key${count}`, new Uint8Array(16_384));
    expect(replayTail(files, PATH, first).logs[0]?.entries).to.have.length(64);
  });
});

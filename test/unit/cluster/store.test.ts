import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { openStore } from "../../../cluster/store.ts";
import type { Fact, NodeFact } from "../../../facts/fact.ts";
import { FactView } from "../../../facts/view.ts";
import { linuxFiles } from "../../../kernel/file.ts";
import { assignmentOfBody } from "../../../overlay/leader/fact-body.ts";
import type { LeaderStore } from "../../../overlay/leader/store.ts";
import { assignmentFact, nodeFact } from "../../support/facts.ts";
import { type FakeClock, fakeClock } from "../../support/fake-clock.ts";
import { retry } from "../../support/wait.ts";
import { quiet } from "../overlay/leader/fixture.ts";

const NEVER = new AbortController().signal;

describe("the store of a master", () => {
  let folder: string;
  let view: FactView;
  let clock: FakeClock;

  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), "dcos-net-store-"));
    view = new FactView();
    clock = fakeClock();
  });
  afterEach(() => rmSync(folder, { recursive: true }));

  const open = (store: string): LeaderStore =>
    openStore({
      store,
      path: join(folder, "overlay.store"),
      self: "m1",
      files: linuxFiles,
      clock,
      log: quiet,
      view: () => view.snapshot(),
    });
  const tell = (fact: Fact) => view.apply([{ type: "put", fact }]);
  const master = (id: string, overlayEpoch?: number, address = `10.0.0.${id.slice(1)}`): NodeFact => {
    const fact = nodeFact(id, overlayEpoch === undefined ? {} : { overlayEpoch });
    return { ...fact, body: { ...fact.body, role: "master", addresses: [address] } };
  };
  const gone = (owner: string) => view.apply([{ type: "owner", owner, liveness: "unreachable" }]);
  async function refusal(store: LeaderStore): Promise<string> {
    try {
      await (await store.lead(NEVER)).resign();
    } catch (error) {
      return error instanceof Error ? error.message : "";
    }
    return "none";
  }

  it("is a file for a master that is the only one", async () => {
    tell(master("m1"));
    tell(nodeFact("a1"));
    expect(await refusal(open("file"))).to.equal("none");
  });

  it("is no file while another master runs, or has led and may come back: both would hand out the same", async () => {
    tell(master("m1"));
    tell(master("m2", 3));
    view.apply([{ type: "owner", owner: "m2", liveness: "alive" }]);
    expect(await refusal(open("file"))).to.match(/other masters: m2; set overlay_store /);
    gone("m2");
    expect(await refusal(open("file"))).to.match(/other masters: m2; start them again; .*overlay restore FILE/);
  });

  it("is a file again once that supersedes all that a master said which is gone", async () => {
    const store = open("file");
    for (let epoch = 1; epoch <= 4; epoch++) await (await store.lead(NEVER)).resign();
    tell(master("m1"));
    tell(master("m2", 3));
    gone("m2");
    const term = await store.lead(NEVER);
    expect(term.epoch).to.equal(5);
    await term.resign();
  });

  it("that is lost with the disk of the only master is filled with what the other nodes remember", async () => {
    tell(master("m1", undefined, "10.0.0.9"));
    tell(master("m0", 7, "10.0.0.9"));
    gone("m0");
    tell(nodeFact("a1"));
    tell(assignmentFact("m0", "a1", 7));
    const term = await open("file").lead(NEVER);
    expect(term.epoch).to.be.greaterThan(7);
    expect(term.stored.records.map(({ id }) => id)).to.deep.equal(["a1"]);
    const [given] = view
      .snapshot()
      .assignments.values()
      .map(({ body }) => assignmentOfBody(body).subnets);
    expect(term.stored.records[0]?.subnets).to.deep.equal(given);
    await term.resign();
  });

  it("of a master that took itself for the first is put aside when others turn up that have assignments", async () => {
    tell(master("m1", undefined, "10.0.0.9"));
    const store = open("file");
    const first = await store.lead(NEVER);
    expect(first.stored.records).to.deep.equal([]);
    await clock.advance(5000);
    tell(master("m0", 7, "10.0.0.9"));
    gone("m0");
    tell(assignmentFact("m0", "a1", 7));
    await clock.advance(5000);
    await first.lost;
    await retry(() => expect(existsSync(join(folder, "overlay.store.unused"))).to.equal(true));
    const second = await store.lead(NEVER);
    expect(second.stored.records.map(({ id }) => id)).to.deep.equal(["a1"]);
    await second.resign();
  });

  for (const text of ["", "zookeeper", "etcd://10.0.0.1/x", "zk://", "zk://10.0.0.1:2181"]) {
    it(`can't be ${JSON.stringify(text)}`, () => {
      expect(() => open(text)).to.throw("zk://10.0.0.1:2181,10.0.0.2:2181,10.0.0.3:2181/dcos-net");
    });
  }
});

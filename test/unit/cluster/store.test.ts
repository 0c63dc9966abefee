import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { openStore } from "../../../cluster/store.ts";
import type { Fact, NodeFact } from "../../../facts/fact.ts";
import { FactView } from "../../../facts/view.ts";
import { linuxFiles } from "../../../kernel/file.ts";
import { assignmentFromBody } from "../../../overlay/leader/fact-body.ts";
import type { LeaderStore } from "../../../overlay/leader/store.ts";
import { assignmentFact, nodeFact } from "../../support/facts.ts";
import { type FakeClock, fakeClock } from "../../support/fake-clock.ts";
import { retry } from "../../support/wait.ts";
import { quiet } from "../overlay/leader/fixture.ts";

const NEVER = new AbortController().signal;

describe("a master's allocation store", () => {
  let directory: string;
  let view: FactView;
  let clock: FakeClock;

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "dcos-net-store-"));
    view = new FactView();
    clock = fakeClock();
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  const open = (store: string): LeaderStore =>
    openStore({
      store,
      path: join(directory, "overlay.store"),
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

  it("can be a file if there is only one master", async () => {
    tell(master("m1"));
    tell(nodeFact("a1"));
    expect(await refusal(open("file"))).to.equal("none");
  });

  it("cannot be a file while another master is running or a former leader may return", async () => {
    tell(master("m1"));
    tell(master("m2", 3));
    view.apply([{ type: "owner", owner: "m2", liveness: "alive" }]);
    expect(await refusal(open("file"))).to.match(/other masters: m2; set overlay_store /);
    gone("m2");
    expect(await refusal(open("file"))).to.match(/other masters: m2; restart those masters; .*overlay restore FILE/);
  });

  it("can be a file once it supersedes the departed master's epoch", async () => {
    const store = open("file");
    for (let epoch = 1; epoch <= 4; epoch++) await (await store.lead(NEVER)).resign();
    tell(master("m1"));
    tell(master("m2", 3));
    gone("m2");
    const term = await store.lead(NEVER);
    expect(term.epoch).to.equal(5);
    await term.resign();
  });

  it("is rebuilt from the view after the only master loses its disk", async () => {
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
      .map(({ body }) => assignmentFromBody(body).subnets);
    expect(term.stored.records[0]?.subnets).to.deep.equal(given);
    await term.resign();
  });

  it("is set aside if a new master discovers existing assignments", async () => {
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
    await retry(() => expect(existsSync(join(directory, "overlay.store.unused"))).to.equal(true));
    const second = await store.lead(NEVER);
    expect(second.stored.records.map(({ id }) => id)).to.deep.equal(["a1"]);
    await second.resign();
  });

  for (const text of ["", "zookeeper", "etcd://10.0.0.1/x", "zk://", "zk://10.0.0.1:2181"]) {
    it(`rejects the setting ${JSON.stringify(text)}`, () => {
      expect(() => open(text)).to.throw("zk://10.0.0.1:2181,10.0.0.2:2181,10.0.0.3:2181/dcos-net");
    });
  }
});

import { expect } from "chai";
import { ProjectClaims } from "../../../../../containers/compose/agent/claims.ts";
import { ProjectRecords } from "../../../../../containers/compose/agent/records.ts";
import type { ProjectChange } from "../../../../../containers/compose/api.ts";
import { messageOf, NetError } from "../../../../../lib/error.ts";
import { sleep } from "../../../../../lib/scheduling/poll.ts";
import { FakeDisk } from "../../../../fake-kernel/files.ts";
import { memoryDefinition, SILENT_LOG } from "../../../../support/cluster/definition.ts";
import { fakeClock } from "../../../../support/fake-clock.ts";
import { seededRandom } from "../../../../support/random.ts";
import { SEED } from "../../../../support/seed.ts";

const SHOP = "/shop/deploy/compose.yaml";
const BLOG = "/blog/deploy/compose.yaml";
type Request = Extract<ProjectChange, { action: "record" }>;

/** The fingerprint of a `content` such as `shop:2` ignores the tag. */
function request(file: string, content: string): Request {
  const paths = { directory: "/", files: [file], overrideFile: "/o", selection: [], options: [], localNetworks: [] };
  const hashes = { digests: [content], fingerprint: `#${content.replace(/:.*/, "")}` };
  return { action: "record", project: "deploy", defined: ["db"], ...paths, ...hashes };
}

/** Three nodes with one copy of the definition, whose calls have random delays. */
function createCluster(random = () => 0) {
  const clock = fakeClock();
  const definition = memoryDefinition("any");
  const overlays: { project: string }[] = [];
  const delay = () => sleep(clock, Math.floor(random() * 150));
  const members = ["a", "b", "c"].map((id) => ({
    id,
    status: "alive",
    records: new ProjectRecords(new FakeDisk().files(), "/"),
    disk: new Map<string, string>(),
    started: [] as string[][],
    handler: undefined as ((body: unknown) => unknown) | undefined,
  }));
  type Member = (typeof members)[number];
  const describe = ({ id, records, disk }: Member) => {
    const projects = records.list().map(({ project, defined, files }) => ({
      project,
      defined,
      services: [],
      containers: [],
      files: files.map((path) => ({ path, digest: disk.get(path) })),
    }));
    return { id, name: id, projects };
  };
  const call = async (id: string, _: unknown, body: unknown) => {
    await delay();
    const { handler } = members.find((each) => each.id === id) ?? {};
    if (handler === undefined) throw new NetError("unsupported", { tried: "call" });
    const response = await handler(body);
    await delay();
    return response;
  };
  const start = (member: Member) => {
    const source = {
      self: member,
      isSettled: true,
      definition,
      members: () => members,
      current: () => ({ cluster: { nodes: [], overlays } }),
      facts: { view: { snapshot: () => ({ nodes: new Map() }) } },
      rpc: { call, handle: (_: unknown, handler: Member["handler"]) => Object.assign(member, { handler }) },
    };
    const gather = async () => {
      await delay();
      const { alive = [], dead = [] } = Object.groupBy(members, ({ status }) => status);
      const nodes = alive.map((each) => ({ ...describe(each), self: each === member }));
      return { nodes, unknown: dead.map(({ id }) => ({ id, name: id, cause: "no agent is reachable" })) };
    };
    const digest = async (path: string) => member.disk.get(path);
    const context = { log: SILENT_LOG, clock, own: () => {}, isStatic: false, listStartedFiles: () => member.started };
    const claims = new ProjectClaims({ ...context, source: source as never, records: member.records, gather, digest });
    /** Returns `ok`, the warnings or the error. */
    const send = (change: ProjectChange) =>
      claims.change(change).then((warnings) => warnings.join() || "ok", messageOf);
    const prepare = async (file: string, content: string, more: Partial<Request> = {}) => {
      member.disk.set(file, content);
      return (await settle([send({ ...request(file, content), ...more })])).join();
    };
    return { send, prepare };
  };
  const settle = async <T>(promises: Promise<T>[]): Promise<T[]> => {
    let isDone = false;
    const all = Promise.all(promises).finally(() => {
      isDone = true;
    });
    while (!isDone) await clock.advance(10);
    return all;
  };
  const [a, b, c] = members as [Member, Member, Member];
  return { a, b, c, start, settle, overlays };
}

describe("the name of a Compose project", () => {
  function createStarted(random?: () => number) {
    const cluster = createCluster(random);
    const { a, b, c, start } = cluster;
    return { ...cluster, onA: start(a), onB: start(b), onC: start(c) };
  }

  it("is refused to a first project if another host runs different files without a record", async () => {
    const { onA, b } = createStarted();
    b.started.push([BLOG, "/override"]);
    b.disk.set(BLOG, "blog").set("/override", "generated");
    expect(await onA.prepare(SHOP, "shop")).to.include(`b:${BLOG}`);
    expect(await onA.prepare(BLOG, "blog")).to.equal("ok");
  });

  it("is refused to another project on any host, until the first is removed", async () => {
    const { onA, onB, b, settle } = createStarted();
    await onA.prepare(SHOP, "shop");
    for (const host of [onA, onB]) expect(await host.prepare(BLOG, "blog")).to.include(`a:${SHOP}`);
    expect(b.records.list()).to.deep.equal([]);
    await settle([onA.send({ action: "forget", project: "deploy" })]);
    expect(await onB.prepare(BLOG, "blog")).to.equal("ok");
    expect(await onA.prepare(SHOP, "shop", { force: true })).to.equal("ok");
  });

  it("admits earlier versions, and files that a host has edited without `prepare`", async () => {
    const { onA, onB, onC, a } = createStarted();
    await onA.prepare(SHOP, "first");
    expect(await onA.prepare(SHOP, "second")).to.equal("ok");
    expect(await onB.prepare("/b", "first:2")).to.equal("ok");
    expect(await onC.prepare("/c", "third")).to.match(/^cannot/);
    a.disk.set(SHOP, "third");
    expect(await onC.prepare("/c", "third")).to.equal("ok");
  });

  it("is refused to the same file with other images", async () => {
    const { onA, onB } = createStarted();
    await onA.prepare(SHOP, "generic");
    expect(await onB.prepare(BLOG, "generic", { fingerprint: "other" })).to.match(/^cannot/);
  });

  it("stays with a node that is down", async () => {
    const { onA, onB, a } = createStarted();
    await onA.prepare(SHOP, "shop");
    a.status = "dead";
    expect(await onB.prepare(BLOG, "blog")).to.include(`a:${SHOP} (not responding)`);
    expect(await onB.prepare("/b", "shop:2")).to.equal("ok");
  });

  describe("that release 0.5.0 has prepared", () => {
    async function createOld() {
      const cluster = createCluster();
      const { digests: _, fingerprint: __, ...record } = request(SHOP, "shop");
      await cluster.a.records.change(record);
      cluster.a.disk.set(SHOP, "shop");
      cluster.overlays.push({ project: "deploy" });
      return { ...cluster, onB: cluster.start(cluster.b) };
    }

    for (const state of ["not upgraded", "upgraded and down", "upgraded and without its files"])
      it(`is compared by its files on a node that is ${state}`, async () => {
        const { a, onB, start, settle } = await createOld();
        if (state !== "not upgraded") await settle([start(a).send({ action: "forget", project: "other" })]);
        if (state.endsWith("down")) a.status = "dead";
        if (state.endsWith("files")) a.disk.clear();
        expect(await onB.prepare(BLOG, "blog")).to.match(/^cannot/);
        expect(await onB.prepare("/b", "shop")).to.equal("ok");
      });

    it("causes a warning if its files are unknown, unless its services differ", async () => {
      const { a, onB, settle } = await createOld();
      const check = async (...defined: string[]) =>
        (await settle([onB.send({ action: "check", project: "deploy", files: [BLOG], defined })])).join();
      a.disk.clear();
      expect(await check("db")).to.include("on a cannot be compared");
      expect(await check("db", "ghost")).to.match(/^cannot/);
      a.status = "dead";
      expect(await check("db")).to.include("on a cannot be compared");
    });
  });

  it("goes to exactly one of the projects that are prepared concurrently, on all of its hosts", async () => {
    const random = seededRandom(SEED);
    for (let round = 0; round < 100; round += 1) {
      const { onA, onB, onC, settle } = createStarted(random);
      const attempts = [onA, onA, onB, onC].map((host, index) => {
        const content = ["shop", "blog", "wiki"][Math.floor(random() * 3)] ?? "";
        return { content, result: host.send(request(`/${index}`, content)) };
      });
      const results = await settle(attempts.map(({ result }) => result));
      const winner = attempts[results.indexOf("ok")]?.content ?? expect.fail(`round ${round} has no winner`);
      expect(
        results.map((result) => (result.includes("has this name") ? "refused" : result)),
        `round ${round}`,
      ).to.deep.equal(attempts.map(({ content }) => (content === winner ? "ok" : "refused")));
    }
  });
});

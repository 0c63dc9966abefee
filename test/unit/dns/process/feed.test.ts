import { expect } from "chai";
import * as fc from "fast-check";
import { Feed, MAX_BATCHES_IN_FLIGHT } from "../../../../dns/process/feed.ts";
import { Replica, type WritableTables } from "../../../../dns/process/replica.ts";
import { createTable, UPDATES_PER_BATCH, type Update } from "../../../../dns/process/tables.ts";
import type { DnsRecord } from "../../../../dns/record.ts";
import { createDcosZone } from "../../../../dns/zone.ts";

const recordsWith = (ttl: number): DnsRecord[] => [{ name: "a", ttl, data: { type: "A", address: "9.0.0.1" } }];

function createAgent() {
  const feed = new Feed();
  const records = createTable<readonly DnsRecord[]>((key) => feed.mark("records", key));
  feed.provide("records", records);
  return { feed, records };
}

/** Each batch waits until the test delivers it. */
function createReceiver() {
  const tables: WritableTables = {
    containers: createTable(),
    endpoints: createTable(),
    records: createTable(),
    zones: createTable(),
    settings: createTable(),
  };
  const replica = new Replica(tables);
  const batches: { updates: readonly Update[]; done: PromiseWithResolvers<void> }[] = [];
  const send = (updates: readonly Update[]) => {
    batches.push({ updates, done: Promise.withResolvers() });
    return batches.at(-1)?.done.promise ?? Promise.resolve();
  };
  const deliver = async () => {
    await new Promise(setImmediate);
    const batch = batches.shift();
    for (const update of batch?.updates ?? []) replica.apply(update);
    batch?.done.resolve();
    await new Promise(setImmediate);
    return batch?.updates ?? [];
  };
  return { tables, replica, batches, send, deliver };
}

const contentOf = (table: WritableTables["records"]) =>
  Object.fromEntries([...table.keys()].map((key) => [key, table.get(key)]));

describe("the feed of the DNS process", () => {
  it("makes the replica equal to the tables, whatever the changes, delays and agent restarts", () => {
    const change = fc.record({ key: fc.constantFrom("a", "b", "c", "d"), ttl: fc.option(fc.nat(3)) });
    const step = fc.oneof(change, fc.constantFrom("deliver" as const, "restart" as const));
    return fc.assert(
      fc.property(fc.array(step, { maxLength: 30 }), async (steps) => {
        const receiver = createReceiver();
        let agent = createAgent();
        agent.feed.start(receiver.send);
        for (const each of steps) {
          if (each === "deliver") await receiver.deliver();
          else if (each === "restart") {
            agent.feed.stop();
            receiver.batches.length = 0;
            receiver.replica.begin();
            agent = createAgent();
            agent.feed.start(receiver.send);
          } else agent.records.set(each.key, each.ttl === null ? undefined : recordsWith(each.ttl));
        }
        while ((await receiver.deliver()).length > 0);
        receiver.replica.dropInherited();
        expect(contentOf(receiver.tables.records)).to.deep.equal(contentOf(agent.records));
      }),
    );
  });

  it("holds one batch and each changed key once while the receiver does not read", async () => {
    const [{ feed, records }, receiver] = [createAgent(), createReceiver()];
    feed.start(receiver.send);
    for (let ttl = 0; ttl < 100; ttl++) {
      records.set("a", recordsWith(ttl));
      await Promise.resolve();
    }
    expect(receiver.batches).to.have.length(1);
    await receiver.deliver();
    expect(await receiver.deliver()).to.deep.equal([{ table: "records", key: "a", entry: recordsWith(99) }]);
    expect(await receiver.deliver()).to.deep.equal([]);
  });

  it("sends a container ahead of waiting records, and a zone after them", async () => {
    const [{ feed, records }, receiver] = [createAgent(), createReceiver()];
    const zone = createDcosZone("a");
    const container = { endpointId: "e", namespacePath: "/run/e", hostLink: "absent", network: "dcos", addresses: [] };
    feed.start(receiver.send);
    feed.provide("zones", new Map([["a", zone]]));
    for (let key = 0; key < (MAX_BATCHES_IN_FLIGHT + 2) * UPDATES_PER_BATCH; key++)
      records.set(String(key), recordsWith(5));
    await receiver.deliver();
    feed.provide("containers", new Map([["e", container]]));
    const flushed: string[] = [];
    void feed.flush(["containers"]).then(() => flushed.push("containers"));
    void feed.flush().then(() => flushed.push("all"));
    for (let count = 0; count < MAX_BATCHES_IN_FLIGHT; count++) await receiver.deliver();
    expect(flushed).to.deep.equal([]);
    expect((await receiver.deliver())[0]?.table).to.equal("containers");
    expect(flushed).to.deep.equal(["containers"]);
    expect((await receiver.deliver()).at(-1)?.table).to.equal("zones");
    expect(flushed).to.deep.equal(["containers", "all"]);
  });

  it("keeps several full batches in flight, and has a backlog until the receiver has confirmed them", async () => {
    const [{ feed, records }, receiver] = [createAgent(), createReceiver()];
    feed.start(receiver.send);
    records.set("0", recordsWith(5));
    const backlogs = [feed.hasBacklog];
    for (let key = 1; key < 10 * UPDATES_PER_BATCH; key++) records.set(String(key), recordsWith(5));
    await Promise.resolve();
    expect(receiver.batches).to.have.length(MAX_BATCHES_IN_FLIGHT);
    for (let count = 0; count < 8; count++) await receiver.deliver();
    backlogs.push(feed.hasBacklog);
    while ((await receiver.deliver()).length > 0);
    expect([...backlogs, feed.hasBacklog]).to.deep.equal([false, true, false]);
    expect(contentOf(receiver.tables.records)).to.deep.equal(contentOf(records));
  });

  it("removes the entries of a withdrawn table, and releases a flush when the receiver fails", async () => {
    const [{ feed, records }, receiver] = [createAgent(), createReceiver()];
    records.set("a", recordsWith(5));
    feed.start(receiver.send);
    await receiver.deliver();
    feed.provide("records", undefined);
    const flushed = feed.flush();
    await new Promise(setImmediate);
    expect(receiver.batches[0]?.updates).to.deep.equal([{ table: "records", key: "a", entry: undefined }]);
    receiver.batches[0]?.done.reject(new Error("closed"));
    await flushed;
  });
});

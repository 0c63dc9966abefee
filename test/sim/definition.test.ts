import { expect } from "chai";
import * as v from "valibot";
import { readDefinition } from "../../cluster/definition/file.ts";
import { contactKind } from "../../cluster/definition/kinds/contact.ts";
import type { RecordKind } from "../../cluster/definition/record.ts";
import { requireSupport } from "../../cluster/definition/support.ts";
import { byLevel } from "../support/level.ts";
import { SEED } from "../support/seed.ts";
import { Network } from "./operations/network.ts";
import { type Replica, STATE_DIR, startReplica } from "./operations/replica.ts";

const NOTE: RecordKind<string> = { name: "note", schema: v.string() };

describe("replication of the cluster definition", () => {
  let network: Network;
  let a: Replica;
  let b: Replica;
  let c: Replica;
  const start = (host = network.addHost()) => startReplica(network, host, { seeds: network.hosts.slice(0, 1) });
  const notesOn = ({ definition }: Replica) => Object.fromEntries(definition.list(NOTE));

  beforeEach(async () => {
    network = new Network(SEED);
    [a, b, c] = [await start(), await start(), await start()];
    await network.time.run(5000);
  });

  it("distinguishes the first node from a node that has not synced yet", async () => {
    const first = await startReplica(network, network.addHost(), { seeds: [] });
    a.definition.put(NOTE, "k", "value");
    const fresh = await start();
    fresh.host.blocksRpc = true;
    await network.time.run(60_000);
    expect([a, first, fresh].map(({ definition }) => definition.syncState)).to.deep.equal([
      "synced",
      "alone",
      "pending",
    ]);
    expect(a.definition.report().failingPeers.map(({ node }) => node)).to.deep.equal([fresh.host.id]);
    const seen: unknown[] = [];
    fresh.definition.onSyncState(() => seen.push([fresh.definition.syncState, notesOn(fresh)]));
    fresh.host.blocksRpc = false;
    await network.time.run(25_000);
    expect(seen).to.deep.equal([["synced", { k: "value" }]]);
    expect(a.definition.report().failingPeers).to.deep.equal([]);
  });

  it("transfers a definition that is larger than one message", async () => {
    const small = byLevel(600, 30_000);
    for (let key = 0; key < small + 22; key += 1)
      a.definition.put(NOTE, `${key}`, "x".repeat(key < small ? 1 : 200_000));
    await network.time.run(1000);
    const fresh = await start();
    await network.time.run(3000);
    for (const { definition } of [b, fresh]) expect(definition.list(NOTE).size).to.equal(small + 22);
  });

  it("reports which nodes have stored a write", async () => {
    const full = await start();
    await startReplica(network, network.addHost(), { seeds: [a.host], features: [] });
    network.cutPower(c.host);
    await network.time.run(15_000);
    full.host.disk.onStep = () => {
      throw new Error("ENOSPC");
    };
    a.definition.put(NOTE, "k", "value");
    const cutPower = () => network.cutPower(b.host);
    expect(await network.time.complete(a.definition.replicate().finally(cutPower))).to.deep.equal({
      stored: ["n1", "n2"],
      failed: [{ node: "n4", problem: "ENOSPC" }],
      unreachable: ["n3"],
      unsupported: ["n5"],
    });
    expect(readDefinition(b.host.disk.files(), STATE_DIR).get(NOTE, "k")).to.equal("value");
    expect(() => requireSupport(a.member.view.snapshot(), "test")).to.throw("an older release: n5;");
  });

  it("heals a 30-day partition after the only seed has died, and does not restore deleted records", async () => {
    for (const key of ["kept", "deleted"]) a.definition.put(NOTE, key, "a");
    await network.time.run(1000);
    network.cutPower(a.host);
    c.host.side = 1;
    b.definition.delete(NOTE, "deleted");
    c.definition.put(NOTE, "added", "c");
    await network.time.run(20_000);
    await network.time.skipDays(30);
    for (const { member } of [b, c]) expect([...member.members()]).to.have.length(1);
    c.host.side = 0;
    await network.time.run(10_000);
    for (const node of [b, c]) expect(notesOn(node)).to.deep.equal({ added: "c", kept: "a" });
  });

  it("replaces a corrupt file from a peer", async () => {
    c.definition.put(NOTE, "k", "value");
    await network.time.run(1000);
    network.cutPower(c.host);
    c.host.disk.files().write(`${STATE_DIR}/definition`, "garbage");
    const restarted = await start(c.host);
    await network.time.run(5000);
    expect(readDefinition(c.host.disk.files(), STATE_DIR).get(NOTE, "k")).to.equal("value");
    expect(restarted.definition.report().unrecoveredFile).to.equal(undefined);
  });

  it("deletes the endpoint of a node that leaves, and restores the endpoint if the node returns", async () => {
    c.member.stop(true);
    await network.time.run(2000);
    expect([...b.definition.list(contactKind).keys()]).to.deep.equal(["n1", "n2"]);
    await start(c.host);
    await network.time.run(100_000);
    expect(b.definition.get(contactKind, "n3")).to.equal(c.host.endpoint);
  });

  it("needs few calls per node for a write, and about one call per minute when idle", async () => {
    const nodes = [a, b, c];
    while (nodes.length < byLevel(12, 200)) nodes.push(await start());
    await network.time.run(20_000);
    network.rpcCalls = 0;
    a.definition.put(NOTE, "k", "value");
    await network.time.run(5000);
    expect(nodes.filter((node) => "k" in notesOn(node)).length).to.be.at.least(nodes.length - 1);
    expect(network.rpcCalls / nodes.length).to.be.below(11);
    network.rpcCalls = 0;
    await network.time.run(90_000);
    expect(network.rpcCalls / nodes.length).to.be.below(2);
    expect(new Set(nodes.map(({ definition }) => definition.report().digest)).size).to.equal(1);
  });
});

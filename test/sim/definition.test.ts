import { expect } from "chai";
import * as v from "valibot";
import { readDefinition } from "../../cluster/definition/file.ts";
import { contactKind } from "../../cluster/definition/kinds/contact.ts";
import type { RecordKind } from "../../cluster/definition/record.ts";
import { requireCurrentPeer } from "../../cluster/membership/protocol.ts";
import { defineMethod } from "../../cluster/rpc/rpc.ts";
import { messageOf } from "../../lib/error.ts";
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
    });
    expect(readDefinition(b.host.disk.files(), STATE_DIR).get(NOTE, "k")).to.equal("value");
  });

  describe("with an outdated node", () => {
    const REFUSAL = "older than 0.5.0 on n4; upgrade through 0.5.0, or stop all agents and upgrade them together";
    let old: Replica;
    beforeEach(async () => {
      old = await startReplica(network, network.addHost(), { seeds: [a.host], isOutdated: true });
      await network.time.run(5000);
    });

    it("exchanges neither records nor other requests with it", async () => {
      const echo = defineMethod({ name: "echo", request: v.string(), response: v.string() });
      for (const { process } of [a, old]) process.rpc.handle(echo, (text) => text);
      for (const [from, to] of [
        [a, old],
        [old, a],
      ] as const) {
        const call = from.process.rpc.call(to.host.id, echo, "answered").catch(messageOf);
        expect(await network.time.complete(call)).to.include(REFUSAL);
        from.definition.put(NOTE, from.host.id, "value");
      }
      await network.time.run(120_000);
      expect([b, old].map((node) => Object.keys(notesOn(node)))).to.deep.equal([["n1"], ["n4"]]);
    });

    it("reports it, and refuses every change but its removal", () => {
      expect(a.definition.report()).to.deep.include({ outdatedPeers: [{ id: "n4", name: "n4" }], failingPeers: [] });
      expect(() => a.definition.requireWritable("change")).to.throw(REFUSAL);
      a.definition.requireWritable("remove", "n4");
    });

    it("is not blocked once its agent has stopped, and includes it after its upgrade", async () => {
      network.cutPower(old.host);
      await network.time.run(30_000);
      expect(a.member.view.snapshot().nodes.has("n4")).to.equal(true);
      expect(a.definition.report().outdatedPeers).to.deep.equal([]);
      a.definition.requireWritable("change");
      a.definition.put(NOTE, "k", "value");
      const upgraded = await start(old.host);
      await network.time.run(10_000);
      expect(notesOn(upgraded)).to.deep.equal({ k: "value" });
    });

    it("is not blocked by its saved fact after all agents have stopped", async () => {
      const state = a.member.stateToSave(true);
      for (const { host } of [a, b, c, old]) network.cutPower(host);
      const first = await startReplica(network, a.host, { seeds: [], state });
      expect(first.member.view.snapshot().nodes.has("n4")).to.equal(true);
      first.definition.requireWritable("change");
      requireCurrentPeer(first.member, "n4", "call");
    });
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

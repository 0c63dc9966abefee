import { readFileSync } from "node:fs";
import { expect } from "chai";
import { encodeFact } from "../../../../facts/codec.ts";
import { type Fact, factName } from "../../../../facts/fact.ts";
import { changesFromGossip, type GossipedValue } from "../../../../facts/gossiped.ts";
import { FactView } from "../../../../facts/view.ts";
import { decodeSnapshot } from "../../../../gossip/snapshot.ts";
import { isContainerFact, migrateLog, parseValue } from "../../../../history/migrations/container-facts.ts";
import { FactReader, switchForm, toPreviousForm } from "../../../../history/previous-release/facts.ts";
import type { ContainerReport } from "../../../../inventory/container.ts";
import { nameTask } from "../../../../inventory/local/names.ts";
import { Recording } from "../../../released/recording.ts";
import { nodeFact, sampleTask } from "../../../support/cluster/facts.ts";
import { PREVIOUS_RELEASE } from "../../../support/released.ts";

const ID = "a".repeat(12);
const TASK = sampleTask({
  id: "a".repeat(64),
  framework: { id: "docker.n1.docker", name: "docker" },
  agent: { id: "n1", addresses: ["10.0.0.1"] },
  addresses: [{ address: "9.0.0.2" }],
  mode: "container",
  observer: "node",
});
const CONTAINER: ContainerReport = {
  id: ID,
  name: "web",
  networks: [
    { overlay: "dcos", network: "dcos", addresses: ["9.0.0.2"], aliases: [] },
    { network: "local", addresses: ["172.30.0.2"], aliases: [] },
  ],
};
const RECORD = {
  containerId: ID,
  names: nameTask(TASK, CONTAINER),
  tasks: [TASK],
  container: CONTAINER,
  leased: ["9.0.1.2"],
  hostPorts: [{ addresses: ["9.0.0.2"], ranges: [{ protocol: "tcp", host: 8080, container: 80, count: 1 }] }],
} as const;
const FACT: Fact = { kind: "workload", owner: "n1", key: `n1~${ID}`, version: 1, observedAt: 1000, body: RECORD };

const encode = (fact: Fact): GossipedValue => ({ key: factName(fact), value: encodeFact(fact) });

function announce(protocol: number | undefined): GossipedValue {
  const { protocol: _, ...body } = nodeFact("n1").body;
  return encode({ ...nodeFact("n1"), body: { ...body, ...(protocol && { protocol }) } });
}

/** A node that receives the writes of n1. */
class Peer {
  readonly view = new FactView();
  readonly #log = new Map<string, Uint8Array>();
  readonly #reader = new FactReader();

  get log(): GossipedValue[] {
    return Array.from(this.#log, ([key, value]) => ({ key, value }));
  }

  get records() {
    return [...this.view.snapshot().workloads.values()].map(({ body }) => body);
  }

  receive(values: readonly GossipedValue[]): void {
    for (const { key, value } of values) {
      if (value === undefined) this.#log.delete(key);
      else this.#log.set(key, value);
    }
    const log = { has: (name: string) => this.#log.has(name), list: () => this.log };
    const decode = (plain: readonly GossipedValue[]) =>
      changesFromGossip("n1", plain, (error) => expect.fail(error.message));
    this.view.apply(this.#reader.read("n1", values, log, decode));
  }
}

describe("facts for the previous release", () => {
  it("keep a workload whole while its owner changes the form, even if each write arrives alone", () => {
    const peer = new Peer();
    peer.receive([announce(2), encode(FACT)]);
    for (const usesPreviousForm of [true, false]) {
      for (const write of switchForm(peer.log, usesPreviousForm)) {
        peer.receive([write]);
        expect(peer.records).to.deep.equal([RECORD]);
      }
      const names = peer.log.map(({ key }) => key).filter((key) => key !== "node/n1");
      // The record's envelope, and its task, two endpoints, attachment and host ports.
      expect(names.filter(isContainerFact)).to.have.length(usesPreviousForm ? 6 : 0);
      expect(names).to.have.length(usesPreviousForm ? 6 : 1);
    }
  });

  it("give the same record after the owner's rollback and its next upgrade", () => {
    const peer = new Peer();
    peer.receive([announce(2), ...toPreviousForm([encode(FACT)])]);
    for (const protocol of [undefined, 2]) {
      peer.receive([announce(protocol)]);
      expect(peer.records).to.deep.equal([RECORD]);
    }
  });

  it("are read if the owner's node fact arrives last, and end with their owner", () => {
    const peer = new Peer();
    for (const write of [...toPreviousForm([encode(FACT)]).slice(1), announce(undefined)]) peer.receive([write]);
    expect(peer.records).to.deep.equal([RECORD]);
    peer.receive(peer.log.map(({ key }) => ({ key, value: undefined })));
    expect(peer.records).to.deep.equal([]);
  });

  it("end with the record, and with each of its parts", () => {
    const peer = new Peer();
    const write = (value: GossipedValue) =>
      peer.receive(toPreviousForm([value], (name) => peer.view.getFact("n1", name)));
    peer.receive([announce(2)]);
    write(encode(FACT));
    write(encode({ ...FACT, body: { containerId: ID, names: RECORD.names, tasks: [TASK] } }));
    expect(peer.log).to.have.length(3);
    write({ key: factName(FACT), value: undefined });
    expect(peer.log.map(({ key }) => key)).to.deep.equal(["node/n1"]);
    expect(peer.records).to.deep.equal([]);
  });

  it("have the content that the release has recorded", () => {
    const { logs } = decodeSnapshot(readFileSync(new Recording(PREVIOUS_RELEASE).path("n1/state/facts.snapshot")), "");
    const listBodies = (values: readonly GossipedValue[]) =>
      Object.fromEntries(
        values.flatMap(({ key, value }) => {
          if (value === undefined || !isContainerFact(key) || key.includes("%2Fworkload/")) return [];
          const { body, wrapped = body } = parseValue(value) as { body: object; wrapped?: object };
          // That release omits the names that equal their defaults.
          if (!key.includes("%2Fattachment/")) return [[key, wrapped]];
          const { id, framework, name, addresses, identity } = wrapped as Record<string, unknown>;
          return [[key, { id, framework, name, addresses, identity }]];
        }),
      );
    const recorded = logs.map(({ entries }) => listBodies(entries));
    expect(recorded.flatMap(Object.keys).length).to.be.greaterThan(5);
    expect(logs.map((log) => listBodies(switchForm(migrateLog(log).entries, true)))).to.deep.equal(recorded);
  });
});

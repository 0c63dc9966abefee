import { expect } from "chai";
import { ContainerCounter } from "../../../../cluster/allocation/containers.ts";
import type { Cluster } from "../../../../cluster/networks/cluster.ts";
import { OwnFacts } from "../../../../cluster/view/own-facts.ts";
import { findStatus } from "../../../../facts/find-status.ts";
import { changesFromGossip } from "../../../../facts/gossiped.ts";
import { Publisher } from "../../../../facts/publisher.ts";
import { FactView } from "../../../../facts/view.ts";
import { History } from "../../../../web/agent/history.ts";
import { FakeDisk } from "../../../fake-kernel/files.ts";
import { nodeFact } from "../../../support/cluster/facts.ts";

describe("the published result of an overlay pass", () => {
  const id = "node-1";
  const names = Array.from({ length: 200 }, (_, index) => `net${index}`);
  const cluster = {
    overlays: names.map((name) => ({ name })),
    nodes: [{ name: id, subnets: new Map(names.map((name) => [name, {}])) }],
  } as unknown as Cluster;

  it("has the error once, and reports it for every overlay", () => {
    const view = new FactView();
    const history = new History(() => 0);
    let previous = view.snapshot().inventory;
    view.subscribe((delta, snapshot) => {
      history.recordDelta(delta, snapshot, previous);
      previous = snapshot.inventory;
    });
    let written = 0;
    const publisher = new Publisher({
      owner: id,
      now: () => 0,
      write: (values) => {
        written += values.length;
        view.apply(changesFromGossip(id, values, () => expect.fail("a fact is invalid")));
      },
    });
    const counter = new ContainerCounter(new FakeDisk().files(), "/leases");
    const facts = new OwnFacts({ id, view, publisher, withdrawStale: () => {} }, nodeFact(id).body, counter);
    const listResults = () => {
      const bodies = names.map((name) => findStatus(view.snapshot().statuses, id, name));
      return [...new Set(bodies.map((body) => `${body?.state}: ${body?.error}`))];
    };

    facts.recordPass({ cluster, failure: "the disk is full" });
    expect(listResults()).to.deep.equal(["failed: the disk is full"]);
    expect(JSON.stringify([...view.snapshot().statuses.values()]).match(/the disk is full/g)).to.have.length(1);
    expect(history.view(undefined, 100, ({ kind }) => kind === "overlay").total).to.equal(1);

    written = 0;
    facts.recordPass({ cluster, failure: "the disk is read-only" });
    expect(listResults()).to.deep.equal(["failed: the disk is read-only"]);
    expect(written).to.equal(1);

    facts.recordPass({ cluster, failure: undefined });
    expect(listResults()).to.deep.equal(["ok: undefined"]);
  });

  it("follows the containers after a restart, even if no pass runs", () => {
    const view = new FactView();
    const start = (containers: number) => {
      const publisher = new Publisher({
        owner: id,
        now: () => 0,
        write: (values) => view.apply(changesFromGossip(id, values, () => expect.fail("a fact is invalid"))),
      });
      const counter = { count: () => containers, countDocker: () => containers } as unknown as ContainerCounter;
      return new OwnFacts({ id, view, publisher, withdrawStale: () => {} }, nodeFact(id).body, counter);
    };
    start(2).recordPass({ cluster, failure: undefined });
    start(0).publishStatuses();
    const status = findStatus(view.snapshot().statuses, id, "net7");
    expect(status).to.deep.equal({ overlay: "net7", state: "ok", containers: 0 });
  });
});

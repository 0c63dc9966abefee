import { expect } from "chai";
import { buildGraph, selectNeighborhood } from "../../../../web/traffic/graph.ts";
import { classifyParties, formatParty } from "../../../../web/traffic/parties.ts";
import { listSampleServices, NO_TRAFFIC, samplePair } from "../../../support/diagnosis/traffic-pairs.ts";

describe("the graph of the service map", () => {
  it("merges the ports of an arrow, and counts a service's calls to itself only on its card", () => {
    const { cards, arrows } = buildGraph({
      pairs: [
        samplePair("web", "db", { successes: 3 }),
        samplePair("web", "db", { port: 443, failures: 2 }),
        samplePair("db", "db", { failures: 5 }),
      ],
    });
    expect(arrows.map(({ from, to, successes, failures }) => [from, to, successes, failures])).to.deep.equal([
      ["service web", "service db", 3, 2],
    ]);
    expect(cards.map(({ name, ports, incoming }) => [name, ports, incoming.failures])).to.deep.equal([
      ["db", ["tcp/443", "tcp/80"], 7],
      ["web", [], 0],
    ]);
  });

  it("groups the services, and shows the full name of one that has ended", () => {
    const { cards } = buildGraph({
      pairs: [
        samplePair("web.blog", "db.data.prod"),
        samplePair("job.nightly.marathon", "", { server: { kind: "external", name: "203.0.113.9" } }),
      ],
      services: [
        { name: "web.blog", service: "web", group: "blog" },
        { name: "db.data.prod", service: "db", group: "data.prod" },
      ],
    });
    expect(cards.map(({ name, group }) => [name, group])).to.deep.equal([
      ["203.0.113.9", undefined],
      ["db", "data.prod"],
      ["job.nightly.marathon", undefined],
      ["web", "blog"],
    ]);
  });

  it("omits the cluster's DNS traffic and link-local multicast, and the clients that use nothing else", () => {
    const external = (name: string) => ({ kind: "external", name }) as const;
    const to = (name: string) => samplePair("job", "", { server: external(name) });
    const kept = ["224.0.1.1", "ff05::2"].map((name) => samplePair("web", "", { server: external(name) }));
    const pairs = [
      ...kept,
      ...["224.0.0.252", "255.255.255.255", "ff02::1:3", "198.51.100.1"].map(to),
      samplePair("job", "", { server: { kind: "dns", name: "DNS" } }),
      samplePair("", "db", { client: external("198.51.100.1") }),
    ];
    const graph = buildGraph(classifyParties({ ...NO_TRAFFIC, pairs }, ["198.51.100.1"]));
    expect(graph.cards.map(({ name }) => name)).to.deep.equal(["224.0.1.1", "ff05::2", "web"]);
  });

  it("draws a pool and its task as one load balancer, and calls only outside hosts external", () => {
    const pairs = [
      samplePair("job.docker", "external.dcos-net"),
      samplePair("", "web.docker", { client: { kind: "balancer", name: "external" } }),
      samplePair("web.docker", "", { server: { kind: "external", name: "203.0.113.9" } }),
    ];
    const services = [{ name: "external.dcos-net", service: "external", group: "dcos-net", pool: "external" }];
    const { cards } = buildGraph(classifyParties({ ...NO_TRAFFIC, pairs, services }, []));
    expect(cards.map(({ name, party }) => [name, formatParty(party)])).to.deep.equal([
      ["Load balancer", "load balancer"],
      ["203.0.113.9", "external 203.0.113.9"],
      ["job.docker", "job.docker"],
      ["web.docker", "web.docker"],
    ]);
  });

  it("selects a group with its direct neighbors", () => {
    const pairs = [samplePair("a.x", "b.y"), samplePair("b.y", "c.y"), samplePair("d.z", "a.x")];
    const graph = buildGraph({ pairs, services: listSampleServices(pairs) });
    const { cards, arrows } = selectNeighborhood(graph, ({ group }) => group === "x");
    expect([cards.map(({ name }) => name), arrows.length]).to.deep.equal([["a", "b", "d"], 2]);
  });
});

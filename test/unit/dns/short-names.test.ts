import { expect } from "chai";
import { type DnsClient, ShortNames, toNamedContainer } from "../../../dns/short-names.ts";
import { factName, type WorkloadFact } from "../../../facts/fact.ts";
import { type FactChange, FactView } from "../../../facts/view.ts";
import { endpointFact, localEndpointFact, withContainer } from "../../support/cluster/endpoints.ts";

/** Only `dcos` is open. The table belongs to node n1. */
function setUp(...facts: readonly WorkloadFact[]) {
  const view = new FactView();
  const put = (...added: typeof facts) => view.apply(added.map((fact) => ({ type: "put", fact })));
  const names = new ShortNames({ self: "n1", isClosed: (overlay) => overlay !== "dcos" });
  let known = view.snapshot().inventory;
  view.subscribe((_delta, { inventory }) => {
    for (const id of inventory.since(known)) names.set(id, toNamedContainer(inventory.get(id), "n1"));
    known = inventory;
  });
  put(...facts);
  const remove = (fact: (typeof facts)[number]) =>
    view.apply([{ type: "remove", owner: fact.owner, name: factName(fact) }]);
  return {
    view,
    names,
    put,
    remove,
    judge: (owner: string, liveness: Extract<FactChange, { type: "owner" }>["liveness"]) =>
      view.apply([{ type: "owner", owner, liveness }]),
    v4: (client: DnsClient, name: string) => names.lookup(client, name)?.ipv4.toSorted(),
  };
}

const on = (...networks: readonly string[]): DnsClient => ({ networks, addresses: [] });
const db = (owner: string, overlay: string, address: string, network = overlay) =>
  endpointFact(owner, `${network}-db`, { overlay, network, addresses: [address], aliases: ["db"] });

describe("short names", () => {
  it("are scoped to the client's networks, in order", () => {
    const { v4 } = setUp(db("n2", "shop", "10.1.0.2"), db("n2", "blog", "10.2.0.2"));
    expect(v4(on("shop"), "db")).to.deep.equal(["10.1.0.2"]);
    expect(v4(on("front", "blog", "shop"), "db")).to.deep.equal(["10.2.0.2"]);
    expect(v4(on("blog", "shop"), "db.shop")).to.deep.equal(["10.1.0.2"]);
    for (const name of ["db", "db.shop", "shop-db", "", ".", ".front"])
      expect(v4(on("front"), name)).to.equal(undefined);
  });

  it("ignore case and keep underscores and dots", () => {
    const { v4 } = setUp(endpointFact("n2", "Book_DB", { overlay: "a.b", addresses: ["10.1.0.2"], aliases: ["x.Y"] }));
    for (const name of ["book_db", "BOOK_db.", "X.y", "x.y.A.B.", "book_db.a.b"])
      expect(v4(on("a.b"), name), name).to.deep.equal(["10.1.0.2"]);
    for (const name of ["book-db", "x", "book_db.b", "book_db.a.b.lan"])
      expect(v4(on("a.b"), name)).to.equal(undefined);
  });

  it("include Swarm's tasks.SERVICE, unless a container has that name", () => {
    const { names, put, v4 } = setUp(db("n1", "shop", "10.1.0.2"), db("n2", "shop", "10.1.1.2"));
    for (const name of ["tasks.db", "Tasks.DB.", "tasks.db.shop"])
      expect(v4(on("shop"), name), name).to.deep.equal(["10.1.0.2", "10.1.1.2"]);
    for (const name of ["tasks", "tasks.", "tasks.tasks.db", "tasks.db.com"])
      expect(v4(on("shop"), name), name).to.equal(undefined);
    expect(v4(on("blog"), "tasks.db")).to.equal(undefined);
    expect(names.listCandidateNetworks(on("shop"), "tasks.web")).to.deep.equal(["shop"]);
    expect(names.listCandidateNetworks(on("shop"), "tasks.example.com")).to.deep.equal([]);
    put(endpointFact("n2", "tasks.db", { overlay: "shop", addresses: ["10.1.1.3"] }));
    expect(v4(on("shop"), "tasks.db")).to.deep.equal(["10.1.1.3"]);
  });

  it("distinguish a missing address family from an unknown name", () => {
    const { names } = setUp(db("n2", "shop", "fd02::2"));
    expect(names.lookup(on("shop"), "db")).to.deep.equal({ ipv4: [], ipv6: ["fd02::2"], isLocal: false });
  });

  it("resolve to all replicas on a closed network", () => {
    const { names } = setUp(db("n1", "shop", "10.1.0.2"), db("n2", "shop", "10.1.1.2", "other"));
    expect(names.lookup(on("shop"), "db")?.ipv4).to.have.members(["10.1.0.2", "10.1.1.2"]);
    expect(names.lookup(on("shop"), "db")?.isLocal).to.equal(true);
  });

  it("prefer local containers on an open overlay", () => {
    const local = db("n1", "dcos", "9.0.1.2");
    const { v4, remove } = setUp(local, db("n2", "dcos", "9.0.2.2"), db("n3", "dcos", "9.0.3.2"));
    expect(v4(on("dcos"), "db")).to.deep.equal(["9.0.1.2"]);
    remove(local);
    expect(v4(on("dcos"), "db")).to.deep.equal(["9.0.2.2", "9.0.3.2"]);
  });

  it("keep two Docker networks on one open overlay apart, even while a container is down", () => {
    const own = db("n1", "dcos", "9.0.1.2", "shop");
    const web = endpointFact("n1", "web", { overlay: "dcos", network: "shop", addresses: ["9.0.1.9"] });
    const { names, v4, remove } = setUp(
      own,
      web,
      db("n1", "dcos", "9.0.1.3", "blog"),
      db("n2", "dcos", "9.0.2.3", "blog"),
    );
    const client = { networks: ["dcos"], addresses: ["9.0.1.9"] };
    for (const name of ["db", "db.shop"]) expect(v4(client, name)).to.deep.equal(["9.0.1.2"]);
    expect([names.reverse(client, "9.0.1.2"), names.reverse(client, "9.0.1.3")]).to.deep.equal([
      "shop-db.shop",
      undefined,
    ]);
    remove(own);
    expect(v4(client, "db")).to.equal(undefined);
  });

  it("apply links only to the linking container, before other names", () => {
    const links = [
      { alias: "SQL", target: "shop-db" },
      { alias: "db", target: "absent" },
    ];
    const other = endpointFact("n2", "sql", { overlay: "shop", addresses: ["10.1.1.7"] });
    const { names, v4, put } = setUp(db("n2", "shop", "10.1.1.2"), other);
    const client = { networks: ["shop"], addresses: ["10.1.0.9"] };
    const seen: boolean[] = [names.knows(client)];
    put(endpointFact("n1", "web", { overlay: "shop", addresses: ["10.1.0.9"], links }));
    expect([...seen, names.knows(client)]).to.deep.equal([false, true]);
    expect([v4(client, "sql"), v4(client, "db")]).to.deep.equal([["10.1.1.2"], undefined]);
    expect([v4(on("shop"), "sql"), v4(on("shop"), "db")]).to.deep.equal([["10.1.1.7"], ["10.1.1.2"]]);
  });

  it("answer reverse lookups on the client's networks only", () => {
    const { names } = setUp(db("n2", "shop", "10.1.1.2"));
    expect(names.reverse(on("blog", "shop"), "10.1.1.2")).to.equal("shop-db.shop");
    expect(names.reverse(on("blog"), "10.1.1.2")).to.equal(undefined);
  });

  for (const overlay of ["shop", "dcos"]) {
    it(`give each replica on ${overlay} a reverse name that leads only to it`, () => {
      const [near, far] = [db("n1", overlay, "10.1.1.2"), db("n2", overlay, "10.1.2.2")];
      const aliased = endpointFact("n2", "other", { overlay, addresses: ["10.1.2.3"], aliases: [`${overlay}-db`] });
      const { names, v4, remove } = setUp(near, far, aliased);
      for (const [node, address] of Object.entries({ n1: "10.1.1.2", n2: "10.1.2.2" })) {
        expect(names.reverse(on(overlay), address)).to.equal(`${overlay}-db.${node}.${overlay}`);
        expect(v4(on(overlay), `${overlay}-db.${node}.${overlay}`)).to.deep.equal([address]);
      }
      expect(v4(on("blog"), `${overlay}-db.n2.${overlay}`)).to.equal(undefined);
      for (const fact of [far, aliased]) remove(fact);
      expect(names.reverse(on(overlay), "10.1.1.2")).to.equal(`${overlay}-db.${overlay}`);
    });
  }

  it("use the short ID as the reverse name if two containers on a node have the same name", () => {
    const podman = endpointFact("n2", "cni.ab12", { overlay: "shop", addresses: ["10.1.2.3"], aliases: ["ab12"] });
    const { names } = setUp(db("n2", "shop", "10.1.2.2"), withContainer(podman, { name: "shop-db" }));
    expect(names.reverse(on("shop"), "10.1.2.3")).to.equal("ab12.shop");
  });

  it("stay within the network, the runtime and the node on a single-host network", () => {
    const local = (owner: string, id: string, network: string, address: string) =>
      localEndpointFact(owner, id, { network, addresses: [address], aliases: id === "cni.web" ? [] : ["db"] });
    const own = local("n1", "cni.a", "shop", "10.91.0.3");
    const { names, v4, remove } = setUp(
      own,
      local("n1", "cni.web", "shop", "10.91.0.2"),
      local("n1", "cni.b", "blog", "10.91.1.2"),
      local("n1", "docker", "shop", "172.18.0.2"),
      local("n2", "cni.c", "shop", "10.91.0.4"),
    );
    const client = names.clientAt("10.91.0.2") ?? on();
    for (const name of ["db", "db.shop"]) expect(v4(client, name)).to.deep.equal(["10.91.0.3"]);
    expect([names.clientAt("10.91.0.4"), names.reverse(client, "10.91.0.4")]).to.deep.equal([undefined, undefined]);
    remove(own);
    expect(v4(client, "db")).to.equal(undefined);
  });

  it("do not exist on a network whose DNS is disabled", () => {
    const { v4 } = setUp(endpointFact("n2", "db", { overlay: "shop", addresses: ["10.1.2.2"], isUnnamed: true }));
    expect(v4(on("shop"), "db")).to.equal(undefined);
  });

  it("follow a rename", () => {
    const before = db("n2", "shop", "10.1.1.2");
    const { v4, put } = setUp(before);
    put(withContainer(before, { name: "renamed" }));
    const found = ["shop-db", "renamed", "db"].map((name) => v4(on("shop"), name));
    expect(found).to.deep.equal([undefined, ["10.1.1.2"], ["10.1.1.2"]]);
  });

  it("keep their last known addresses until their node leaves or is forgotten", () => {
    const { v4, judge } = setUp(db("n2", "shop", "10.1.1.2"));
    const steps = [
      ["unreachable", true],
      ["returning", true],
      ["alive", true],
      ["unreachable", true],
      ["left", false],
      ["returning", false],
      ["alive", true],
      ["unreachable", true],
      ["forgotten", false],
    ] as const;
    const seen = steps.map(([liveness]) => {
      judge("n2", liveness);
      return [liveness, v4(on("shop"), "db")];
    });
    expect(seen).to.deep.equal(steps.map(([liveness, isKnown]) => [liveness, isKnown ? ["10.1.1.2"] : undefined]));
  });

  it("resolve to the replicas on live nodes if there are any", () => {
    const { v4, judge } = setUp(db("n2", "shop", "10.1.2.2"), db("n3", "shop", "10.1.3.2"));
    judge("n2", "unreachable");
    expect(v4(on("shop"), "db")).to.deep.equal(["10.1.3.2"]);
    judge("n2", "returning");
    expect(v4(on("shop"), "db")).to.deep.equal(["10.1.3.2"]);
    judge("n3", "unreachable");
    expect(v4(on("shop"), "db")).to.deep.equal(["10.1.2.2", "10.1.3.2"]);
    judge("n2", "alive");
    expect(v4(on("shop"), "db")).to.deep.equal(["10.1.2.2"]);
  });

  it("are corrected by the facts of a returning node", () => {
    const cache = endpointFact("n2", "cache", { overlay: "shop", addresses: ["10.1.1.3"] });
    const { v4, judge, put, remove } = setUp(db("n2", "shop", "10.1.1.2"), cache);
    judge("n2", "returning");
    put(db("n2", "shop", "10.1.1.9"));
    remove(cache);
    expect([v4(on("shop"), "db"), v4(on("shop"), "cache")]).to.deep.equal([["10.1.1.9"], undefined]);
  });

  it("lose a last known address that a live container has taken", () => {
    const { v4, judge, put, names } = setUp(endpointFact("n3", "new", { overlay: "shop", addresses: ["10.1.1.2"] }));
    judge("n2", "unreachable");
    put(db("n2", "shop", "10.1.1.2"));
    expect([v4(on("shop"), "db"), names.reverse(on("shop"), "10.1.1.2")]).to.deep.equal([undefined, "new.shop"]);
  });
});

import { expect } from "chai";
import { FactView } from "../../../../facts/view.ts";
import type { Task } from "../../../../inventory/task.ts";
import type { CompileOptions } from "../../../../l7lb/edge-lb/compile.ts";
import { readDocument } from "../../../../l7lb/edge-lb/document.ts";
import { DocumentTable } from "../../../../l7lb/edge-lb/table.ts";
import type { Binding } from "../../../../lib/net/bindings.ts";
import { registeredTask, sampleTask, taskFact, taskOf } from "../../../support/cluster/facts.ts";
import { type PoolParts, samplePool } from "../../../support/l7lb/l7-pool-documents.ts";

const task = (id: string, more: Partial<Task> = {}) => taskFact("n1", sampleTask({ id, name: "shop", ...more }));

function createTable(
  parts: PoolParts,
  options: Partial<CompileOptions> = {},
  tasks = [task("a")],
  binding: () => Binding | undefined = () => undefined,
): DocumentTable {
  const table = new DocumentTable(readDocument(samplePool(parts)), {
    addresses: [],
    binding,
    compile: () => ({ tls: { list: "list" }, certificate: () => undefined, ...options }),
  });
  const view = new FactView();
  view.apply(tasks.map((fact) => ({ type: "put", fact })));
  table.begin(view.snapshot());
  return table;
}

const listTasks = (table: DocumentTable) => table.backend("shop")?.servers.map((server) => server.task);
const listPorts = (table: DocumentTable) => table.pool().frontends.map(({ port }) => port);

describe("DocumentTable", () => {
  it("reports a selector that matches several frameworks, and follows the pool's binding", () => {
    const other = task("b", { framework: { id: "F-1", name: "blue" }, addresses: [{ address: "9.0.2.6" }] });
    let frameworks: string[] | undefined;
    const backends = [{ name: "shop", protocol: "HTTP", services: [{ mesos: { taskName: "shop" } }] }];
    const table = createTable(
      { haproxy: { backends } },
      {},
      [task("a"), other],
      () => frameworks && { target: "p", frameworks },
    );
    const observe = (bound: string[] | undefined) => {
      frameworks = bound;
      table.rematch();
      return [listTasks(table), [...table.sharedServices()].length, [...table.refusals()]];
    };
    const refusal = 'backend shop refuses task b of shop.blue, because p is bound to group "marathon"';
    expect(observe(["marathon"])).to.deep.equal([["a"], 0, [refusal]]);
    expect(observe(["blue", "marathon"])).to.deep.equal([["a", "b"], 0, []]);
    expect(observe(undefined)).to.deep.equal([["a", "b"], 1, []]);
  });

  it("keeps the tasks of unreachable nodes only if no other task is left", () => {
    const facts = [task("a"), task("b", { addresses: [{ address: "9.0.2.6" }] })] as const;
    const [a, b] = [registeredTask(taskOf(facts[0])), registeredTask(taskOf(facts[1]))];
    const table = createTable({}, {}, [...facts]);
    const none = { added: [], changed: [], removed: [] };
    const change = (changes: object) =>
      table.change({ registrations: none, drains: none, nodes: none, ...changes } as never);
    const lose = (before: typeof a) =>
      change({
        registrations: { ...none, changed: [{ key: before.key, before, after: { ...before, reachable: false } }] },
      });
    expect([...lose(a)]).to.deep.equal(["shop"]);
    expect(listTasks(table)).to.deep.equal(["b"]);
    const stopping = { ...b, body: { ...b.body, state: "killing" } };
    change({ registrations: { ...none, changed: [{ key: b.key, before: b, after: stopping }] } });
    expect(listTasks(table)).to.have.members(["a", "b"]);
    lose(b);
    expect(listTasks(table)).to.deep.equal(["a", "b"]);
    change({ registrations: { ...none, removed: [a, b].map((value) => ({ key: value.key, value })) } });
    expect(listTasks(table)).to.deep.equal([]);
  });

  it("closes only the frontend whose certificate is missing, until the file appears", () => {
    const linkBackend = { defaultBackend: "shop" };
    const frontends = [{ linkBackend }, { certificates: ["$SECRETS/shop"], linkBackend }];
    const files = new Map<string, string>();
    const table = createTable({ haproxy: { frontends } }, { certificate: (name) => files.get(name) });
    expect([listPorts(table), table.isComplete]).to.deep.equal([[80], false]);
    expect(table.problems()[0]).to.include({
      at: "haproxy.frontends[1].certificates[0]",
      problem: "certificate shop not found, so the frontend is closed",
    });
    files.set("shop.pem", "/store/shop.pem");
    table.refresh();
    expect([listPorts(table), table.isComplete, table.problems()]).to.deep.equal([[80, 443], true, []]);
    files.clear();
    expect(() => table.refresh()).to.throw("certificate shop not found");
    expect(listPorts(table)).to.deep.equal([80, 443]);
  });

  it("serves nothing behind an access rule that this node does not trust", () => {
    const miscStrs = ["http-request deny if { src -f /etc/blocked }"];
    expect(listPorts(createTable({ frontend: { miscStrs } }))).to.deep.equal([]);
    expect(listPorts(createTable({ frontend: { bindModifier: "verify required" } }))).to.deep.equal([]);
    expect(listTasks(createTable({ backend: { miscStrs } }))).to.deep.equal([]);
    expect(listTasks(createTable({ endpoint: { miscStr: "verify required" } }))).to.deep.equal([]);
    const fixed = { type: "ADDRESS", address: "10.0.0.7", port: 80 };
    expect(createTable({ backend: { miscStrs }, endpoint: fixed }).backend("shop")).not.to.have.property("targets");
    expect(listTasks(createTable({ backend: { miscStrs } }, { templates: true }))).to.deep.equal(["a"]);
  });

  it("selects stable, distinct ports for bindPort 0", () => {
    const frontends = [{ bindPort: 0 }, { bindPort: 0 }, { bindPort: 0, name: "admin" }];
    // All releases must select these ports.
    expect(listPorts(createTable({ haproxy: { frontends } }))).to.deep.equal([64_623, 64_624, 64_318]);
  });

  it("infers missing protocols", () => {
    const infer = (frontend: object, protocol?: string) => {
      const pool = createTable({ frontend: { protocol: null, ...frontend }, backend: { protocol } }).pool();
      return [pool.frontends[0]?.mode, pool.frontends[0]?.tls !== undefined, pool.backends.get("shop")?.mode];
    };
    expect(infer({})).to.deep.equal(["http", false, "http"]);
    expect(infer({ bindPort: 443 }, "HTTP")).to.deep.equal(["http", true, "http"]);
    expect(infer({ bindPort: 443 }, "TCP")).to.deep.equal(["tcp", false, "tcp"]);
    expect(infer({ certificates: ["$AUTOCERT"] }, "TCP")).to.deep.equal(["tcp", true, "tcp"]);
    expect(infer({ protocol: "TCP" })).to.deep.equal(["tcp", false, "tcp"]);
  });

  it("serves statistics only on the address of the node's statistics", () => {
    const listeners = (stats: object, address?: string) => {
      const statistics = address === undefined ? undefined : { address, port: 9090 };
      const { management = [] } = createTable({ haproxy: { stats } }, { statistics }).pool();
      return management.map((each) => `${each.address}:${each.port} ${each.statistics}`);
    };
    expect(listeners({ bindPort: 9099 }, "127.0.0.1")).to.deep.equal([":9099 false", "127.0.0.1:9099 true"]);
    expect(listeners({ bindPort: 9099 }, "0.0.0.0")).to.deep.equal([":9099 true"]);
    expect(listeners({ bindPort: 9099 })).to.deep.equal([":9099 false"]);
    expect(listeners({ bindAddress: "10.0.0.1", bindPort: 9099 }, "127.0.0.1")).to.deep.equal(["10.0.0.1:9099 false"]);
    for (const stats of [{}, { bindPort: 9090 }]) expect(listeners(stats, "127.0.0.1")).to.deep.equal([]);
  });

  it("sends hostnames and V1 virtual IPs to the resolver", () => {
    const servers = [
      { type: "VIP", framework: { value: "kafka" }, port: { vip: "/broker:9092" }, miscStr: "weight 3" },
      { type: "VIP", port: { vip: "10.1.2.3:80" } },
    ];
    expect(createTable({ backend: { services: [], servers } }).backend("shop")?.targets).to.deep.equal([
      { host: "broker.kafka.l4lb.thisdcos.directory", port: 9092, weight: 3 },
      { host: "10.1.2.3", port: 80, weight: 1 },
    ]);
  });

  it("matches tasks with Go regular expressions", () => {
    const services = [{ mesos: { taskNamePattern: "(?i)^(?P<app>SHOP)-[[:digit:]]+$" } }];
    const tasks = [task("a", { name: "shop-12" }), task("b", { name: "shop-x", addresses: [{ address: "9.0.2.6" }] })];
    expect(listTasks(createTable({ backend: { services } }, {}, tasks))).to.deep.equal(["a"]);
  });
});

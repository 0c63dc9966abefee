import { expect } from "chai";
import { factName } from "../../../../facts/fact.ts";
import { FactView } from "../../../../facts/view.ts";
import type { Task } from "../../../../inventory/task.ts";
import type { Definition } from "../../../../l7lb/marathon-lb/application.ts";
import { LabelTable, type LabelTableOptions, type TableChange } from "../../../../l7lb/marathon-lb/table.ts";
import { endpointOf } from "../../../../l7lb/pool.ts";
import { drainChange, nodeFact, sampleTask, taskFact } from "../../../support/cluster/facts.ts";
import { byLevel } from "../../../support/level.ts";
import { seededRandom } from "../../../support/random.ts";
import { SEED } from "../../../support/seed.ts";

const UUID = "-7d0c-11ee-9a52-7f1d3c2b6a90";

class Node {
  readonly view = new FactView();
  readonly changes: TableChange[] = [];
  readonly table: LabelTable;
  #version = 0;

  readonly definitions = new Map<string, Definition>();

  constructor(strict = false) {
    this.table = this.createTable(strict);
    this.view.subscribe((delta) => void this.changes.push(this.table.change(delta)));
  }

  /** The certificate `throw.pem` causes an exception. */
  createTable(strict = false, options: Partial<LabelTableOptions> = {}): LabelTable {
    const table = new LabelTable({
      ...options,
      groups: ["external"],
      strict,
      addresses: [],
      definitionOf: ({ id }) => this.definitions.get(id),
      shared: () => ({ http: 80, https: 0, application: 9091, reservedPorts: [9090], tls: undefined }),
      certificate: (name) => {
        if (name === "throw.pem") throw new Error("unexpected");
        return undefined;
      },
    });
    table.begin(this.view.snapshot());
    return table;
  }

  /** `started` is the task's position in Marathon's launch order. */
  put(app: string, started: number, labels: Readonly<Record<string, string>>, more: Partial<Task> = {}): void {
    const id = `${app}.instance-${String(1000 * started).padStart(8, "0")}${UUID}._app.1`;
    const ports = [{ protocol: "tcp" as const, container: 8000 + started, vips: [] }];
    const l7 = { values: { HAPROXY_GROUP: "external", ...labels } };
    this.#version += 1;
    this.view.apply([{ type: "put", fact: taskFact("n1", sampleTask({ id, ports, l7, ...more }), this.#version) }]);
  }

  servers(backend: string): string[] {
    const servers = this.table.assembled().pool.backends.get(backend)?.servers ?? [];
    return servers.map((server) => `${endpointOf(server).split(":")[1]} ${server.weight}`);
  }
}

describe("LabelTable", () => {
  it("uses the host port of a task on a container network only on request", () => {
    const node = new Node();
    node.put(
      "shop",
      1,
      { HAPROXY_0_PORT: "10000" },
      { ports: [{ protocol: "tcp", container: 80, host: 31_000, vips: [] }] },
    );
    const listServers = (usesHostPorts: boolean) =>
      [...node.createTable(false, { usesHostPorts }).assembled().pool.backends.values()].flatMap(({ servers }) =>
        servers.map(endpointOf),
      );
    expect([listServers(false), listServers(true)]).to.deep.equal([["9.0.1.6:80"], ["10.0.0.1:31000"]]);
  });

  it("routes a pod's ID to its first container", () => {
    const node = new Node();
    const put = (name: string) =>
      node.put("shop", 1, { HAPROXY_0_MODE: "http" }, { id: `shop.instance-00001000${UUID}.${name}` });
    const listIds = (table: LabelTable) => Object.fromEntries(table.assembled().pool.applications);
    put("api");
    put("web");
    expect(listIds(node.table)).to.deep.equal({
      "/shop": "shop_api.0",
      "/shop/api": "shop_api.0",
      "/shop/web": "shop_web.0",
    });
  });

  it("waits for Marathon's readiness result", () => {
    const node = new Node();
    const labels = { HAPROXY_GROUP: "external" };
    const pending = { hasReadinessCheck: true, tasks: {} };
    node.definitions.set("/shop", {
      servicePorts: [10_001],
      checks: [],
      labels,
      instances: 1,
      scaledAt: 0,
      ...pending,
    });
    node.put("shop", 1, {});
    expect(node.table.backend("shop_10001")?.servers[0]?.weight).to.equal(0);
  });

  it("does not send the application ID port's requests to another port while the first port is closed", () => {
    const ports = [8000, 8001].map((container) => ({ protocol: "tcp" as const, container, vips: [] }));
    const route = (labels: Readonly<Record<string, string>>): unknown => {
      const node = new Node();
      node.put("shop", 1, { HAPROXY_0_MODE: "http", HAPROXY_1_MODE: "http", ...labels }, { ports });
      const { applications, backends } = node.table.assembled().pool;
      return [applications.get("/shop"), backends.has("shop.1")];
    };
    expect(route({})).to.deep.equal(["shop.0", true]);
    expect(route({ HAPROXY_0_ENABLED: "false" })).to.deep.equal(["shop.1", true]);
    expect(route({ HAPROXY_0_AUTH: "invalid" })).to.deep.equal([undefined, true]);
  });

  it("distinguishes server changes from structural changes", () => {
    const node = new Node();
    const labels = { HAPROXY_0_VHOST: "shop.example", HAPROXY_0_PORT: "10001" };
    node.put("shop", 1, labels);
    node.put("shop", 2, labels);
    node.put("shop", 1, labels, { state: "killing" });
    expect(node.changes.map(({ pool }) => pool)).to.deep.equal([true, false, false]);
    expect(node.servers("shop_10001")).to.deep.equal(["8001 0", "8002 1"]);
  });

  it("uses the labels of the newest tasks", () => {
    const node = new Node();
    const hosts = () => node.table.assembled().pool.routes.map(({ host }) => host);
    node.put("shop", 1, { HAPROXY_0_VHOST: "old.example" });
    node.put("shop", 2, { HAPROXY_0_VHOST: "new.example" });
    expect(hosts()).to.deep.equal(["new.example"]);
    node.put("shop", 1, { HAPROXY_0_VHOST: "old.example" }, { health: "healthy", at: 9e15 });
    expect(hosts()).to.deep.equal(["new.example"]);
  });

  it("sends no traffic to unhealthy or drained tasks", () => {
    const node = new Node();
    const labels = { HAPROXY_0_PORT: "10001" };
    node.put("shop", 1, labels, { health: "unhealthy" });
    node.put("shop", 2, labels);
    node.put("shop", 3, labels);
    const [, second] = [...node.view.snapshot().inventory.registrations.keys()].sort();
    node.view.apply([{ type: "put", fact: nodeFact("n1") }, drainChange("n1", "task", second ?? "")]);
    expect(node.servers("shop_10001")).to.deep.equal(["8001 0", "8002 0", "8003 1"]);
  });

  it("drains old tasks as new ones start in a blue-green deployment", () => {
    const node = new Node();
    const labels = (started: string) => ({
      HAPROXY_DEPLOYMENT_GROUP: "shop",
      HAPROXY_0_PORT: "10001",
      HAPROXY_DEPLOYMENT_STARTED_AT: started,
      HAPROXY_DEPLOYMENT_TARGET_INSTANCES: "2",
      HAPROXY_DEPLOYMENT_NEW_INSTANCES: "0",
    });
    node.put("shop-blue", 1, labels("2024-01-01"));
    node.put("shop-blue", 2, labels("2024-01-01"));
    node.put("shop-green", 3, labels("2024-01-02"), { state: "running" });
    expect(node.servers("shop_10001")).to.deep.equal(["8001 0", "8002 1", "8003 1"]);
    node.put("shop-green", 4, labels("2024-01-02"));
    expect(node.servers("shop_10001")).to.deep.equal(["8001 0", "8002 0", "8003 1", "8004 1"]);
  });

  const AUTH = "Staff:ann:$5$Zx3$9sPHtjS.iEl8iY.M//s.Ew6jugDJredMO755MPmxbp0";

  it("enforces authentication on a port without hostnames, and disables the port in TCP mode", () => {
    const node = new Node();
    node.put("a", 1, { HAPROXY_0_PORT: "10001", HAPROXY_0_AUTH: AUTH });
    node.put("b", 1, { HAPROXY_0_PORT: "10002", HAPROXY_0_AUTH: AUTH, HAPROXY_0_MODE: "tcp" });
    node.put("c", 1, { HAPROXY_0_PORT: "10003", HAPROXY_0_CLIENT_CERTIFICATE: "true", HAPROXY_0_MODE: "tcp" });
    const { backends } = node.table.assembled().pool;
    expect([...backends.values()].map(({ name, http }) => [name, http?.auth?.user])).to.deep.equal([
      ["a_10001", "ann"],
    ]);
    const labels = [...node.table.problems()]
      .filter(({ isNote }) => !isNote)
      .map(({ application, label }) => `${application} ${label}`);
    expect(labels).to.deep.equal(["/b HAPROXY_0_AUTH", "/c HAPROXY_0_CLIENT_CERTIFICATE"]);
  });

  it("reports and disables a port with an invalid ENABLED label, with or without strict mode", () => {
    for (const strict of [false, true]) {
      const node = new Node(strict);
      node.put("a", 1, { HAPROXY_0_PORT: "10001", HAPROXY_0_ENABLED: "on" });
      expect([...node.table.assembled().pool.backends.keys()]).to.deep.equal([]);
      expect([...node.table.problems()].map(({ label }) => label)).to.deep.equal(["HAPROXY_0_ENABLED"]);
    }
  });

  it("never applies one port's rules to another port", () => {
    const node = new Node();
    const ports = [8001, 8002].map((container) => ({ protocol: "tcp" as const, container, vips: [] }));
    node.put("a", 1, { HAPROXY_0_PORT: "10001", HAPROXY_1_PORT: "10001", HAPROXY_1_AUTH: AUTH }, { ports });
    expect(node.servers("a_10001")).to.deep.equal(["8001 1"]);
    expect(node.table.backend("a_10001")?.servers.map(({ port }) => port)).to.deep.equal([8001]);
    expect([...node.table.problems()].filter(({ isNote }) => !isNote).map(({ label }) => label)).to.deep.equal([
      "HAPROXY_1_PORT",
    ]);
  });

  it("reports a service that requires client certificates without a client CA", () => {
    const node = new Node();
    node.put("a", 1, { HAPROXY_0_VHOST: "a.example", HAPROXY_0_CLIENT_CERTIFICATE: "true" });
    expect([...node.table.problems()].map(({ remedy }) => remedy).join()).to.contain("l7_client_authorities");
  });

  it("assigns a contested port to the first service and reports the others", () => {
    const node = new Node();
    for (const app of ["a", "b"]) node.put(app, 1, { HAPROXY_0_PORT: "10001", HAPROXY_0_VHOST: `${app}.example` });
    node.put("c", 1, { HAPROXY_0_PORT: "9090" });
    const { frontends, routes } = node.table.assembled().pool;
    expect(frontends.map(({ name }) => name)).to.deep.equal(["http", "application", "a_10001"]);
    expect(routes.map(({ host }) => host)).to.deep.equal(["a.example", "b.example"]);
    expect([...node.table.problems()].map(({ application }) => application)).to.deep.equal(["/b", "/c"]);
  });

  it("reports a renamed or removed backend as changed", () => {
    const node = new Node();
    node.put("shop", 1, { HAPROXY_0_PORT: "10001" });
    node.put("shop", 1, { HAPROXY_0_PORT: "10002" });
    node.put("shop", 1, { HAPROXY_0_PORT: "10002" }, { state: "terminal" });
    const changed = node.changes.map(({ backends }) => [...backends]);
    expect(changed).to.deep.equal([["shop_10001"], ["shop_10001", "shop_10002"], ["shop_10002"]]);
    expect(node.table.backend("shop_10002")).to.equal(undefined);
  });

  it("never mixes the servers of applications with the same backend name", () => {
    const node = new Node();
    const labels = { HAPROXY_0_PORT: "10001" };
    const ports = () => node.table.backend("a_b_10001")?.servers.map(({ port }) => port);
    node.put("a_b", 1, labels);
    node.put("other", 2, labels, { id: "one", name: "a_b" });
    expect(ports()).to.deep.equal([8001]);
    node.put("other", 3, labels, { id: "two", name: "a_b" });
    expect(ports()).to.deep.equal([8001]);
    expect([...node.table.problems()].map(({ application }) => application)).to.deep.equal(["/a_b"]);
    node.put("a_b", 1, labels, { state: "terminal" });
    expect(ports()).to.deep.equal([8002, 8003]);
  });

  it("serves each container of a pod separately", () => {
    const node = new Node();
    for (const [index, name] of ["web", "admin"].entries()) {
      const id = `shop.instance-00000001${UUID}.${name}.1`;
      node.put("shop", index, { HAPROXY_0_VHOST: `${name}.example` }, { id, name });
    }
    expect([node.servers("shop_web.0"), node.servers("shop_admin.0")]).to.deep.equal([["8000 1"], ["8001 1"]]);
  });

  describe("after an exception in one application", () => {
    const problemsOf = ({ table }: Node) => [...table.problems()].map((each) => `${each.application} ${each.problem}`);

    it("closes that application if its access rules changed, and serves the others", () => {
      const node = new Node();
      node.put("a", 1, { HAPROXY_0_PORT: "10001" });
      node.put("a", 2, { HAPROXY_0_PORT: "10001", HAPROXY_0_SSL_CERT: "throw.pem" });
      node.put("b", 3, { HAPROXY_0_PORT: "10002" });
      expect([node.servers("a_10001"), node.servers("b_10002")]).to.deep.equal([[], ["8003 1"]]);
      expect(problemsOf(node)).to.deep.equal([
        "/a labels cannot be applied (unexpected); the application is not served",
      ]);
    });

    it("keeps following the tasks with the previous labels otherwise", () => {
      const node = new Node();
      const labels = { HAPROXY_GROUP: "external" };
      const valid = { servicePorts: [10_001], checks: [], labels, instances: 1, scaledAt: 0 };
      node.definitions.set("/a", valid);
      node.put("a", 1, {});
      const check = {
        protocol: "HTTP",
        portIndex: 0,
        timeoutSeconds: 1,
        maxConsecutiveFailures: 1,
        get intervalSeconds(): number {
          throw new Error("unexpected");
        },
      };
      node.definitions.set("/a", { ...valid, checks: [check], labels: { ...labels, HAPROXY_0_BALANCE: "source" } });
      node.put("a", 2, {});
      expect(node.servers("a_10001")).to.deep.equal(["8001 1", "8002 1"]);
      expect(problemsOf(node).join()).to.contain("the previous labels stay in effect");
    });
  });

  it("equals a fresh table after any sequence of changes, and reports every changed backend", () => {
    const random = seededRandom(SEED);
    for (let run = 0; run < byLevel(15, 500); run++) {
      const node = new Node();
      for (let step = 1; step <= 60; step++) {
        const before = new Map(node.table.assembled().pool.backends);
        const structure = structureOf(node.table);
        node.changes.length = 0;
        changeRandomly(node, random, step);
        const fresh = node.createTable();
        expect(node.table.assembled().pool).to.deep.equal(fresh.assembled().pool);
        expect([...node.table.problems()]).to.deep.equal([...fresh.problems()]);
        if (!node.changes.some(({ pool }) => pool)) expect(structureOf(fresh)).to.deep.equal(structure);
        const reported = node.changes.flatMap(({ backends }) => [...backends]);
        for (const name of [...before.keys(), ...fresh.assembled().pool.backends.keys()]) {
          expect(node.table.backend(name)).to.deep.equal(fresh.backend(name));
          if (!reported.includes(name)) expect(fresh.backend(name)?.servers).to.deep.equal(before.get(name)?.servers);
        }
      }
    }
  });
});

const LABEL_SETS: readonly Readonly<Record<string, string>>[] = [
  { HAPROXY_0_PORT: "10001" },
  { HAPROXY_0_PORT: "10001", HAPROXY_0_VHOST: "a.example" },
  { HAPROXY_0_PORT: "10002", HAPROXY_0_BALANCE: "invalid" },
  { HAPROXY_0_VHOST: "b.example" },
  { HAPROXY_0_PORT: "10001", HAPROXY_0_SSL_CERT: "throw.pem" },
  { HAPROXY_0_PORT: "10001", HAPROXY_DEPLOYMENT_GROUP: "a_b" },
  { HAPROXY_0_PORT: "10002", HAPROXY_GROUP: "internal" },
];

function structureOf(table: LabelTable): unknown {
  const { backends, ...pool } = table.assembled().pool;
  return [pool, [...backends.values()].map(({ servers: _, ...backend }) => backend)];
}

function changeRandomly(node: Node, random: () => number, version: number): void {
  const pick = <T>(items: readonly T[]): T => items[Math.floor(random() * items.length)] as T;
  const [name, number, owner] = [pick(["a/b", "a_b", "c"]), pick([1, 2, 3]), pick(["n1", "n2"])];
  const labels = { HAPROXY_GROUP: "external", ...pick(LABEL_SETS) };
  const task = sampleTask({
    id: `${name}.${number}`,
    name,
    ports: [{ protocol: "tcp", container: 8000 + version, vips: [] }],
    l7: { values: labels },
    state: pick(["running", "running", "running", "killing", "preparing"] as const),
    health: pick(["unknown", "healthy", "unhealthy"] as const),
  });
  const fact = taskFact(owner, task, version);
  const drain = drainChange(owner, "task", fact.key);
  const redefine = (definition: Definition | undefined): void => {
    if (definition === undefined) node.definitions.delete(`/${name}`);
    else node.definitions.set(`/${name}`, definition);
    node.changes.push(node.table.refresh(new Set([`/${name}`])));
  };
  const put = (): void => node.view.apply([{ type: "put", fact }]);
  pick([
    put,
    put,
    put,
    () => node.view.apply([{ type: "remove", owner, name: factName(fact) }]),
    () => node.view.apply([{ type: "owner", owner, liveness: pick(["alive", "unreachable", "forgotten"] as const) }]),
    () => node.view.apply([drain]),
    () => node.view.apply([{ ...drain, isRemoved: true }]),
    () => redefine({ servicePorts: [pick([0, 10_003])], checks: [], labels, instances: number, scaledAt: 0 }),
    () => redefine(undefined),
  ])();
}

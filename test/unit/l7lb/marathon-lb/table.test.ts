import { expect } from "chai";
import type { Task } from "../../../../facts/task.ts";
import { FactView } from "../../../../facts/view.ts";
import { LabelTable, type TableChange } from "../../../../l7lb/marathon-lb/table.ts";
import { endpointOf } from "../../../../l7lb/pool.ts";
import { drainFact, nodeFact, sampleTask, taskFact } from "../../../support/facts.ts";

const UUID = "-7d0c-11ee-9a52-7f1d3c2b6a90";

class Node {
  readonly view = new FactView();
  readonly changes: TableChange[] = [];
  readonly table: LabelTable;
  #version = 0;

  constructor(strict = false) {
    this.table = new LabelTable({
      groups: ["external"],
      strict,
      addresses: [],
      definitionOf: () => undefined,

      shared: () => ({ http: 80, https: 0, application: 9091, reservedPorts: [9090], tls: undefined }),
      certificate: () => undefined,
    });
    this.table.begin(this.view.snapshot());
    this.view.subscribe((delta) => void this.changes.push(this.table.change(delta)));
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
    const [, second] = [...node.view.snapshot().tasks.keys()].sort();
    node.view.apply([
      { type: "put", fact: nodeFact("n1") },
      { type: "put", fact: drainFact("n1", "task", second ?? "") },
    ]);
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
    const labels = [...node.table.problems()].map(({ application, label }) => `${application} ${label}`);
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
    expect([...node.table.problems()].map(({ label }) => label)).to.deep.equal(["HAPROXY_1_PORT"]);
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
});

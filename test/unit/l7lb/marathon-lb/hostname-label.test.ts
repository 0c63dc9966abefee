import { expect } from "chai";
import { extractL7Labels } from "../../../../inventory/l7-labels.ts";
import type { Task } from "../../../../inventory/task.ts";
import type { Labels } from "../../../../l7lb/marathon-lb/port.ts";
import { buildServices, type ServiceOptions } from "../../../../l7lb/marathon-lb/service.ts";
import { buildUnitState } from "../../../../l7lb/marathon-lb/unit-state.ts";
import { registeredTask, sampleTask } from "../../../support/cluster/facts.ts";

const LABEL = "HAPROXY_0_VHOST";
const SHOP = { [LABEL]: "shop.example" };
const DOCKER = { framework: { id: "docker.S0.docker", name: "docker" }, runtime: "docker" } as const;

function tcp(...numbers: number[]): Task["ports"] {
  return numbers.map((container) => ({ protocol: "tcp", container, vips: [] }));
}

function build(labels: Labels, changes: Partial<Task> = {}, options: Partial<ServiceOptions> = {}) {
  const l7 = extractL7Labels(Object.entries(labels));
  const fact = registeredTask(sampleTask({ ...DOCKER, ports: tcp(80), ...(l7 && { l7 }), ...changes }));
  const state = buildUnitState(new Map([[fact.key, fact]]), {
    addresses: [],
    definitionOf: () => undefined,
    isDrained: () => false,
    requiresResults: true,
    isStandalone: false,
    isCurrent: true,
  });
  const defaults = { groups: ["external"], strict: false, certificate: () => undefined };
  const built = buildServices(state ?? expect.fail("no state"), { ...defaults, ...options });
  const { services, problems, closures = [] } = built;
  return {
    routes: services.flatMap(({ routes, backend }) => routes.map(({ host }) => `${host} ${backend.servers[0]?.port}`)),
    problems: problems.map(({ label, isNote }) => `${isNote ? "note" : "error"} ${label}`),
    unrouted: closures.map(({ hosts, problem }) => `${hosts} ${problem.label} ${problem.problem}`),
    text: problems.map(({ problem, remedy }) => `${problem}; ${remedy}`).join("\n"),
  };
}

describe("a hostname label without a group label", () => {
  for (const source of ["docker", "podman", "nomad", "file"]) {
    it(`is served for a task from ${source}`, () => {
      const framework = { id: `${source}.S0.shop`, name: "shop" };
      expect(build(SHOP, { framework })).to.deep.include({ routes: ["shop.example 80"], problems: [] });
    });
  }

  it("is not served for a Mesos task, even in a Docker container", () => {
    const built = build(SHOP, { framework: { id: "F-0000", name: "marathon" } });
    expect(built).to.deep.include({ routes: [], problems: ["note HAPROXY_GROUP"] });
  });

  it("is not served by a load balancer of another group", () => {
    expect(build(SHOP, { ports: [] }, { groups: ["internal"] })).to.deep.include({ routes: [], problems: [] });
  });

  it("is not served if another label could be meant to keep the task private", () => {
    for (const name of ["HAPROXY_GROUP", "HAPROXY_0_GROUP", "HAPROXY_GROUPS", "HAPROXY_GRUOP", "haproxy_group"])
      expect(build({ ...SHOP, [name]: "internal" }).routes, name).to.deep.equal([]);
    expect(build({ ...SHOP, HAPROXY_GROUP: "" }).routes).to.deep.equal([]);
    expect(build({ ...SHOP, HAPROXY_0_ENABLED: "false" }, { ports: [] }).text).not.to.include("declares no");
  });

  it("leads to the first of several ports, and notes the labels for the others", () => {
    const built = build(SHOP, { ports: tcp(22, 3000) });
    expect(built).to.deep.include({ routes: ["shop.example 22"], problems: [`note ${LABEL}`] });
    expect(built.text).to.include("HAPROXY_1_VHOST for port 3000");
    const chosen = build({ HAPROXY_1_VHOST: "shop.example" }, { ports: tcp(22, 3000) });
    expect(chosen).to.deep.include({ routes: ["shop.example 3000"], problems: [] });
  });

  it("is an error without a TCP port at its index", () => {
    expect(build(SHOP, { ports: [] })).to.deep.include({ routes: [], problems: [`error ${LABEL}`] });
    const built = build(SHOP, { ports: [{ protocol: "udp", container: 53, vips: [] }, ...tcp(80)] });
    expect(built).to.deep.include({ routes: [], problems: [`error ${LABEL}`] });
    expect(built.text).to.include("HAPROXY_1_VHOST for port 80");
  });

  it("is an error if the port exists only on another node's bridge", () => {
    const onBridge = { mode: "bridge", addresses: [{ address: "172.17.0.2", path: "conflict" }] } as const;
    expect(build(SHOP, onBridge).problems).to.deep.equal([`error ${LABEL}`]);
    const published = build(SHOP, { ...onBridge, ports: [{ protocol: "tcp", host: 8080, container: 80, vips: [] }] });
    expect(published).to.deep.include({ routes: ["shop.example 8080"], problems: [] });
  });
});

describe("the cause that trace reports for a hostname without a route", () => {
  const GROUPED = { ...SHOP, HAPROXY_GROUP: "external" };
  const UDP: Task["ports"] = [{ protocol: "udp", container: 53, vips: [] }];
  const STANDALONE = { standalone: { templates: {} } } as Partial<ServiceOptions>;
  const cases: [string, Parameters<typeof build>, string][] = [
    ["no port", [SHOP, { ports: [] }], `${LABEL} has no effect, because the task declares no TCP port`],
    [
      "no port, with a group",
      [GROUPED, { ports: [] }, STANDALONE],
      `${LABEL} has no effect, because the application has 0 ports`,
    ],
    [
      "a UDP port",
      [GROUPED, { ports: UDP }, STANDALONE],
      "HAPROXY_0_PORT has no effect, because no task has a TCP port at index 0",
    ],
    ["no group", [SHOP, {}, STANDALONE], "HAPROXY_GROUP is missing or empty, so the application is not served"],
    [
      "TCP mode",
      [{ ...GROUPED, HAPROXY_0_MODE: "tcp", HAPROXY_0_PORT: "10001" }],
      `${LABEL} has no effect in TCP mode`,
    ],
  ];
  for (const [name, parameters, cause] of cases) {
    it(`names the label of a task with ${name}`, () => {
      expect(build(...parameters).unrouted).to.deep.equal([`shop.example ${cause}`]);
    });
  }

  it("is absent if the hostname has a route, despite a note", () => {
    expect(build(SHOP, { ports: tcp(22, 3000) }).unrouted).to.deep.equal([]);
  });
});

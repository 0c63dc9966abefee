import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { parse } from "yaml";
import { answerGates } from "../../../../containers/compose/agent/gates.ts";
import { findUnplaced } from "../../../../containers/compose/agent/problems.ts";
import { listLocalServices, listReplicas, toContainerState } from "../../../../containers/compose/agent/services.ts";
import type { ContainerState } from "../../../../containers/compose/api.ts";
import { applyEdits } from "../../../../containers/compose/edits.ts";
import { answerDirectory, GATE_LABEL, parseGateLabel } from "../../../../containers/compose/gate-request.ts";
import { findGateLimits, listGates, planContextEdits } from "../../../../containers/compose/gates.ts";
import { parseModel } from "../../../../containers/compose/model.ts";
import { formatOverride } from "../../../../containers/compose/override.ts";
import type { ContainerInspection } from "../../../../inventory/adapters/docker/container.ts";
import { linuxFiles } from "../../../../kernel/system/file.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

const REQUEST = { dependent: "web", dependency: "db", condition: "service_healthy", isRequired: true };
const model = parseModel(`
  services:
    web: {depends_on: {db: {condition: service_healthy}, cache: {}, off: {}, Seed_1: {required: false}}}
    tool: {depends_on: [db], profiles: [tools]}
    tool-awaits-db: {}
    db: {}
    cache: {}
    "off": {deploy: {replicas: 0}}
    Seed_1: {profiles: [demo]}`);
const HERE = ["cache", "tool", "web"];

function container(service: string, State: ContainerInspection["State"], labels = {}): ContainerInspection {
  const Labels = { "com.docker.compose.project": "shop", "com.docker.compose.service": service, ...labels };
  return { Id: service, Name: `/${service}`, State, Config: { Labels }, HostConfig: {}, NetworkSettings: {} };
}

describe("the gates of a Compose project", () => {
  let directory = "";
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "gates-"));
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  it("exist for each dependency that runs elsewhere, with a free name and the right profiles", () => {
    expect(listGates(model, HERE).map(({ name, condition, profiles }) => [name, condition, profiles])).to.deep.equal([
      ["tool-awaits-db-2", "service_started", ["tools"]],
      ["web-awaits-db", "service_healthy", []],
      ["web-awaits-seed-1", "service_started", ["demo"]],
    ]);
    expect(listGates(model, undefined)).to.deep.equal([]);
  });

  it("need no registry and no network, and hold up only their dependent", () => {
    const gates = {
      list: listGates(model, HERE),
      context: "./.compose.dcos-net",
      answers: "/run/gates",
      shell: ["/usr"],
    };
    const { services } = parse(formatOverride("shop", model, [], { isLegacy: false }, HERE, gates));
    const condition = "service_completed_successfully";
    expect(services.web).to.deep.equal({
      depends_on: { "web-awaits-db": { condition }, "web-awaits-seed-1": { condition, required: false } },
    });
    const gate = services["web-awaits-db"];
    expect(gate).to.deep.include({ network_mode: "none", volumes: ["/run/gates:/answers:ro", "/usr:/usr:ro"] });
    expect(gate).not.to.have.property("image");
    expect(parseGateLabel(gate.labels[GATE_LABEL])).to.deep.equal(REQUEST);
  });

  it("warn if the host has no shell", () => {
    const gates = listGates(model, ["web", "cache", "Seed_1"]);
    const warn = (shell?: string[]) => findGateLimits(gates, { shell, answers: "" }).join();
    expect(warn()).to.match(/web does not wait for db, .* no sh/);
    expect(warn(["/usr"])).to.equal("");
  });

  it("have a build context that disappears with them", async () => {
    const project = { files: [join(directory, "compose.yaml")] } as const;
    await applyEdits(planContextEdits(project, true), async () => {});
    expect(readdirSync(join(directory, ".compose.dcos-net"))).to.have.members([".gitignore", "Dockerfile", "gate"]);
    expect(planContextEdits(project, true)).to.deep.equal([]);
    await applyEdits(planContextEdits(project, false), async () => {});
    expect(readdirSync(directory)).to.deep.equal([]);
  });

  it("do not take a one-off container on a silent node for the dependency", async () => {
    const clock = fakeClock();
    const containers = [container("gate", { Status: "running" }, { [GATE_LABEL]: JSON.stringify(REQUEST) })];
    const labels = { "com.docker.compose.project": "shop", "com.docker.compose.service": "db" };
    const identity = { isOneOff: true };
    const db = {
      labels,
      node: "2",
      state: "running",
      health: "healthy",
      container: { identity },
    };
    const facts = { view: { snapshot: () => ({ inventory: { containers: () => [db] } }) } } as never;
    const controller = answerGates({
      config: { run_dir: directory },
      files: linuxFiles,
      log: undefined as never,
      clock,
      source: { containers: () => containers, facts },
      gather: async () => ({ nodes: [], unknown: [{ id: "2", name: "n2", cause: "no agent is reachable" }] }),
    });
    const readNext = async () => {
      await clock.advance(1000);
      return readFileSync(join(answerDirectory(directory), "gate"), "utf8");
    };
    expect(await readNext()).to.match(/^\?waiting: db may be on n2/);
    identity.isOneOff = false;
    expect(await readNext()).to.match(/^\+/);
    await controller.stop();
    rmSync(answerDirectory(directory), { recursive: true });
  });

  it("get a fresh answer at each check, and cause no calls while none is running", async () => {
    const clock = fakeClock();
    let containers: ContainerInspection[] = [];
    let health: ContainerState["health"] = "starting";
    let calls = 0;
    const gather = async () => {
      calls += 1;
      const db = { service: "db", name: "db", state: "running", health } as const;
      const projects = [{ project: "shop", here: ["db"], services: [], files: [], containers: [db] }];
      return { nodes: [{ id: "1", name: "n\n1", self: false, projects }], unknown: [] };
    };
    const source = { containers: () => containers, facts: undefined as never };
    const log = undefined as never;
    const controller = answerGates({ config: { run_dir: directory }, files: linuxFiles, log, clock, source, gather });
    const readNext = async (id: string) => {
      await clock.advance(1000);
      return readFileSync(join(answerDirectory(directory), id), "utf8");
    };
    await clock.advance(5000);
    expect([calls, readdirSync(directory)]).to.deep.equal([0, []]);
    containers = [
      container("gate", { Status: "running" }, { [GATE_LABEL]: JSON.stringify(REQUEST) }),
      container("invalid", { Status: "running" }, { [GATE_LABEL]: "{" }),
    ];
    const first = await readNext("gate");
    expect(first).to.match(/^\?waiting: db on n 1: starting\n.+\n$/);
    expect(await readNext("gate")).not.to.equal(first);
    expect(await readNext("invalid")).to.match(/^-/);
    health = "healthy";
    expect(await readNext("gate")).to.match(/^\+/);
    expect(listLocalServices(containers)).to.deep.equal([]);
    containers = [];
    await clock.advance(1000);
    expect(readdirSync(answerDirectory(directory))).to.deep.equal([]);
    await controller.stop();
  });
});

describe("the Compose containers of a node", () => {
  const read = (State: ContainerInspection["State"], more = {}) =>
    toContainerState(
      { project: "shop", name: "db", container: { ...container("db", State), ...more } },
      Date.UTC(2026),
    );

  it("distinguish a stop from a failure", () => {
    expect(read({ Status: "exited", ExitCode: 1 })).to.include({ state: "exited", exitCode: 1 });
    expect(read({ Status: "exited", ExitCode: 1 }, { wasStopped: true }).state).to.equal("stopped");
    expect(read({ Status: "exited", ExitCode: 137 }).state).to.equal("stopped");
    expect(read({ Status: "exited", ExitCode: 137, OOMKilled: true }).state).to.equal("exited");
    expect(read({ Status: "exited", ExitCode: 0, Health: { Status: "unhealthy" } })).not.to.have.property("health");
  });

  it("are outdated if they started before the last change of the files", () => {
    const starts = ["2025-12-31T23:59:59.123456789Z", "2026-01-01T00:00:01Z", "0001-01-01T00:00:00Z"];
    const marks = starts.map((StartedAt) => read({ Status: "exited", StartedAt }).isOutdated);
    expect(marks).to.deep.equal([true, undefined, undefined]);
  });

  it("include a one-off container only if it has the service's name, and never as a replica", () => {
    const run = (...Aliases: string[]) => ({
      ...container("db", { Status: "running" }, { "com.docker.compose.oneoff": "True" }),
      NetworkSettings: { Networks: { shop_default: { Aliases } } },
    });
    expect(listLocalServices([run("shop-db-run-1")])).to.deep.equal([]);
    expect(listLocalServices([run("db")]).map(({ name }) => name)).to.deep.equal(["db"]);
    expect(listReplicas([run("db")])).to.deep.equal([]);
  });

  it("are reported if the placement does not know their service", () => {
    const services = listLocalServices(["web", "new"].map((name) => container(name, { Status: "running" })));
    const paths = { directory: "/shop", files: [], overrideFile: "/shop/o" };
    const record = { project: "shop", ...paths, selection: [], options: [], localNetworks: [], defined: ["web"] };
    expect(findUnplaced(services, [{ ...record, here: ["web"] }]).map(({ service }) => service)).to.deep.equal(["new"]);
    expect(findUnplaced(services, [record])).to.deep.equal([]);
  });
});

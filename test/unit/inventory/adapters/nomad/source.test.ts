import { expect } from "chai";
import { generateRecords } from "../../../../../dns/naming.ts";
import { canonicalizeFact, decodeFact } from "../../../../../facts/codec.ts";
import { factName } from "../../../../../facts/fact.ts";
import { ContainerFacts, parseEnvelopeName } from "../../../../../history/migrations/container-facts.ts";
import { toPreviousForm } from "../../../../../history/previous-release/facts.ts";
import type { ContainerInspection } from "../../../../../inventory/adapters/docker/container.ts";
import { DockerSource } from "../../../../../inventory/adapters/docker/source.ts";
import { DEFAULT_NOMAD_ADDRESS, type NomadSettings } from "../../../../../inventory/adapters/nomad/api.ts";
import { NomadSource, RECOVERY_MS } from "../../../../../inventory/adapters/nomad/source.ts";
import { DRAIN_MS, UNLISTED_GRACE_MS } from "../../../../../inventory/adapters/nomad/watcher.ts";
import { findWorkload } from "../../../../../inventory/find.ts";
import type { Task } from "../../../../../inventory/task.ts";
import type { ContainerRecord } from "../../../../../lib/host/container-records.ts";
import type { Files } from "../../../../../lib/storage/files.ts";
import { listSubjects } from "../../../../../policy/subjects.ts";
import { FakeDisk } from "../../../../fake-kernel/files.ts";
import { FakeOverlays } from "../../../../support/cluster/endpoints.ts";
import { taskFact, workloadFact } from "../../../../support/cluster/facts.ts";
import { RecordingSink } from "../../../../support/cluster/facts-sink.ts";
import { viewWith } from "../../../../support/cluster/inventory.ts";
import {
  allocationRecord,
  CANARY_ALLOCATION as CANARY,
  NOMAD_NODE,
  NomadReplay,
  OLD_ALLOCATION as OLD,
  readNomadRecording,
} from "../../../../support/cluster/nomad.ts";
import { type FakeClock, fakeClock } from "../../../../support/fake-clock.ts";

const AGENT = { id: "n1", addresses: ["192.168.7.12"] };
const TOKEN = "a-token-for-this-test";
const SETTINGS: NomadSettings = {
  nomad_address: DEFAULT_NOMAD_ADDRESS,
  nomad_token_file: "/token",
  nomad_ca_file: "",
  nomad_cert_file: "",
  nomad_key_file: "",
};
/** Moves the recorded allocations to the overlay of `viewWith`. */
const ON_OVERLAY = { "10.240.1.": "9.0.1." };
const IN_BRIDGE_MODE = { "10.240.1.": "172.26.64.", "cni/dcos": "bridge" };
const IN_HOST_MODE = { "10.240.1.9": "192.168.7.12", "cni/dcos": "host" };
const RECORD = allocationRecord(CANARY, "9.0.1.9");
const HEALTHY = ["api running healthy", "api-store running healthy", "store-direct running unknown"];

describe("the Nomad source", () => {
  let files: Files;
  let clock: FakeClock;
  let sink: RecordingSink;
  let nomad: NomadReplay;
  let source: NomadSource;
  const overlays = new FakeOverlays({ "9.0.1.": "dcos" });

  beforeEach(() => {
    [files, clock, nomad] = [new FakeDisk().files(), fakeClock(), new NomadReplay()];
    files.write("/token", `${TOKEN}\n`);
  });
  afterEach(() => source.stop());

  /** Advances in steps, so that the responses arrive between the timers. */
  async function pass(ms: number): Promise<void> {
    for (let left = ms; left > 0; left -= 500) await clock.advance(Math.min(left, 500));
  }

  async function start(records: ContainerRecord[], settings: Partial<NomadSettings> = {}, previous: Task[] = []) {
    const options = { config: { ...SETTINGS, ...settings }, agent: AGENT, overlays, files, clock, random: () => 0.5 };
    sink = new RecordingSink();
    source = new NomadSource({ ...options, http: nomad.http, listPrevious: () => previous });
    source.start(sink);
    source.setRecords(records);
    await pass(1500);
  }

  /** Runs only the promoted allocation. `edits` apply to all recordings. */
  function deploy(edits: Record<string, string> = ON_OVERLAY): void {
    nomad.services.set(CANARY, readNomadRecording("services-promoted", edits));
    nomad.checks.set(CANARY, readNomadRecording("checks-success", edits));
    nomad.setAllocations(readNomadRecording("allocations-4-complete", edits));
  }

  const tasksOf = (id = CANARY): Task[] => [...sink.tasks.values()].filter((task) => task.id.startsWith(id));
  const summarize = (id = CANARY): string[] =>
    tasksOf(id)
      .map(({ name, state, health }) => `${name} ${state} ${health}`)
      .sort();
  const vipsOf = (id: string): string[] => tasksOf(id).flatMap(({ ports }) => ports.flatMap(({ vips }) => vips));
  const inventoryOf = (tasks: Iterable<Task> = sink.tasks.values()) =>
    viewWith(...[...tasks].map((task) => taskFact("n1", task))).snapshot().inventory;

  describe("without the API", () => {
    it("reports an allocation from its record, until the record is gone", async () => {
      await start([RECORD], { nomad_address: "" });
      const workload = findWorkload(inventoryOf(), "0ad873dd");
      expect(workload).to.include({ runtime: "nomad", group: "shop", service: "api-store", instance: "0ad873dd" });
      expect(workload.labels).to.deep.equal({ "nomad.namespace": "shop", "nomad.job": "store", "nomad.group": "api" });
      expect([source.isIdle, sink.endpoints.size, nomad.requests]).to.deep.equal([false, 0, []]);
      source.setRecords([]);
      expect([sink.names(), source.isIdle]).to.deep.equal([[], true]);
    });

    for (const [job, taskGroup, name, label] of [
      ["web", "web", "web", "web"],
      ["report/periodic-1798978959", "report", "report", "report"],
      ["mail/dispatch-1798978959-3f2a9c1b", "send", "send-mail", "mail"],
      ["team/web", "front", "front-team/web", "team/web"],
    ] as const) {
      it(`names the group ${taskGroup} of job ${job}`, async () => {
        await start([{ ...RECORD, job, taskGroup }], { nomad_address: "" });
        expect(sink.named(name)?.identity?.labels?.["nomad.job"]).to.equal(label);
      });
    }
  });

  it("keeps one workload and one policy subject while the API's data arrives and fails", async () => {
    const describeAll = () => {
      const inventory = inventoryOf();
      return [...inventory.values()].map((workload) => listSubjects(inventory, workload));
    };
    nomad.setFault("no client");
    await start([RECORD]);
    const before = describeAll();
    expect(before.flat().map(({ addresses }) => addresses)).to.deep.equal([["9.0.1.9"]]);
    deploy();
    nomad.setFault();
    await pass(6000);
    expect([summarize(), describeAll()]).to.deep.equal([HEALTHY, before]);
    nomad.setFault("no token");
    await pass(6000);
    expect([summarize(), describeAll()]).to.deep.equal([HEALTHY, before]);
  });

  it("sends an allocation in the form that older nodes select with the framework cni, and reads it back", async () => {
    deploy();
    await start([RECORD]);
    const { fact, bytes } = canonicalizeFact(workloadFact("n1", { tasks: tasksOf() }));
    expect(decodeFact(bytes)).to.deep.equal(fact);
    expect(fact.kind === "workload" && fact.body.tasks).to.have.deep.members(tasksOf());
    const copies = toPreviousForm([{ key: factName(fact), value: bytes }]).filter(
      ({ key, value }) => value !== undefined && parseEnvelopeName(key) === undefined,
    );
    const joined = new ContainerFacts("n1");
    joined.apply(copies);
    expect([...joined.facts]).to.deep.equal([fact]);
    const sent = copies.map(({ value }) => JSON.parse(new TextDecoder().decode(value)));
    sent.sort((a, b) => (`${a.key}@` < `${b.key}@` ? -1 : 1));
    expect(sent.map(({ body }) => `${body.framework.name} ${body.at}`)).to.deep.equal(["cni 1", "shop 1", "shop 1"]);
  });

  it("turns tags into labels, and keeps the names at the container", async () => {
    deploy();
    await start([RECORD]);
    const api = sink.named("api");
    expect(api?.ports).to.deep.equal([{ protocol: "tcp", container: 8000, name: "http", vips: ["/api:80"] }]);
    expect(api?.l7?.values).to.deep.equal({ HAPROXY_GROUP: "external", HAPROXY_0_VHOST: "shop.example.com" });
    expect(sink.named("store-direct")?.ports[0]).to.include({ container: 8000, name: "http" });
    const records = tasksOf().flatMap((task) => generateRecords({ kind: "task", task }));
    const found = records.filter(({ name }) => name === "api.shop.autoip.dcos.thisdcos.directory");
    expect(found.map(({ data }) => data)).to.deep.equal([{ type: "A", address: "9.0.1.9" }]);
    expect([sink.problems, nomad.requests[0]?.headers]).to.deep.equal([[], { "X-Nomad-Token": TOKEN }]);
  });

  it("follows the recorded deployment", async () => {
    const replay = (name: string) => nomad.setAllocations(readNomadRecording(name, ON_OVERLAY));
    const oldRecord = allocationRecord(OLD, "9.0.1.8");
    const asOld = { [CANARY]: OLD, "31318": "30363", "10.240.1.9": "9.0.1.8" };
    replay("allocations-1-pending");
    await start([]);
    expect(sink.names()).to.deep.equal([]);

    source.setRecords([oldRecord]);
    nomad.services.set(OLD, readNomadRecording("services-promoted", asOld));
    nomad.checks.set(OLD, readNomadRecording("checks-pending"));
    await pass(3000);
    expect(tasksOf(OLD).map(({ state }) => state)).to.deep.equal(Array(3).fill("preparing"));

    source.setRecords([oldRecord, RECORD]);
    nomad.services.set(CANARY, readNomadRecording("services-canary", ON_OVERLAY));
    nomad.checks.set(OLD, readNomadRecording("checks-success"));
    replay("allocations-2-canary");
    await pass(1500);
    expect([summarize(OLD), vipsOf(OLD), vipsOf(CANARY)]).to.deep.equal([HEALTHY, ["/api:80"], ["/api-canary:80"]]);
    // The canary's checks have not reported yet.
    expect(summarize()).to.contain("api running unhealthy");

    nomad.checks.set(CANARY, readNomadRecording("checks-success"));
    replay("allocations-3-stopping");
    await pass(500);
    expect(tasksOf(OLD).map(({ state }) => state)).to.deep.equal(Array(3).fill("killing"));
    // The client changes the registrations a second after the allocations.
    await pass(500);
    nomad.services.set(OLD, []);
    nomad.services.set(CANARY, readNomadRecording("services-promoted", ON_OVERLAY));
    await pass(2000);
    expect([vipsOf(OLD), vipsOf(CANARY), summarize()]).to.deep.equal([["/api:80"], ["/api:80"], HEALTHY]);

    replay("allocations-4-complete");
    await pass(500);
    expect(inventoryOf().at("9.0.1.8")).to.include({ service: "api-store", state: "killing" });
    source.setRecords([RECORD]);
    expect([summarize(OLD), sink.problems]).to.deep.equal([[], []]);
  });

  for (const fault of [undefined, "no server", "hanging server"] as const) {
    it(`reports a failing check within two seconds, with ${fault ?? "a server"}`, async () => {
      deploy();
      await start([RECORD]);
      nomad.setFault(fault);
      await pass(4000);
      nomad.checks.set(CANARY, readNomadRecording("checks-failure"));
      await pass(2000);
      expect(summarize()).to.deep.equal(["api running unhealthy", "api-store running unhealthy", HEALTHY[2]]);
    });
  }

  it("drains a deregistered service, and then removes it", async () => {
    deploy();
    await start([RECORD]);
    nomad.services.set(CANARY, readNomadRecording("services-promoted", ON_OVERLAY).slice(1));
    await pass(3000);
    expect(sink.named("api")?.state).to.equal("killing");
    await pass(2 * DRAIN_MS);
    expect(sink.names()).to.deep.equal(["api-store", "store-direct"]);
  });

  it("reports an allocation in bridge mode at its host port", async () => {
    deploy(IN_BRIDGE_MODE);
    await start([]);
    expect(sink.named("api")).to.deep.include({ mode: "bridge", addresses: [{ address: "172.26.64.9" }] });
    expect(sink.named("api")?.ports[0]).to.include({ host: 31318, container: 8000 });
    expect([summarize(), [...inventoryOf().values()].length]).to.deep.equal([HEALTHY, 1]);
  });

  it("reports an allocation in host mode at the node, until it ends", async () => {
    deploy(IN_HOST_MODE);
    await start([]);
    expect(sink.named("api")).to.deep.include({ mode: "host", addresses: [{ address: "192.168.7.12" }] });
    expect(sink.named("api")?.ports[0]).to.include({ container: 31318 });
    expect(findWorkload(inventoryOf(), "api-store.shop").usesHostNetwork).to.equal(true);
    deploy({ ...IN_HOST_MODE, '"running"': '"failed"' });
    await pass(500);
    expect(sink.names()).to.deep.equal([]);
  });

  it("drains the services of a purged allocation that the list still shows, without a problem", async () => {
    deploy(IN_HOST_MODE);
    await start([]);
    nomad.overrides.set(`allocation/${CANARY}/services`, [404, "alloc not found"]);
    await pass(3000);
    expect([sink.named("api")?.state, sink.problems]).to.deep.equal(["killing", []]);
  });

  it("removes an allocation that Nomad has deleted", async () => {
    deploy(IN_HOST_MODE);
    await start([]);
    nomad.setAllocations([]);
    await pass(2000);
    expect([sink.names(), sink.problems]).to.deep.equal([[], []]);
  });

  for (const [fault, cause] of [
    ["no client", "connection refused"],
    ["no server", "HTTP status 500"],
    ["hanging server", "timed out"],
    ["no token", "permission denied"],
    ["no read-job", "read-job"],
  ] as const) {
    for (const [mode, edits, records] of [
      ["on an overlay", ON_OVERLAY, [RECORD]],
      ["in bridge mode", IN_BRIDGE_MODE, []],
    ] as const) {
      it(`keeps the tasks ${mode} with ${fault}, also after a restart`, async () => {
        deploy(edits);
        await start([...records]);
        const before = new Map(sink.tasks);
        nomad.setFault(fault);
        await pass(2 * UNLISTED_GRACE_MS);
        expect(sink.tasks).to.deep.equal(before);
        expect(sink.rest).to.contain(cause);

        await source.stop();
        await start([...records], {}, [...before.values()]);
        await pass(2 * UNLISTED_GRACE_MS);
        expect(sink.rest).to.contain(cause);
        nomad.setFault();
        await pass(2 * UNLISTED_GRACE_MS);
        expect([sink.tasks, sink.calls, sink.rest]).to.deep.equal([before, ["replace"], undefined]);
      });
    }
  }

  it("follows checks and records after a restart without a server", async () => {
    deploy();
    await start([RECORD]);
    await source.stop();
    nomad.setFault("no server");
    nomad.checks.set(CANARY, readNomadRecording("checks-failure"));
    await start([RECORD], {}, tasksOf());
    expect(summarize()).to.contain("api running unhealthy");
    source.setRecords([]);
    expect(sink.names()).to.deep.equal([]);
  });

  it("names the namespace whose allocations the token cannot read", async () => {
    deploy();
    nomad.setFault("no read-job");
    await start([RECORD]);
    expect(sink.rest).to.equal(undefined);
    await pass(UNLISTED_GRACE_MS);
    expect(sink.rest).to.contain("namespace shop");
    expect(summarize()).to.deep.equal(["api-store running unknown"]);
  });

  for (const [problem, edits, cause, names] of [
    ["an invalid tag", { "/api:80": "/api" }, "VIP_0", ["api-store", "store-direct"]],
    ["a foreign address", { '"10.240.1.9",': '"203.0.113.9",' }, "address", ["api", "api-store"]],
    ["a service in Consul", { '"nomad"': '"consul"' }, "Consul", ["api-store"]],
  ] as const) {
    it(`reports ${problem} without hiding an outage`, async () => {
      deploy({ ...edits, ...ON_OVERLAY });
      await start([RECORD]);
      expect([sink.names(), source.listTaskProblems().length]).to.deep.equal([names, 1]);
      nomad.setFault("no server");
      await pass(1000);
      expect(sink.rest).to.contain("HTTP status 500");
      nomad.setFault();
      await pass(10_000);
      expect(sink.rest).to.contain(cause);
    });
  }

  it("reports an allocation on an overlay that never had a record", async () => {
    deploy();
    await start([]);
    expect(source.listTaskProblems()).to.deep.equal([]);
    await pass(RECOVERY_MS);
    expect([sink.names(), source.listTaskProblems().length]).to.deep.equal([[], 1]);
    source.setRecords([RECORD]);
    source.setRecords([]);
    expect([sink.names(), sink.rest]).to.deep.equal([[], undefined]);
  });

  it("quotes neither a response nor the token", async () => {
    const list = `node/${NOMAD_NODE}/allocations`;
    await start([RECORD]);
    for (const response of [
      [200, `{"Env": ${TOKEN}`],
      [200, [{ ID: TOKEN }]],
      [500, TOKEN],
    ] as const) {
      nomad.overrides.set(list, response);
      nomad.setFault();
      await pass(6000);
    }
    files.write("/token", `${TOKEN}\n${TOKEN}`);
    await pass(6000);
    expect(sink.problems).to.have.length(3);
    expect(sink.problems.join()).not.to.contain(TOKEN);
  });

  it("finds the node through a recorded allocation if Nomad has no client identity", async () => {
    deploy();
    nomad.overrides.set("client/identity", [404, ""]);
    nomad.overrides.set(`allocation/${CANARY}`, [200, readNomadRecording("allocations-4-complete")[0]]);
    await start([RECORD]);
    expect(summarize()).to.deep.equal(HEALTHY);
  });

  it("needs a client at the default address only if the host has one", async () => {
    nomad.setFault("no client");
    await start([]);
    expect([sink.calls, sink.problems]).to.deep.equal([["replace"], []]);
    files.makeDirectory("/etc/nomad.d");
    await pass(6000);
    expect(sink.rest).to.contain("connection refused");
    nomad.setFault("no token");
    nomad.overrides.set("agent/health", [200, { server: { ok: true } }]);
    await pass(6000);
    expect(sink.rest).to.equal(undefined);
  });

  describe("with the Docker source", () => {
    const LABELS = { "com.hashicorp.nomad.alloc_id": CANARY, "dcos.framework": "sales", "dcos.task": "till" };
    const IN_PAUSE_CONTAINER: ContainerInspection = {
      Id: "ab".repeat(32),
      Name: `/server-${CANARY}`,
      State: { Status: "running" },
      Config: { Labels: { ...LABELS, VIP_0: "/till:8000" } },
      HostConfig: { NetworkMode: "none" },
      NetworkSettings: { Networks: { none: {} } },
      sharesNetwork: true,
    };
    let docker: DockerSource;
    afterEach(() => docker.stop());

    async function startDocker(container: ContainerInspection): Promise<RecordingSink> {
      const engine = { list: async () => [container.Id], inspect: async () => container, listen: async () => () => {} };
      const reports = new RecordingSink();
      docker = new DockerSource({
        engine,
        agent: AGENT,
        overlays,
        allocations: source,
        files: { read: () => undefined },
        clock,
        random: () => 0.5,
      });
      docker.start(reports);
      await pass(100);
      return reports;
    }

    it("applies a container's labels to its allocation, and never to no address", async () => {
      await start([], { nomad_address: "" });
      const reports = await startDocker(IN_PAUSE_CONTAINER);
      expect([reports.names(), docker.listTaskProblems().length]).to.deep.equal([[], 1]);
      source.setRecords([RECORD]);
      const till = reports.named("till");
      expect([till?.framework.name, till?.addresses[0]?.address]).to.deep.equal(["sales", "9.0.1.9"]);
      expect([till?.ports[0]?.vips, reports.endpoints.size, reports.rest]).to.deep.equal([
        ["/till:8000"],
        0,
        undefined,
      ]);
      const workloads = [...inventoryOf([...reports.tasks.values(), ...tasksOf()]).values()];
      expect(workloads.map(({ group, service }) => [group, service])).to.deep.equal([["shop", "api-store"]]);
      source.setRecords([]);
      expect(reports.names()).to.deep.equal([]);
    });

    it("uses the allocation's host port in bridge mode, and stops with the allocation", async () => {
      deploy(IN_BRIDGE_MODE);
      await start([]);
      const reports = await startDocker(IN_PAUSE_CONTAINER);
      expect(reports.named("till")?.ports[0]).to.include({ host: 31318, container: 8000 });
      deploy({ ...IN_BRIDGE_MODE, '"run"': '"stop"' });
      await pass(500);
      expect(reports.named("till")?.state).to.equal("killing");
    });

    it("leaves a container on a Docker network to Docker", async () => {
      await start([], { nomad_address: "" });
      const { sharesNetwork: _, ...container } = IN_PAUSE_CONTAINER;
      const NetworkSettings = { Networks: { dcos: { IPAddress: "9.0.1.130" } } };
      const reports = await startDocker({ ...container, HostConfig: { NetworkMode: "dcos" }, NetworkSettings });
      expect(reports.named("till")).to.include({ id: container.Id, runtime: "docker" });
      expect(reports.endpoints.size).to.equal(1);
    });
  });
});

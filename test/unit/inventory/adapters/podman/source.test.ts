import { mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { expect } from "chai";
import type { ContainerInspection } from "../../../../../inventory/adapters/docker/container.ts";
import type { EngineListener, PodmanEngine } from "../../../../../inventory/adapters/docker/engine.ts";
import { parseTaskDefinitions } from "../../../../../inventory/adapters/file/definition.ts";
import { LabeledSource } from "../../../../../inventory/adapters/podman/labeled-source.ts";
import { describePodmanSocket } from "../../../../../inventory/adapters/podman/socket.ts";
import {
  MAX_HOLD_MS,
  PodmanSource,
  type PodmanSourceOptions,
} from "../../../../../inventory/adapters/podman/source.ts";
import type { SourceSink } from "../../../../../inventory/adapters/source.ts";
import { formatService } from "../../../../../inventory/workload.ts";
import { NetError } from "../../../../../lib/error.ts";
import { FakeDisk } from "../../../../fake-kernel/files.ts";
import { FakeOverlays, sampleContainer } from "../../../../support/cluster/endpoints.ts";
import { taskFact } from "../../../../support/cluster/facts.ts";
import { RecordingSink } from "../../../../support/cluster/facts-sink.ts";
import { containerFact, localTaskFact, viewWith } from "../../../../support/cluster/inventory.ts";
import { fakeClock } from "../../../../support/fake-clock.ts";

const ID = "ab".repeat(32);
const SHORT_ID = ID.slice(0, 12);
const ADDRESS = "9.0.1.6";
const AGENT = { id: "n1", addresses: ["10.0.0.1"] };
const VIP = { VIP_0: "/web:80", tier: "front" };

/** One Podman 5 container `web` with the alias `www`, and the three sources that report it. */
class Host implements PodmanEngine {
  readonly clock = fakeClock();
  readonly files = new FakeDisk().files();
  readonly sinks = { podman: new RecordingSink(), file: new RecordingSink(), cni: new RecordingSink() };
  readonly source: PodmanSource;
  readonly #inputs = new Map<string, SourceSink>();
  socket: "listening" | "stale" | "missing" | "docker" = "listening";
  listener: EngineListener | undefined;
  status = "running";
  name = "/web";
  requests = 0;
  onWrite: (() => void) | undefined;
  beforeResponse = async (): Promise<void> => {};
  readonly #labels: Record<string, string>;

  constructor(
    labels: Record<string, string>,
    previous: PodmanSourceOptions["previous"] = { tasks: [], containers: [] },
  ) {
    this.#labels = labels;
    const socket = {
      path: "/podman.sock",
      exists: () => this.socket !== "missing",
      isListening: async () => this.socket === "listening",
      isDockerSocket: () => this.socket === "docker",
    };
    const overlays = new FakeOverlays({ "9.0.1.": "dcos" });
    const { clock } = this;
    const { files } = this;
    files.makeDirectory("/storage");
    files.write("/storage/db.sql", "");
    this.source = new PodmanSource({
      engine: this,
      files,
      watch: (path, onWrite) => {
        expect(path).to.equal("/storage/db.sql");
        this.onWrite = onWrite;
        return () => {
          this.onWrite = undefined;
        };
      },
      socket,
      agent: AGENT,
      overlays,
      previous,
      clock,
      random: () => 0.5,
    });
    this.source.start(this.sinks.podman);
    for (const name of ["file", "cni"] as const) {
      const start = (sink: SourceSink) => void this.#inputs.set(name, sink);
      new LabeledSource({ name, start, stop: async () => {} }, this.source).start(this.sinks[name]);
    }
  }

  list = async () => [ID];
  findStorageDirectory = async () => "/storage";

  async listRunning(): Promise<string[]> {
    this.requests += 1;
    return this.status === "running" ? [ID] : [];
  }

  async inspect(): Promise<ContainerInspection> {
    this.requests += 1;
    await this.beforeResponse();
    const Ports = { "80/tcp": [{ HostIp: "", HostPort: "8080" }] };
    return {
      Id: ID,
      Name: this.name,
      State: { Status: this.status, Pid: 70 },
      Config: { Labels: this.#labels },
      HostConfig: { NetworkMode: "bridge", PortBindings: Ports },
      NetworkSettings: { Ports, Networks: { dcos: { IPAddress: ADDRESS } } },
    };
  }

  async listen(listener: EngineListener): Promise<() => void> {
    this.requests += 1;
    this.listener = listener;
    return () => {
      this.listener = undefined;
    };
  }

  async attach(address = ADDRESS): Promise<this> {
    const tasks = ["web", "www"].map((name, index) => ({ id: `${SHORT_ID}.${index}`, name, addresses: [address] }));
    const web = sampleContainer("web", { overlay: "dcos", addresses: [address] });
    const body = { ...web, id: `cni.${SHORT_ID}`, runtime: "podman" };
    this.#inputs.get("cni")?.changeContainers?.({ put: [body], removed: [] });
    this.#inputs.get("file")?.replace(parseTaskDefinitions({ framework: "podman", tasks }, "podman", AGENT).tasks);
    await this.clock.advance(20);
    return this;
  }

  detach(): void {
    this.#inputs.get("cni")?.changeContainers?.({ put: [], removed: [`cni.${SHORT_ID}`] });
    this.#inputs.get("file")?.replace([]);
  }

  get reports() {
    const tasks = [...this.sinks.podman.tasks.values(), ...this.sinks.file.tasks.values()];
    return { tasks, containers: [...this.sinks.cni.endpoints.values()] };
  }

  get facts() {
    const { tasks, containers } = this.reports;
    return [
      ...tasks.map((task) => taskFact("n1", task)),
      ...containers.map((c) => containerFact("n1", "", ADDRESS, c)),
    ];
  }

  get workloads() {
    return [
      ...viewWith(...this.facts)
        .snapshot()
        .inventory.values(),
    ];
  }
}

describe("the Podman source", () => {
  for (const [effect, state] of [
    ["ends the process", "killing"],
    ["only reloads it", "running"],
  ])
    it(`reports ${state} before Podman responds, if a signal ${effect}`, async () => {
      const host = await new Host(VIP).attach();
      host.files.makeDirectory("/proc/70");
      host.files.replace("/proc/70/stat", `70 (web) ${state === "running" ? "S" : "Z"}${" 1".repeat(19)}`);
      host.beforeResponse = () => new Promise(() => {});
      host.listener?.event({ id: ID, action: "kill" });
      expect(host.reports.tasks[0]?.state).to.equal(state);
    });

  const cases: [Record<string, string>, service: string, selector: string, tasks: string[]][] = [
    [{ tier: "front" }, "web.podman", "web.podman", ["web", "www"]],
    [VIP, "web.podman", "web.podman", ["web", "www"]],
    [{ ...VIP, "dcos.task": "store", "dcos.framework": "shop" }, "store.shop", "store.shop", ["store", "web", "www"]],
    [{ ...VIP, "dcos.task": "store" }, "store.podman", "store.podman", ["store", "web", "www"]],
    [
      { ...VIP, "dcos.task": "store", "dcos.framework": "shop", "com.docker.compose.oneoff": "True" },
      "store.shop",
      "store.shop",
      [],
    ],
    [
      { "com.docker.compose.project": "blog", "com.docker.compose.service": "ui", tier: "front" },
      "ui.blog",
      "web.podman",
      ["web", "www"],
    ],
  ];
  for (const [labels, service, selector, tasks] of cases)
    it(`reports one workload for the labels ${Object.keys(labels).join(", ")}`, async () => {
      const host = await new Host(labels).attach();
      const summaries = host.workloads.map((each) => [
        ...[each.runtime, each.instance, formatService(each), `${each.selector?.name}.${each.selector?.framework}`],
        ...[each.labels["tier"], each.tasks.map(({ body }) => body.name)],
      ]);
      expect(summaries).to.deep.equal([["podman", "web", service, selector, "front", tasks]]);
      expect(host.reports.tasks).to.have.length(tasks.length);
    });

  it("serves a virtual IP at the overlay address, and follows events", async () => {
    const host = await new Host(VIP).attach();
    const ports = [{ protocol: "tcp", container: 80, vips: ["/web:80"], balance: { shared: "true", isImplied: true } }];
    expect(host.sinks.podman.named("web")).to.deep.include({ id: `${SHORT_ID}.0`, mode: "container", ports });
    host.status = "paused";
    host.listener?.event({ id: ID, action: "pause" });
    await host.clock.advance(20);
    expect(host.sinks.podman.named("web")?.health).to.equal("unhealthy");
  });

  it("drains a stopping container after a write to Podman's database, without an event or polling", async () => {
    const host = await new Host(VIP).attach();
    const { requests } = host;
    await host.clock.advance(30_000);
    expect([host.requests, host.sinks.podman.named("web")?.state]).to.deep.equal([requests, "running"]);
    host.status = "stopping";
    host.onWrite?.();
    await host.clock.advance(20);
    expect(host.sinks.podman.named("web")?.state).to.equal("killing");
    host.detach();
    expect(host.onWrite).to.equal(undefined);
  });

  it("does not watch the database for a container without a task", async () => {
    expect((await new Host({ tier: "front" }).attach()).onWrite).to.equal(undefined);
  });

  it("keeps serving after a kill event, whose unknown signal may request a reload", async () => {
    const host = await new Host(VIP).attach();
    host.listener?.event({ id: ID, action: "kill" });
    await host.clock.advance(20);
    expect(host.sinks.podman.named("web")?.state).to.equal("running");
  });

  it("names a labeled pod after the pod instead of its infra container", async () => {
    const host = await Object.assign(new Host(VIP), { name: "/dbaf7d873726-infra" }).attach();
    expect(host.workloads.map(formatService)).to.deep.equal(["web.podman"]);
    expect(host.reports.tasks.map(({ name }) => name)).to.deep.equal(["web", "www"]);
  });

  it("uses the socket only while a container is attached", async () => {
    const host = new Host(VIP);
    await host.clock.advance(120_000);
    expect([host.requests, host.source.isIdle]).to.deep.equal([0, true]);
    await host.attach();
    const { requests } = host;
    host.detach();
    await host.clock.advance(120_000);
    expect([host.requests, host.listener, host.workloads]).to.deep.equal([requests, undefined, []]);
  });

  it("withholds a new container for a limited time while Podman fails", async () => {
    const host = new Host(VIP);
    host.beforeResponse = () => Promise.reject(new Error("broken"));
    await host.attach();
    expect(host.workloads).to.deep.equal([]);
    expect(host.sinks.podman.rest).to.contain("broken");
    await host.clock.advance(MAX_HOLD_MS);
    expect(host.workloads.map(({ labels }) => labels)).to.deep.equal([{}]);
    host.beforeResponse = async () => {};
    await host.clock.advance(6000);
    expect([host.workloads[0]?.labels, host.sinks.podman.rest]).to.deep.equal([{ tier: "front" }, undefined]);
  });

  for (const socket of ["missing", "stale", "docker"] as const)
    it(`reports a container without labels or problems if the socket is ${socket}`, async () => {
      const host = Object.assign(new Host(VIP), { socket });
      await host.attach();
      expect(host.workloads.map(({ labels }) => labels)).to.deep.equal([{}]);
      expect([host.requests, host.sinks.podman.problems]).to.deep.equal([0, []]);
      expect(host.source.notice !== undefined).to.equal(socket !== "docker");
    });

  it("keeps the previous run's labels without Podman, but no task with an outdated address", async () => {
    const { reports } = await new Host(VIP).attach();
    const host = Object.assign(new Host(VIP, reports), { socket: "missing" });
    await host.attach();
    expect(host.reports).to.deep.equal(reports);
    await host.attach("9.0.1.7");
    expect([host.sinks.podman.names(), host.workloads[0]?.labels]).to.deep.equal([[], { tier: "front" }]);
  });

  it("reports an invalid label, and keeps the container's identity", async () => {
    const host = await new Host({ ...VIP, VIP_0: "no port" }).attach();
    expect(host.source.listTaskProblems()[0]?.message).to.contain("container web");
    expect(host.workloads[0]?.labels).to.deep.equal({ tier: "front" });
  });

  it("passes on the problems of single task files", () => {
    const problems = [new NetError("invalid", { tried: "read a.yaml", reason: "it is not valid" })];
    const files = { name: "file", start() {}, stop: async () => {}, listTaskProblems: () => problems };
    expect(new LabeledSource(files, new Host(VIP).source).listTaskProblems()).to.deep.equal(problems);
  });

  it("leaves an address to the task file that describes it", async () => {
    const described = localTaskFact("n1", "file", "file", { name: "described", addresses: [{ address: ADDRESS }] });
    const later = (await new Host(VIP).attach()).facts.map((fact) => ({
      ...fact,
      observedAt: described.observedAt + 1,
    }));
    expect(
      viewWith(described, ...later)
        .snapshot()
        .inventory.at(ADDRESS)?.service,
    ).to.equal("described");
  });

  it("recognizes a Docker socket that links to Podman's", async () => {
    const directory = mkdtempSync(`${tmpdir()}/podman-socket-`);
    try {
      const [podman, docker] = [`${directory}/podman.sock`, `${directory}/docker.sock`];
      const socket = describePodmanSocket(podman, docker);
      writeFileSync(podman, "");
      expect([socket.exists(), await socket.isListening(), socket.isDockerSocket()]).to.deep.equal([
        true,
        false,
        false,
      ]);
      symlinkSync(podman, docker);
      expect(socket.isDockerSocket()).to.equal(true);
    } finally {
      rmSync(directory, { recursive: true });
    }
  });
});

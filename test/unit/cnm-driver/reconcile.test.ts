import { rmSync } from "node:fs";
import { expect } from "chai";
import { hostVethName } from "../../../cnm-driver/endpoint-link.ts";
import {
  type EndpointDetails,
  type Engine,
  type EngineNetwork,
  type IdleEndpoint,
  MANAGED,
  type NetworkSpec,
} from "../../../cnm-driver/engine.ts";
import { Reconciler } from "../../../cnm-driver/reconcile.ts";
import { Repairer } from "../../../cnm-driver/repair.ts";
import { linuxFiles } from "../../../kernel/system/file.ts";
import { parsePrefix } from "../../../lib/address.ts";
import { NetError } from "../../../lib/error.ts";
import { SILENT_LOG } from "../../support/cluster/definition.ts";
import { ENDPOINT, NETWORK } from "../../support/cnm-driver/docker-lifecycle.ts";
import { DockerPlugin, OVERLAYS } from "../../support/cnm-driver/docker-plugin.ts";

const [DCOS] = OVERLAYS;
if (DCOS === undefined) throw new Error("the first overlay of the tests is missing");
const MINUTES = 60_000;

/** A fake Docker engine that records calls and can simulate an outage. */
class ScriptedEngine implements Engine {
  readonly createBridge = () => Promise.reject(new Error("no test needs a bridge"));
  readonly runningContainers = async () => [];
  present: readonly EngineNetwork[] = [];
  isAway = false;
  readonly created: NetworkSpec[] = [];
  /** The IDs of the networks whose endpoints were requested. */
  inspected: string[] = [];
  async networks(needsEndpoints: (network: EngineNetwork) => boolean = () => true) {
    if (this.isAway) throw new NetError("unavailable", { tried: "list Docker networks", reason: "ENOENT" });
    return this.present.map((network): EngineNetwork => {
      if (!needsEndpoints(network)) return { ...network, endpoints: [], idle: [], isPartial: true };
      this.inspected.push(network.id);
      return network;
    });
  }
  async apiVersion() {
    return "1.41";
  }
  async dataRoot() {
    return "/var/lib/docker";
  }
  async create(spec: NetworkSpec) {
    this.created.push(spec);
  }
  details: readonly EndpointDetails[] = [];
  async describeEndpoints(_network: string, ids: readonly string[]) {
    return this.details.filter(({ id }) => ids.includes(id));
  }
  async remove() {}
  async disconnectAll() {}
  /** Names of containers that exist. */
  containers: readonly string[] = [];
  readonly released: string[] = [];
  readonly reconnected: string[] = [];
  async reconnect({ name }: Pick<EngineNetwork, "name">) {
    this.reconnected.push(name);
    return ["web"];
  }
  async removeEndpoint(_network: string, { name }: IdleEndpoint) {
    if (this.containers.includes(name)) return false;
    this.released.push(name);
    return true;
  }
}

const KNOWN: EngineNetwork = {
  id: NETWORK,
  name: "dcos",
  driver: "dcos",
  ipamDriver: "default",
  internal: false,
  labels: {},
  options: { overlay: "dcos" },
  pools: DCOS.pools.map(({ pool, gateway }) => ({
    subnet: pool.ip.family === 4 ? "9.0.1.128/25" : "fd01:b::1:8000:0:0/81",
    gateway: pool.ip.family === 4 ? "9.0.1.129" : `fd01:b::1:8000:0:${gateway.value & 0xffn}`,
    aux: {},
  })),
  endpoints: [],
  idle: [],
};

describe("the reconciliation with the Docker engine", () => {
  let plugin: DockerPlugin;
  let engine: ScriptedEngine;
  let reported: string[];
  let reconciler: Reconciler;

  beforeEach(async () => {
    plugin = await DockerPlugin.open();
    engine = new ScriptedEngine();
    reported = [];
    const note = (event: string) => void reported.push(event);
    reconciler = new Reconciler(engine, plugin.driver, { debug: note, info: note, warn: note, error: note });
  });
  afterEach(() => plugin.close());

  const pass = (laterMs = 0) => reconciler.pass([DCOS], Date.now() + laterMs);
  const leases = () => plugin.state().match(/9\.0\.1\.\d+: docker-\w+/g) ?? [];
  async function start(): Promise<void> {
    engine.present = [KNOWN];
    await pass();
    const ids = { NetworkID: NETWORK, EndpointID: ENDPOINT };
    await plugin.call("NetworkDriver.CreateEndpoint", { ...ids, Interface: { Address: "9.0.1.140/25" } });
    await plugin.call("NetworkDriver.Join", { ...ids, SandboxKey: "/x" });
  }

  it("waits for an unavailable engine and logs the outage once", async () => {
    engine.isAway = true;
    await pass();
    await pass();
    expect(reported).to.deep.equal(["waiting for the Docker engine"]);
    engine.isAway = false;
    await pass();
    expect(engine.created.map(({ name }) => name)).to.deep.equal(["dcos"]);
  });

  it("reconnects containers to a recreated network once", async () => {
    engine.present = [KNOWN];
    await pass();
    await pass();
    expect(engine.reconnected, "after the start of the agent").to.deep.equal(["dcos"]);
    engine.present = [];
    engine.create = async () => {
      engine.present = [{ ...KNOWN, id: "e".repeat(64) }];
    };
    await pass();
    await pass();
    expect(engine.reconnected, "after the new network").to.deep.equal(["dcos", "dcos"]);
    expect(reported).to.include("containers put back on a Docker network");
  });

  it("reports a new network as ready only after its stopped containers are reconnected", async () => {
    const delays: unknown[] = [];
    engine.create = async () => {
      engine.present = [KNOWN];
    };
    engine.reconnect = async () => {
      delays.push(reconciler.findDelay(DCOS)?.isBlocked);
      return [];
    };
    await pass();
    expect([...delays, reconciler.findDelay(DCOS)]).to.deep.equal([false, undefined]);
  });

  describe("after the loss of state", () => {
    const BOUND = { ...KNOWN, ipamDriver: "null", pools: [] };
    const OTHER = "b".repeat(64);
    const create = (id: string) => plugin.call("NetworkDriver.CreateEndpoint", { NetworkID: NETWORK, EndpointID: id });
    const addressesOf = (id: string) => plugin.driver.store.endpoint(id)?.addresses ?? [];
    let addresses: readonly string[];

    beforeEach(async () => {
      engine.present = [BOUND];
      await pass();
      await create(ENDPOINT);
      await plugin.call("NetworkDriver.Join", { NetworkID: NETWORK, EndpointID: ENDPOINT, SandboxKey: "/x" });
      addresses = addressesOf(ENDPOINT);
      expect(addresses).to.have.length(2);
      engine.present = [{ ...BOUND, endpoints: [ENDPOINT] }];
      const container = { sandbox: "/x", hasGateway: true, ports: [] };
      engine.details = [{ id: ENDPOINT, addresses: addresses.map(parsePrefix), mac: undefined, container }];
    });

    async function lose(...paths: string[]): Promise<void> {
      for (const path of paths) rmSync(`${plugin.directory}/${path}`, { recursive: true });
      await plugin.restart();
      reconciler = new Reconciler(engine, plugin.driver, SILENT_LOG);
    }

    it("restores a running container's record and leases", async () => {
      const before = plugin.driver.store.endpoint(ENDPOINT);
      await lose("state", "leases");
      await pass();
      expect({ ...plugin.driver.store.endpoint(ENDPOINT), createdAt: 0 }).to.deep.equal({ ...before, createdAt: 0 });
      expect(plugin.state().match(/leases\/.*: docker-/g)).to.have.length(2);
      expect(reconciler.conflicts).to.equal(undefined);
    });

    for (const [records, path] of [
      ["endpoint's record is", `state/endpoint-${ENDPOINT}.json`],
      ["network's record is", "state"],
    ] as const)
      it(`delays an allocation until the ${records} restored`, async () => {
        await lose(path, "leases");
        const creation = create(OTHER);
        await Bun.sleep(50);
        expect(addressesOf(OTHER)).to.deep.equal([]);
        await pass();
        expect((await creation).status).to.equal(200);
        expect(new Set([...addresses, ...addressesOf(OTHER)]).size).to.equal(4);
      });

    it("removes a link whose endpoint Docker no longer has", async () => {
      await lose("state");
      engine.present = [BOUND];
      await pass();
      expect(plugin.kernel.link(hostVethName(ENDPOINT))).to.equal(undefined);
    });

    it("reports endpoints that it cannot restore", async () => {
      await lose("state");
      engine.describeEndpoints = () => Promise.reject(new Error("no response"));
      await pass();
      expect(reconciler.conflicts).to.include("no response");
      expect(plugin.driver.lost.list()).to.deep.equal([ENDPOINT]);
    });

    it("keeps allocating if the directories disappear under a running driver", async () => {
      for (const path of ["state", "leases"]) rmSync(`${plugin.directory}/${path}`, { recursive: true });
      expect((await create(OTHER)).status).to.equal(200);
      expect(new Set([...addresses, ...addressesOf(OTHER)]).size).to.equal(4);
      expect(plugin.state().match(/leases\/.*: docker-/g)).to.have.length(4);
    });
  });

  it("restores a missing network record", async () => {
    engine.present = [KNOWN];
    await pass();
    expect(plugin.driver.store.network(NETWORK)).to.include({ overlay: "dcos", bridge: "d-dcos", foreignIpam: true });
    expect(plugin.kernel.link("d-dcos")).to.include({ up: true });
  });

  it("does not restore the record of a network that Docker deletes during the pass", async () => {
    engine.present = [KNOWN];
    await pass();
    const running = pass();
    plugin.driver.network.deleteNetwork({ at: "", fields: { NetworkID: NETWORK } });
    await running;
    expect(plugin.driver.store.network(NETWORK)).to.equal(undefined);
    expect(plugin.kernel.link("d-dcos")).to.equal(undefined);
  });

  it("reports a record that cannot be restored as a conflict, and logs it once", async () => {
    engine.present = [KNOWN, { ...KNOWN, id: "a".repeat(64), name: "lost", options: { overlay: "gone" } }];
    await pass();
    await pass();
    expect(reconciler.conflicts).to.include("network lost cannot be restored");
    expect(reported.filter((event) => event === "Docker networks")).to.have.length(1);
    engine.present = [KNOWN];
    await pass();
    expect(reconciler.conflicts).to.equal(undefined);
  });

  it("reports a delay until the network has the overlay's current pools", async () => {
    const ipv4Only = { ...DCOS, pools: DCOS.pools.slice(0, 1) };
    expect(reconciler.findDelay(ipv4Only)).to.include({ isBlocked: false });
    await reconciler.pass([ipv4Only], 0);
    expect(reconciler.findDelay(ipv4Only)).to.equal(undefined);
    expect(reconciler.findDelay(DCOS)).to.include({ isBlocked: false });
    const managed = { ...KNOWN, labels: { [MANAGED]: "true" }, pools: KNOWN.pools.slice(0, 1) };
    engine.present = [{ ...managed, endpoints: [ENDPOINT] }];
    await pass();
    expect(reconciler.findDelay(DCOS)).to.include({ isBlocked: true });
    engine.present = [managed];
    await pass();
    expect(reconciler.findDelay(DCOS)).to.equal(undefined);
  });

  it("reports no delay while Docker is stopped", async () => {
    engine.isAway = true;
    await pass();
    expect(reconciler.findDelay(DCOS)).to.equal(undefined);
  });

  it("creates the other networks if Docker rejects one", async () => {
    engine.create = async ({ name }) => {
      if (name === "dcos") throw new Error("Pool overlaps");
    };
    expect(await reconciler.pass(OVERLAYS, 0).catch(String)).to.include("Pool overlaps");
    expect(OVERLAYS.map((overlay) => reconciler.findDelay(overlay))).to.deep.equal([
      { problem: "Docker: Pool overlaps", isBlocked: true },
      undefined,
    ]);
  });

  it("reports the network of a deleted overlay only if the agent cannot remove the network", async () => {
    await start();
    const { kernel, driver } = plugin;
    expect(() => new Repairer({ kernel, driver, files: linuxFiles, log: SILENT_LOG }).pass([])).not.to.throw();
    await reconciler.pass([], 0);
    expect(reconciler.conflicts).to.include("run `docker network rm dcos`");
    engine.present = [{ ...KNOWN, labels: { [MANAGED]: "true" } }];
    await reconciler.pass([], 0);
    expect(reconciler.conflicts).to.equal(undefined);
  });

  it("checks the endpoints of many networks in turn, and keeps those that it has not checked", async () => {
    await start();
    const others = Array.from({ length: 47 }, (_, index) => `${index}`.padStart(64, "a"));
    engine.present = [{ ...KNOWN, endpoints: [ENDPOINT] }, ...others.map((id) => ({ ...KNOWN, id, name: id }))];
    engine.inspected = [];
    const inspected: string[][] = [];
    for (let pass = 0; pass < 4; pass++) {
      await reconciler.pass([DCOS], Date.now() + 2 * MINUTES);
      inspected.push(engine.inspected.splice(0));
    }
    expect(inspected.map((ids) => ids.length)).to.deep.equal([48, 16, 16, 16]);
    expect(inspected.slice(1).flat()).to.have.members([NETWORK, ...others]);
    expect(plugin.driver.store.endpoints()).to.have.length(1);
  });

  it("does not create a network while a user is creating one for the same overlay", async () => {
    const Options = { "com.docker.network.generic": { network: "dcos" } };
    const IPv4Data = [{ AddressSpace: "null", Pool: "0.0.0.0/0" }];
    await plugin.call("NetworkDriver.CreateNetwork", { NetworkID: NETWORK, Options, IPv4Data });
    engine.present = [];
    await reconciler.pass([DCOS], Date.now());
    expect(engine.created).to.deep.equal([]);
    await reconciler.pass([DCOS], Date.now() + 2 * MINUTES);
    expect(engine.created.map(({ name }) => name)).to.deep.equal(["dcos"]);
  });

  it("does not repair a network whose record is still being written", async () => {
    const { kernel, driver } = plugin;
    const Options = { "com.docker.network.generic": { network: "dcos" } };
    const fields = { NetworkID: NETWORK, Options, IPv4Data: [{ AddressSpace: "null", Pool: "0.0.0.0/0" }] };
    const created = driver.network.createNetwork({ at: "", fields }, OVERLAYS);
    new Repairer({ kernel, driver, files: linuxFiles, log: SILENT_LOG }).pass(OVERLAYS);
    expect([driver.store.networks().length, kernel.link("d-dcos")]).to.deep.equal([1, undefined]);
    await created;
    expect(kernel.link("d-dcos")).to.include({ kind: "bridge" });
  });

  it("repairs drift that follows quiet passes, with or without a notification", async () => {
    await start();
    const { kernel, driver } = plugin;
    const repairer = new Repairer({ kernel, driver, files: linuxFiles, log: SILENT_LOG });
    const sysctl = "net/ipv6/conf/d-dcos/accept_ra";
    for (const damage of [
      () => kernel.setSysctl(sysctl, "1"),
      () => kernel.apply([{ do: "link.delete", dev: "d-dcos" }]),
    ]) {
      for (let count = 0; count < 3; count++) repairer.pass(OVERLAYS);
      damage();
      repairer.pass(OVERLAYS);
      expect(kernel.sysctl(sysctl)).to.equal("0");
      expect(kernel.links().filter(({ master }) => master === kernel.link("d-dcos")?.index)).to.have.length(1);
    }
  });

  it("binds addresses for a new policy without reporting a repair, and reports a lost binding", async () => {
    await start();
    const { kernel, driver } = plugin;
    const warnings: string[] = [];
    const log = { ...SILENT_LOG, warn: (event: string) => void warnings.push(event) };
    const repairer = new Repairer({ kernel, driver, files: linuxFiles, log });
    const guarded = [{ ...DCOS, guard: { tables: [], bindAddresses: true } }];
    const bound = () => kernel.nftables.elements("bridge", "dcos_bind", "bound_ports") ?? [];
    repairer.pass([DCOS]);
    expect(bound()).to.have.length(0);
    repairer.pass(guarded);
    expect([bound().length, warnings]).to.deep.equal([1, []]);

    kernel.nftables.run(["delete table bridge dcos_bind"]);
    repairer.pass(guarded);
    expect([bound().length, warnings]).to.deep.equal([1, ["Docker endpoint repaired"]]);
  });

  it("reports a bridge's MTU as repaired only if the overlay's MTU is unchanged", async () => {
    await start();
    const { kernel, driver } = plugin;
    const warnings: string[] = [];
    const log = { ...SILENT_LOG, warn: (event: string) => void warnings.push(event) };
    const repairer = new Repairer({ kernel, driver, files: linuxFiles, log });
    const lowered = [{ ...DCOS, mtu: 1300 }];
    repairer.pass([DCOS]);
    repairer.pass(lowered);
    expect([kernel.link("d-dcos")?.mtu, warnings]).to.deep.equal([1300, []]);
    kernel.apply([{ do: "link.set", dev: "d-dcos", set: { mtu: 1400 } }]);
    repairer.pass(lowered);
    expect([kernel.link("d-dcos")?.mtu, warnings]).to.deep.equal([1300, ["Docker bridge repaired"]]);
  });

  it("lets a container join if the table that it awaits is no longer required", async () => {
    await start();
    plugin.driver.overlays.set([{ ...DCOS, guard: { tables: ["dcos_policy"] } }]);
    const fields = { NetworkID: NETWORK, EndpointID: ENDPOINT, SandboxKey: "/x" };
    const joining = plugin.driver.network.join({ at: "", fields });
    plugin.driver.overlays.set([DCOS]);
    expect(await joining).to.have.property("InterfaceName");
  });

  it("records leases from Docker's built-in IPAM and rejects an address used by another network", async () => {
    await start();
    expect(leases()).to.deep.equal([`9.0.1.140: docker-${ENDPOINT}`]);
    const address = { PoolID: "dcos,9.0.1.128/25", Address: "9.0.1.140" };
    expect((await plugin.call("IpamDriver.RequestAddress", address)).body["Err"]).to.include("not available");
    await plugin.call("NetworkDriver.DeleteEndpoint", { NetworkID: NETWORK, EndpointID: ENDPOINT });
    expect(leases()).to.deep.equal([]);
  });

  it("replaces a stale endpoint if Docker reuses its address after a crash", async () => {
    await start();
    const next = { NetworkID: NETWORK, EndpointID: "f".repeat(64), Interface: { Address: "9.0.1.140/25" } };
    expect((await plugin.call("NetworkDriver.CreateEndpoint", next)).status).to.equal(200);
    expect(plugin.driver.store.endpoints().map(({ id }) => id)).to.deep.equal(["f".repeat(64)]);
    expect(leases()).to.deep.equal([`9.0.1.140: docker-${"f".repeat(64)}`]);
    expect(plugin.kernel.link("vetheeeeeeeeeee")).to.equal(undefined);
  });

  it("removes an endpoint that is idle for two passes unless a container has its name", async () => {
    const gone = { id: ENDPOINT, name: "gone" };
    const stopped = { id: "d".repeat(64), name: "stopped" };
    engine.containers = ["stopped"];
    await start();
    for (const idle of [[gone], [stopped], [gone], []]) {
      engine.present = [{ ...KNOWN, idle }];
      await pass();
    }
    expect(engine.released, "one that comes or goes").to.deep.equal([]);
    engine.present = [{ ...KNOWN, idle: [gone, stopped] }];
    await pass();
    reported.length = 0;
    await pass();
    expect(engine.released).to.deep.equal(["gone"]);
    expect(reported).to.deep.equal(["Docker endpoint without container removed", "Docker networks"]);
  });

  it("removes endpoints and networks unknown to Docker after a grace period", async () => {
    await start();
    await pass();
    expect(plugin.driver.store.endpoints()).to.have.length(1);
    engine.present = [{ ...KNOWN, endpoints: [ENDPOINT] }];
    await pass(5 * MINUTES);
    expect(plugin.driver.store.endpoints(), "one that Docker knows").to.have.length(1);
    engine.present = [KNOWN];
    await pass(5 * MINUTES);
    expect(plugin.driver.store.endpoints()).to.deep.equal([]);
    expect(leases()).to.deep.equal([]);
    engine.present = [];
    await pass(5 * MINUTES);
    expect(plugin.driver.store.networks()).to.deep.equal([]);
    expect(plugin.kernel.links().map(({ name }) => name)).to.deep.equal(["lo"]);
  });
});

import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { type Agent, startAgent } from "../../../agent/agent.ts";
import { clusterFeature } from "../../../agent/cluster/feature.ts";
import { RunningSettings } from "../../../agent/config/running-settings.ts";
import type { Feature } from "../../../agent/feature.ts";
import { statusFeature } from "../../../agent/status/feature.ts";
import { type AgentStatus, readStatus } from "../../../agent/status/status-file.ts";
import { linuxFiles } from "../../../kernel/system/file.ts";
import { parseIp, parsePrefix } from "../../../lib/address.ts";
import { Retries } from "../../../lib/scheduling/retries.ts";
import { overlayFeature } from "../../../overlay/agent/feature.ts";
import { encryptionFeature } from "../../../overlay/encryption/agent/feature.ts";
import { bootBarrierFeature } from "../../../overlay/encryption/agent/wireguard/boot-barrier.ts";
import { wireguardFeature } from "../../../overlay/encryption/agent/wireguard/feature.ts";
import { guardFeature } from "../../../overlay/guard/agent/feature.ts";
import { isolationFeature } from "../../../services/isolation/agent/feature.ts";
import { type FakeKernel, openFake } from "../../fake-kernel/kernel.ts";
import { readConfig } from "../../support/agent/settings.ts";
import { type FakeClock, fakeClock } from "../../support/fake-clock.ts";
import { seededRandom } from "../../support/random.ts";
import { SEED } from "../../support/seed.ts";

const QUIET = { debug: () => {}, info: () => {}, warn: () => {}, error: () => {} };
const NODES = [1, 2].map((number) => ({ name: `n${number}`, address: `10.0.0.${number}` }));
const OVERLAYS = [{ name: "dcos", subnet: "9.0.0.0/8", prefix: 24 }];

describe("the agent", () => {
  let directory: string;
  let kernel: FakeKernel;
  let clock: FakeClock;
  let agent: Agent;
  /** The calls that the agent has made to the kernel and the file system, and its expired timers. */
  let calls: Record<string, number> = {};

  function count(name: string): void {
    calls[name] = (calls[name] ?? 0) + 1;
  }

  function withCounts<T extends object>(label: string, target: T): T {
    return new Proxy(target, {
      get(_, key) {
        const value: unknown = Reflect.get(target, key);
        if (typeof value !== "function") return value;
        return (...args: unknown[]) => {
          count(`${label}.${String(key)}`);
          return value.apply(target, args);
        };
      },
    });
  }

  beforeEach(async () => {
    directory = mkdtempSync(join(tmpdir(), "dcos-net-agent-"));
    writeNodes(NODES);
    kernel = openFake();
    kernel.apply([
      { do: "link.add", link: { kind: "veth", name: "eth0", up: true, peer: { name: "eth1" } } },
      { do: "link.set", dev: "eth1", set: { up: true } },
      { do: "address.add", address: { dev: "eth0", address: parsePrefix("10.0.0.1/24") } },
    ]);
    clock = fakeClock();
    agent = await start();
    await clock.advance(0);
  });
  afterEach(async () => {
    await agent.stop("restart");
    rmSync(directory, { recursive: true });
  });

  function start(...extraFeatures: Feature[]): Promise<Agent> {
    const config = { ...configIn(directory), node: "n1" };
    const settings = new RunningSettings(() => ({ ...readConfig({ text: "{}", file: "", env: {} }), config }));
    const retries = new Retries(clock, QUIET);
    const environment = {
      config: settings.config,
      settings,
      kernel: withCounts("kernel", kernel),
      files: withCounts("files", linuxFiles),
      log: QUIET,
      clock: {
        ...clock,
        schedule: (delayMs: number, action: () => void) =>
          clock.schedule(delayMs, () => {
            count("timers");
            action();
          }),
      },
      random: seededRandom(SEED),
      retries,
      isStatic: true,
    };
    return startAgent(environment, [
      clusterFeature,
      encryptionFeature,
      bootBarrierFeature,
      isolationFeature,
      guardFeature,
      wireguardFeature,
      overlayFeature,
      statusFeature,
      ...extraFeatures,
    ]);
  }

  const writeNodes = (nodes: readonly object[], overlays: readonly object[] = OVERLAYS) =>
    writeFileSync(join(directory, "nodes.json"), JSON.stringify({ overlays, nodes }));

  function status(): AgentStatus {
    const found = readStatus(linuxFiles, join(directory, "run"));
    if (found === undefined) throw new Error("the agent has written no status");
    return found;
  }

  /** Removes and adds a neighbor entry ten times per second. */
  async function churn(seconds: number, dev = "vtep1024"): Promise<void> {
    const neighbor = { dev, ip: parseIp("10.0.0.9"), mac: "52:54:00:00:00:09", permanent: false };
    for (let tick = 0; tick < seconds * 10; tick++) {
      const here = tick % 2 === 0;
      kernel.apply([here ? { do: "neighbor.replace", neighbor } : { do: "neighbor.delete", neighbor }]);
      await clock.advance(100);
    }
  }

  it("applies the overlay at startup", () => {
    expect(kernel.link("vtep1024")).to.include({ up: true });
    expect(status().counts).to.include({ passes: 1, peers: 1, repairs: 0 });
  });

  it("installs the VXLAN filter before the overlay's first pass, although a notification reorders their timers", async () => {
    await agent.stop("restart");
    writeNodes(NODES, [{ ...OVERLAYS[0], isolated: true }]);
    const tables = new Set<string | undefined>();
    // The fake kernel cannot parse these tables.
    kernel.nftables.run = (commands) => void tables.add(/ inet (\w+)/.exec(String(commands[0]))?.[1]);
    agent = await start({
      name: "notifier",
      start: async ({ notifyStateChanged }) => ({ ready: notifyStateChanged, stop() {} }),
    });
    await clock.advance(0);
    expect([...tables]).to.deep.equal(["dcos_tunnel", "dcos_overlay"]);
  });

  for (const networks of [1, 40]) {
    it(`does little work between two full passes, with ${networks} networks`, async () => {
      const overlays = Array.from({ length: networks }, (_, index) => ({
        name: `net${index}`,
        subnet: `9.${index}.0.0/16`,
        prefix: 24,
      }));
      writeNodes(NODES, overlays);
      await clock.advance(10_000);
      const { passes } = status().counts;
      while (status().counts.passes === passes) await clock.advance(500);
      await clock.advance(4000);
      calls = {};
      await clock.advance(24_000);
      const { "files.stat": stats = 0, ...others } = calls;
      // Two wake-ups per second, and no request to the kernel other than for queued notifications.
      const expected = { timers: 48, "kernel.changed": 48, "kernel.revision": 12, "files.list": 5, "files.replace": 4 };
      expect(others).to.deep.equal(expected);
      // The containers of each network are counted every 10 seconds.
      expect(stats).to.be.at.most(46 + 9 * networks);
    });
  }

  it("renews an unchanged status file long before readers suspect a hung agent", async () => {
    for (let second = 0; second < 60; second++) {
      await clock.advance(1000);
      expect(clock.now() - Date.parse(status().writtenAt)).to.be.below(7000);
    }
  });

  it("limits the reconciliation rate during neighbor churn", async () => {
    const before = status().counts.passes;
    await churn(60);
    expect(status().counts.passes - before).to.be.within(10, 31);
  });

  it("runs no extra passes for neighbors on other interfaces", async () => {
    await clock.advance(5000);
    const before = status().counts.passes;
    await churn(60, "eth0");
    expect(status().counts.passes - before).to.equal(2);
  });

  it("repairs an external deletion within 5 s, even during neighbor churn", async () => {
    await churn(10);
    kernel.apply([{ do: "link.delete", dev: "m-dcos" }]);
    await churn(5);
    expect(kernel.link("m-dcos")).to.include({ up: true });
    expect(status().counts.repairs).to.be.greaterThan(0);
  });

  it("applies a changed nodes file and keeps the previous one if the change is invalid", async () => {
    writeNodes([...NODES, { name: "n3", address: "10.0.0.3" }]);
    await clock.advance(5000);
    expect(status().counts.peers).to.equal(2);
    writeFileSync(join(directory, "nodes.json"), "{");
    await clock.advance(5000);
    expect(status().clusterProblem).to.include("nodes.json");
    expect(status().counts.peers).to.equal(2);
  });

  it("rejects a second agent in the same run directory and reports the first one's PID", async () => {
    expect(await start().catch(String)).to.include(`an agent is already running as process ${process.pid}`);
  });

  it("leaves nothing behind if the nodes file is invalid at startup", async () => {
    await agent.stop("restart");
    writeFileSync(join(directory, "nodes.json"), "{");
    expect(await start().catch(String)).to.include("nodes.json");
    expect(existsSync(join(directory, "run", "agent.pid"))).to.equal(false);
    writeNodes(NODES);
    agent = await start();
  });

  it("keeps the kernel state and cancels all timers when it stops", async () => {
    await agent.stop("restart");
    expect(clock.pending()).to.equal(0);
    expect(kernel.link("vtep1024")).to.include({ up: true });
  });
});

function configIn(directory: string) {
  const keys = {
    nodes_file: "nodes.json",
    state_dir: "state",
    run_dir: "run",
    cni_dir: "net.d",
    data_dir: "leases",
    lab_dir: "labs",
  };
  const text = JSON.stringify(
    Object.fromEntries(Object.entries(keys).map(([key, name]) => [key, join(directory, name)])),
  );
  return readConfig({ text, file: "config.json", env: {} }).config;
}

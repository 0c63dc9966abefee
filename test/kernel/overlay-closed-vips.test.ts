import { expect } from "chai";
import type { Kernel } from "../../kernel/kernel.ts";
import type { Dataplane } from "../../l4lb/dataplane.ts";
import { openNftablesDataplane } from "../../l4lb/dataplanes/nftables.ts";
import { openSocketDataplane } from "../../l4lb/dataplanes/socket.ts";
import { planServices } from "../../l4lb/plan.ts";
import { systemClock } from "../../lib/clock.ts";
import { bpfSandboxUnavailable, openBpfSandbox } from "../support/kernel/bpf-sandbox.ts";
import { NamespaceLab } from "../support/kernel/namespace-lab.ts";
import { BACKEND_PORT } from "../support/l4lb/vip-network.ts";
import { startPeer } from "../support/l4lb/vip-peers.ts";
import { service } from "../support/l4lb/vip-services.ts";
import { needsRoot, skipBecause } from "../support/needs-root.ts";
import {
  addOverlayHosts,
  connectOverlay,
  ensureContainer,
  expectReached,
  getHosts,
  restrictRoutes,
} from "../support/overlay/closed-network.ts";
import type { Container, TestNamespace } from "../support/overlay/network.ts";

const VIPS = ["11.0.0.1", "fd11::1"];
const OVERLAYS = ["dcos", "front", "inner"];

describe("virtual IPs and closed overlays", () => {
  let network: NamespaceLab;
  let node: Kernel;
  /** The backends by name. Backend number N serves port N + 1 of the virtual IPs. */
  const backends = new Map<string, Container>();
  const clients = new Map<string, TestNamespace>();
  const listeners: { stop(closeConnections: boolean): void }[] = [];

  before(async function () {
    needsRoot.call(this);
    network = new NamespaceLab();
    addOverlayHosts(network);
    node = getHosts(network).node(1).kernel;
    clients.set("host", getHosts(network).node(1));
    for (const overlay of OVERLAYS) {
      clients.set(overlay, ensureContainer(network, 1, overlay, 1));
      for (const number of [1, 2])
        backends.set(`${overlay} on ${number}`, ensureContainer(network, number, overlay, 2));
    }
    // The backend's default route is on the overlay of one of the clients.
    backends.set("back on 1", connectOverlay(network, ensureContainer(network, 1, "front", 3), 1, "back", 3));
    for (const inner of [
      ensureContainer(network, 1, "inner", 1),
      ensureContainer(network, 1, "inner", 2),
      ensureContainer(network, 2, "inner", 2),
    ])
      restrictRoutes(inner, ["10.67.0.0/16", "fd01:4::/64", "11.0.0.0/8", "fd11::/64"]);
    await expectReached(Object.fromEntries([...backends].map(([name, to]) => [name, [getHosts(network).node(1), to]])));
    for (const [name, { kernel }] of backends) {
      const socket = { open: (client: Bun.Socket) => void client.end(`${name.replaceAll(" ", "_")} - -\n`), data() {} };
      listeners.push(kernel.enter(() => Bun.listen({ hostname: "::", port: BACKEND_PORT, socket })));
    }
  });
  after(() => {
    for (const listener of listeners) listener.stop(true);
    network?.close();
  });

  /** Connects each client to each backend over IPv4 and IPv6, and returns the pairs that failed. */
  async function listFailures(plane: Dataplane, cgroup?: string): Promise<string[]> {
    const services = [...backends.values()].flatMap(({ addresses }, index) =>
      VIPS.map((vip, at) => service(`tcp [${vip}]:${index + 1}`, addresses.slice(at, at + 1))),
    );
    const failures: string[] = [];
    try {
      plane.prepare();
      expect(plane.apply(planServices(plane.read(), services)).filter(Boolean)).to.deep.equal([]);
      const runs = [...clients].map(async ([client, { kernel }]) => {
        const peer = await startPeer(kernel, cgroup);
        const probes = [...backends.keys()].flatMap((name, index) =>
          VIPS.map(async (address) => {
            const greeting = await peer.greeting({ address, port: index + 1 });
            if (!greeting.startsWith(name.replaceAll(" ", "_"))) failures.push(`${client} to ${name} at ${address}`);
          }),
        );
        await Promise.all(probes).finally(() => peer.stop());
      });
      await Promise.all(runs);
    } finally {
      plane.remove();
      plane.close();
    }
    return failures;
  }

  const listCrossing = (clientOverlays: readonly string[]): string[] =>
    clientOverlays.flatMap((client) =>
      [...backends.keys()]
        .filter((name) => !name.startsWith(client))
        .flatMap((name) => VIPS.map((address) => `${client} to ${name} at ${address}`)),
    );

  it("connect all overlays with the nftables data plane, but an internal one only to itself", async () => {
    // The agent lists the containers that have no other network, which are then refused without a timeout.
    for (const [index, address] of ensureContainer(network, 1, "inner", 1).addresses.entries())
      node.nftables.run([`add element inet dcos_overlay confined${index === 0 ? 4 : 6} { ${address} }`]);
    expect(await listFailures(openNftablesDataplane(node, systemClock))).to.have.members(listCrossing(["inner"]));
  });

  it("connect only the host and the backend's own overlay with the socket data plane", async function () {
    const reason = bpfSandboxUnavailable();
    if (reason !== undefined) skipBecause(this, reason);
    const crossing = listCrossing(OVERLAYS);
    const sandbox = openBpfSandbox();
    try {
      expect(await listFailures(openSocketDataplane(sandbox), sandbox.cgroup)).to.have.members(crossing);
    } finally {
      sandbox.close();
    }
  });
});

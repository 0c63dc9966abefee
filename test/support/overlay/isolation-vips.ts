import { expect } from "chai";
import type { Task, TaskPort } from "../../../inventory/task.ts";
import type { Kernel } from "../../../kernel/kernel.ts";
import { SocketDiag } from "../../../kernel/sockets/diag.ts";
import type { Dataplane, DataplaneKind } from "../../../l4lb/dataplane.ts";
import { planServices } from "../../../l4lb/plan.ts";
import type { Service } from "../../../l4lb/service.ts";
import { parseIp } from "../../../lib/address.ts";
import { isEmpty } from "../../../overlay/plan.ts";
import { NamespaceLab } from "../kernel/namespace-lab.ts";
import { createNamespacePeers } from "../kernel/namespace-peers.ts";
import { setBridgedFirewall } from "../l4lb/vip-network.ts";
import { service } from "../l4lb/vip-services.ts";
import { until } from "../wait.ts";
import { buildRestrictedCluster, getHosts } from "./closed-network.ts";
import type { Container } from "./network.ts";
import {
  addServingBridgeContainer,
  addServingMachine,
  addTenantHosts,
  announceTask,
  type Destination,
  ensureTenant,
  expectOutcomes,
  getIsolationServices,
  getNode,
  type Outcome,
  type Probe,
  publishPort,
  reportContainer,
  restrictOverlays,
  TENANT_PORT,
  TENANTS,
  waitForContainers,
} from "./tenant-network.ts";

const VIP = { addresses: ["11.0.0.1", "fd11::1"] };
const HOST_PORT = 8000;
const INTERNAL = { open: {}, red: { closed: true }, blue: { closed: true, internal: true } };

export interface IsolationHarness {
  readonly kind: DataplaneKind;
  /** Skips the suite if the machine lacks the data plane. */
  check?(context: Mocha.Context): void;
  /** Opens the data plane of node 1. If it serves only the processes in a cgroup, also returns that cgroup. */
  open(node: Kernel): { readonly plane: Dataplane; readonly cgroup?: string; close?(): void };
}

/** Declares the tests of virtual IPs and isolated overlays, which all data planes must pass. */
export function isolationVipSuite(harness: IsolationHarness): void {
  let network: NamespaceLab;
  let opened: ReturnType<IsolationHarness["open"]> | undefined;
  let plane: Dataplane;
  let isComplete = true;
  let local: Container;
  let stranger: Container;
  const { peerIn, connectInCgroup, stopPeers } = createNamespacePeers(() => opened?.cgroup);
  const on = (node: number, overlay: string, index?: number) => ensureTenant(network, node, overlay, index);
  const isSocket = harness.kind === "socket";

  const check = (probes: Record<string, Probe>) => expectOutcomes(probes, isSocket ? connectInCgroup : undefined);
  const build = (port: number, backends: readonly Destination[], backendPort = TENANT_PORT): Service[] =>
    VIP.addresses.map((vip, at) => {
      const list = backends.map(({ addresses }) => ({
        ip: parseIp(addresses[at] ?? ""),
        port: backendPort,
        weight: 1,
      }));
      return service(`tcp [${vip}]:${port}`, [], { backends: list, scheduler: "rr" });
    });
  const serve = (...services: Service[][]) =>
    expect(plane.apply(planServices(plane.read(), services.flat())).filter(Boolean)).to.deep.equal([]);
  const share = (container: Container, shared: boolean) =>
    announceTask(network, container, { balance: { shared: String(shared) } });
  const fromEveryNetwork = (port: number, foreign: Outcome, hasStranger = true): Record<string, Probe> => ({
    "own overlay": [on(1, "red"), VIP, "passes", port],
    "host process": [getNode(network, 1), VIP, "passes", port],
    "other isolated overlay": [on(1, "blue"), VIP, foreign, port],
    "open overlay": [on(1, "open"), VIP, foreign, port],
    "local network": [local, VIP, foreign, port],
    // The socket data plane does not serve other machines.
    ...(!isSocket && hasStranger && { stranger: [stranger, VIP, foreign, port] }),
  });
  /** A client that is cut off while it closes repeats its FIN, which a later test would record as blocked. */
  const hasOpenProbes = () =>
    [on(1, "blue"), on(1, "open"), local, stranger].some(({ kernel }) => {
      using sockets = kernel.enter(() => SocketDiag.open());
      return sockets.tcpConnections().some(({ isTimeWait }) => !isTimeWait);
    });

  before(async function () {
    harness.check?.(this);
    network = new NamespaceLab();
    addTenantHosts(network, TENANTS, () => isComplete);
    [local, stranger] = [addServingBridgeContainer(network), addServingMachine(network)];
    const servers = [1, 2].flatMap((node) => [on(node, "red", 2), on(node, "red", 3), on(node, "open", 2)]);
    await waitForContainers(network, [...servers, on(1, "red"), on(1, "blue"), on(1, "open"), on(2, "blue")]);
    opened = harness.open(getNode(network, 1).kernel);
    plane = getIsolationServices(network, 1).follow(opened.plane);
    plane.prepare();
  });
  after(async () => {
    await stopPeers();
    opened?.plane.remove();
    opened?.plane.close();
    opened?.close?.();
    network?.close();
  });

  for (const [node, isBridgeFiltered] of [
    [1, false],
    [1, true],
    [2, true],
  ] as const) {
    const where = `node ${node}${isBridgeFiltered ? ", with bridge netfilter" : ""}`;

    it(`admit other networks only while the service is shared (${where})`, async () => {
      setBridgedFirewall(getNode(network, 1).kernel, isBridgeFiltered);
      const backend = on(node, "red", 2);
      serve(build(1, [backend]));
      await check(fromEveryNetwork(1, "refused"));
      share(backend, true);
      // A backend on another node would reply to the stranger directly, without the translation.
      await check(fromEveryNetwork(1, "passes", node === 1));
      await expectOutcomes({
        "directly from an open overlay": [on(1, "open"), backend, isSocket ? "passes" : "refused"],
        "directly from a stranger": [stranger, backend, "refused"],
        "directly to a neighbor": [on(1, "open"), on(node, "red", 3), "refused"],
      });
      await until(() => !hasOpenProbes(), "the end of the probes' connections");
      share(backend, false);
      await check(fromEveryNetwork(1, "refused"));
    });

    it(`lead out of an isolated overlay (${where})`, async () => {
      serve(build(2, [on(node, "open", 2)]), build(3, [getNode(network, node)]));
      await check({
        "open overlay": [on(1, "red"), VIP, "passes", 2],
        "host service": [on(1, "red"), VIP, "passes", 3],
      });
      const direct = (expected: Outcome) =>
        expectOutcomes({
          "directly to the open overlay": [on(1, "red"), on(node, "open", 2), expected],
          "directly to the host service": [on(1, "red"), getNode(network, node), expected],
          "directly to another container": [on(1, "red"), on(1, "open"), "refused"],
        });
      await direct(isSocket ? "passes" : "refused");
      serve();
      await direct("refused");
    });
  }

  it("treat a backend with a host port as shared", async () => {
    for (const node of [1, 2]) {
      publishPort(network, node, on(node, "red", 3), HOST_PORT);
      announceTask(network, on(node, "red", 3), { host: HOST_PORT });
    }
    serve(build(4, [on(1, "red", 3)]), build(5, [getNode(network, 2)], HOST_PORT));
    await check(fromEveryNetwork(4, "passes"));
    await check(fromEveryNetwork(5, "passes"));
  });

  it("check each connection against the backend that it was given", async () => {
    serve(build(6, [on(2, "open", 2), on(2, "red", 2)]));
    const outcomes = async (overlay: string) =>
      Object.keys(await (await peerIn(on(1, overlay))).probe({ address: "11.0.0.1", port: 6 }, 40)).sort();
    expect(await outcomes("red")).to.deep.equal(["0"]);
    expect(await outcomes("open")).to.deep.equal(["0", "refused"]);
  });

  it("keep a shared connection through a restart, and end it when the service is no longer shared", async () => {
    const backend = on(2, "red", 2);
    serve(build(7, [backend]));
    share(backend, true);
    const open = async (overlay: string) =>
      (await peerIn(on(1, overlay))).open("tcp", { address: "11.0.0.1", port: 7 });
    const [own, foreign] = [await open("red"), await open("blue")];
    // The label changes while the agents are down, and they trust the table until their view is complete.
    isComplete = false;
    for (const node of [1, 2]) getHosts(network).restart(node);
    share(backend, false);
    restrictOverlays(network, TENANTS);
    expect(await foreign.exchange("restarted")).to.equal("restarted");
    plane = getIsolationServices(network, 1).follow(opened?.plane ?? plane);
    plane.read();
    expect(await foreign.exchange("followed")).to.equal("followed");
    isComplete = true;
    getIsolationServices(network, 1).settle();
    expect(await foreign.exchange("revoked")).to.equal("closed");
    expect(await own.exchange("kept")).to.equal("kept");
    expect(isEmpty(getHosts(network).reconcile(1).plan)).to.equal(true);
  });

  if (!isSocket) {
    it("still lead into closed and internal networks, and out of closed ones", async () => {
      restrictOverlays(network, INTERNAL);
      serve(build(8, [on(1, "red", 2)]), build(9, [on(2, "open", 2)]), build(10, [on(2, "blue")]));
      announceTask(network, on(1, "red", 2), { balance: { shared: "true" } });
      await check({ ...fromEveryNetwork(8, "passes"), ...fromEveryNetwork(10, "passes", false) });
      await check({
        "closed to open": [on(1, "red"), VIP, "passes", 9],
        "directly from open to closed": [on(1, "open"), on(1, "red", 2), "prohibited"],
      });
    });

    it("lead out of an internal network only to its project and to shared backends", async () => {
      const [client, backend, host] = [on(1, "blue"), on(2, "open", 2), getNode(network, 1)];
      const onHost = { mode: "host", agent: { id: "S0", addresses: host.addresses } } as const;
      const inProject = { framework: { id: "F-shop", name: "shop" } };
      const expectAccess = (outcome: Outcome) =>
        check({ "another network": [client, VIP, outcome, 11], "a host service": [client, VIP, outcome, 12] });
      const announce = (port: Partial<TaskPort>, overrides: Partial<Task> = {}): void => {
        announceTask(network, backend, port, overrides);
        announceTask(network, host, port, { ...onHost, ...overrides });
      };
      const inShop = { ...INTERNAL, blue: { ...INTERNAL.blue, project: "shop" } };
      restrictOverlays(network, inShop);
      serve(build(11, [backend]), build(12, [host]));
      announce({});
      await expectAccess("dropped");
      reportContainer(network, client, "blue");
      await expectAccess("prohibited");
      announce({ balance: { shared: "true", isImplied: true } });
      await expectAccess("prohibited");
      announce({ balance: { shared: "true" } });
      await expectAccess("passes");
      announce({});
      reportContainer(network, client, "blue", { otherNetworks: [{ network: "bridge", hasGateway: true }] });
      await expectAccess("passes");
      reportContainer(network, client, "blue");
      await expectAccess("prohibited");
      announce({}, inProject);
      await expectAccess("passes");
      expect(isEmpty(getHosts(network).reconcile(1, buildRestrictedCluster(inShop)).plan)).to.equal(true);
    });
  }
}

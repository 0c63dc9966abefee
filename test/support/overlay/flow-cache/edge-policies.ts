import { expect } from "chai";
import type { Kernel } from "../../../../kernel/kernel.ts";
import { systemCall } from "../../../../kernel/system/ffi.ts";
import { parseIp } from "../../../../lib/address.ts";
import type { DenialsBody } from "../../../../policy/api/policy-audit.ts";
import { setEncryption } from "../../combination/cluster.ts";
import { runIn } from "../../kernel/namespace-shell.ts";
import type { ClusterLab } from "../../lab/cluster.ts";
import { atFullLevel, restAtFullLevel } from "../../level.ts";
import { enforcePolicies, type LabContainer } from "../../policy/lab.ts";
import { OUTSIDER } from "../../traffic/encrypted-lab.ts";
import { type FlowPath, MIB, PATTERN, RawFlow, REQUEST } from "../../traffic/raw-flow.ts";
import { encodeEndpoint, type Family, Message, RawSocket, type SocketOption } from "../../traffic/raw-socket.ts";
import { PROBE_MS, retry, until } from "../../wait.ts";
import { countEntries, openLaterFlow, openLaterFlows, PROTOCOLS, waitForNetworks } from "./edge-lab.ts";
import {
  attachBriefly,
  changeBriefly,
  drain,
  expectCut,
  FAMILIES,
  findVeth,
  getClient,
  getServer,
  NODES,
  newPath,
  openCachedFlow,
  openFlow,
  readCacheReport,
  selectAddress,
  settle,
  VIP_PORT,
  vipPath,
} from "./flow-cache-lab.ts";

const TRANSPARENT: Readonly<Record<Family, SocketOption>> = { 4: [0, 19], 6: [41, 75] };
const SECRET = Buffer.from("a message that only the allowed receiver may read");
/** The first range has the ports of {@link newPath}. */
const OPEN_PORTS = ["10000-19999", VIP_PORT].flatMap((ports) => PROTOCOLS.map((protocol) => `${protocol}/${ports}`));
const CLOSED_PORT = 9000;
/** ECONNRESET, or EPIPE if an earlier call has reported the reset. */
const BROKEN_CONNECTION = /reset|errno 32$/i;
/** The time for which a test watches for a datagram that must not arrive. */
const SILENCE_MS = 100;

const close = (name: string) => ({ name, tasks: { name }, ingress: [] });
const allow = (client: string, name: string, ports: readonly string[] = OPEN_PORTS) => ({
  ...close(name),
  ingress: [{ from: [{ name: client }], ports }],
});
/** The client accepts nothing, so the server's packets pass only as replies. */
const POLICIES = [close("client"), allow("client", "server")];
const REVOKED = [close("client"), allow("client", "server", ["tcp/9"])];

/** Checks that edges admit exactly what the policies allow. */
export function describeEdgePolicies(lab: ClusterLab, encryption: "off" | "required"): void {
  const newPaths = (client?: LabContainer, server?: LabContainer) =>
    FAMILIES.map((family) => newPath(lab, family, client, server));
  const openAll = (paths = newPaths()) => openLaterFlows(lab, paths);

  /** Returns flows whose first packets nftables has judged, and later ones. */
  async function openFirstAndLater(): Promise<RawFlow[]> {
    const flows: RawFlow[] = [];
    for (const path of newPaths())
      for (const protocol of PROTOCOLS) flows.push(await openCachedFlow(lab, protocol, path));
    return [...flows, ...(await openAll())];
  }

  function expectRefused(path: FlowPath): void {
    expect(() => openFlow(lab, "tcp", path)).to.throw(/refused/i);
  }

  async function listDenials(outcome: string, port: number): Promise<DenialsBody["denials"]> {
    const { denials }: DenialsBody = JSON.parse(await lab.run(1, "policy denied --json"));
    return denials.filter((denial) => denial.outcome === outcome && denial.port === port);
  }

  /** Declares a task until the end of the test, and waits until both nodes know it. */
  async function declare(node: number, name: string, addresses: readonly string[]): Promise<void> {
    lab.setTasks(node, "brief", [{ id: `${name}-task`, name, addresses }]);
    lab.defer(() => lab.setTasks(node, "brief", []));
    for (const each of NODES)
      await retry(async () =>
        expect(JSON.stringify(await lab.api(each, "/v1/tasks?all=true"))).to.include(`${name}-task`),
      );
  }

  async function attachTask(node: number, name: string): Promise<LabContainer> {
    const container = await attachBriefly(lab, node);
    await declare(node, name, container.addresses);
    return container;
  }

  /** Replaces a container with the task `successor` at the same addresses. */
  async function replace({ node, addresses, detach }: LabContainer): Promise<LabContainer> {
    await detach();
    await declare(node, "successor", addresses);
    // The plugin refuses a reused address until the policy table has forgotten its previous owner.
    return retry(() => attachBriefly(lab, node, addresses));
  }

  /** Sends a datagram with the tuple of a flow on an edge from another namespace. `entry` captures it on its way. */
  async function expectNoImpostor(sender: Kernel, entry: RawSocket): Promise<void> {
    for (const family of FAMILIES) {
      const path = newPath(lab, family);
      const flow = await openLaterFlow(lab, "udp", path);
      const socket = lab.keep(RawSocket.open(sender, "udp", family));
      socket.set(TRANSPARENT[family], 1);
      const source = encodeEndpoint(selectAddress(getClient(lab), family), flow.clientPort);
      systemCall("bind", "bind", socket.fd, source, source.length);
      drain(entry);
      await until(() => {
        socket.sendMessage(new Message(SECRET, encodeEndpoint(path.address, path.port)));
        return drain(entry, SILENCE_MS).includes(SECRET.toString());
      }, "the datagram to reach the host");
      expect(drain(flow.server, SILENCE_MS), `IPv${family}`).to.equal("");
      flow.exchange(1);
    }
  }

  /** Gives the underlay addresses, so that it can be a host's gateway or neighbor. */
  function addOutsider(): Promise<void> {
    const change = (verb: string) =>
      `ip address ${verb} ${OUTSIDER[4]}/24 dev underlay; ip address ${verb} ${OUTSIDER[6]}/64 dev underlay nodad`;
    return changeBriefly(lab, lab.underlay, change("add"), change("del"));
  }

  /** Returns the number of copies of the secret on the underlay while each end of the flows sends one. */
  function countPlaintext(flows: readonly RawFlow[]): number {
    const capture = lab.keep(RawSocket.capture(lab.underlay, "n1"));
    for (const flow of flows) {
      for (const socket of [flow.client, flow.server]) socket.send(SECRET);
      settle(flow);
    }
    return drain(capture).split(SECRET.toString()).length - 1;
  }

  describe(`with policies and encryption ${encryption}`, () => {
    if (encryption === "required") before(() => setEncryption(lab, encryption));
    beforeEach(() => enforcePolicies(lab, POLICIES));
    after(async () => {
      if (encryption === "required") await setEncryption(lab, "off");
      await enforcePolicies(lab, []);
    });

    it("carries the first and later flows past the hosts' IP stacks and conntrack", async () => {
      const countAll = (flow: RawFlow) => Promise.all(NODES.map((node) => countEntries(lab, node, flow)));
      for (const path of newPaths()) {
        for (const protocol of PROTOCOLS) {
          const first = await openFlow(lab, protocol, path).waitUntilCached(lab.kernels);
          first.exchange(3, "server");
          // The next flow needs the server's UDP port. The agents delete the stale entries of a first connection.
          if (protocol === "udp") first.close();
          else await retry(async () => expect(await countAll(first)).to.deep.equal([0, 0]));
          const later = await openLaterFlow(lab, protocol, path);
          later.exchange(3, "server");
          expect(await countAll(later)).to.deep.equal([0, 0]);
        }
      }
    });

    it("refuses another port, and counts the denial", async () => {
      const port = CLOSED_PORT + Number(encryption === "required");
      for (const path of newPaths()) {
        await openAll([path]);
        expectRefused({ ...path, port });
      }
      const denials = await listDenials("refused", port);
      expect(denials.reduce((sum, { count }) => sum + count, 0)).to.equal(FAMILIES.length);
    });

    it("refuses another client, also if it uses the client's address", async () => {
      const neighbor = await attachTask(1, "neighbor");
      for (const path of newPaths()) {
        await openLaterFlow(lab, "tcp", path);
        expectRefused({ ...path, client: neighbor.kernel });
      }
      await expectNoImpostor(neighbor.kernel, lab.keep(RawSocket.capture(lab.host(1), findVeth(lab, neighbor))));
    });

    it("does not let the server start a flow from its own port", async () => {
      for (const family of FAMILIES) {
        const [path, client] = [newPath(lab, family), getClient(lab)];
        await openLaterFlow(lab, "tcp", path);
        const listener = lab.keep(RawSocket.serve(client.kernel, "tcp", family, 0));
        const socket = lab.keep(RawSocket.openAt(path.server, "tcp", family, path.port));
        expect(() => socket.connect(encodeEndpoint(selectAddress(client, family), listener.port))).to.throw(/refused/i);

        const { server } = await openLaterFlow(lab, "udp", path);
        const receiver = lab.keep(RawSocket.serve(client.kernel, "udp", family, 0));
        server.sendMessage(new Message(SECRET, encodeEndpoint(selectAddress(client, family), receiver.port)));
        expect(drain(receiver, SILENCE_MS)).to.equal("");
      }
    });

    it("delivers a fragmented reply, and the error for a closed port", async () => {
      for (const path of newPaths()) {
        const { client, server } = await openLaterFlow(lab, "udp", path);
        const [datagram, buffer] = [PATTERN.subarray(0, 4000), Buffer.alloc(5000)];
        server.send(datagram);
        expect(buffer.subarray(0, client.receive(buffer)).equals(datagram)).to.equal(true);
        server.close();
        client.send(REQUEST);
        expect(() => client.receive(buffer)).to.throw(/refused/i);
      }
    });

    it("leaves virtual IPs working, whose busy connections get leases", async () => {
      for (const family of FAMILIES) {
        const path = vipPath(lab, family);
        for (const flow of await openAll([{ ...newPath(lab, family), port: path.port }])) flow.close();
        const stream = await openCachedFlow(lab, "tcp", path);
        await retry(() => expect(readCacheReport(lab, 1)?.connections).to.be.above(0));
        for (const from of ["client", "server"] as const) stream.transfer(MIB, from);
        (await openCachedFlow(lab, "udp", path)).exchange(3, "server");
      }
    });

    it("keeps flows through an edit, also if the server speaks first, and learns them again", async () => {
      const flows = await openFirstAndLater();
      await enforcePolicies(lab, [close("client"), allow("client", "server", [...OPEN_PORTS, "tcp/9"])]);
      for (const flow of flows) flow.exchange(3, "server");
      for (const flow of flows) await flow.waitUntilCached(lab.kernels);
    });

    it("cuts revoked flows, whichever end speaks first, and learns again when the policy returns", async () => {
      const paths = newPaths();
      const [byServer, byClient] = [await openFirstAndLater(), await openFirstAndLater()];
      for (const flow of await openAll(paths)) flow.close();
      await enforcePolicies(lab, REVOKED);
      expectCut(byServer, "server");
      expectCut(byClient);
      for (const { client } of byClient.filter(({ protocol }) => protocol === "tcp"))
        await retry(() => expect(() => client.send(REQUEST)).to.throw(BROKEN_CONNECTION));
      for (const path of paths) expectRefused(path);
      await enforcePolicies(lab, POLICIES);
      for (const path of paths) {
        openFlow(lab, "tcp", path);
        for (const protocol of PROTOCOLS) await openLaterFlow(lab, protocol, path);
      }
    });

    if (encryption === "off") {
      it("sends plaintext that a capture on the underlay finds", async () => {
        const flows = await openAll();
        expect(countPlaintext(flows)).to.be.at.least(2 * flows.length);
      });
      restAtFullLevel();
    } else {
      it("accepts no plaintext from the LAN", async () => {
        await addOutsider();
        for (const family of FAMILIES) {
          const route = `${selectAddress(getServer(lab), family)} via ${family === 4 ? "10.77.0.2" : "fd77::2"}`;
          await changeBriefly(lab, lab.underlay, `ip route add ${route}`, `ip route del ${route}`);
        }
        await expectNoImpostor(lab.underlay, lab.keep(RawSocket.capture(lab.host(2), "eth0")));
      });

      it("sends no plaintext, also while the WireGuard device is missing", async () => {
        // Without default routes, a packet that misses the tunnel would never appear on the underlay.
        await addOutsider();
        for (const family of FAMILIES) {
          const route = `default via ${OUTSIDER[family]}`;
          await changeBriefly(lab, lab.host(1), `ip route add ${route}`, `ip route del ${route}`);
        }
        const flows = await openAll();
        expect(countPlaintext(flows)).to.equal(0);
        const capture = lab.keep(RawSocket.capture(lab.underlay, "n1"));
        const datagrams = flows.filter(({ protocol }) => protocol === "udp");
        const hasCrossed = ({ client, server }: RawFlow) => {
          drain(client);
          client.send(SECRET);
          const hasArrived = drain(server, 10) !== "";
          expect(drain(capture)).not.to.include(SECRET.toString());
          return hasArrived;
        };
        // A suspended agent cannot replace the device before the first datagrams.
        lab.defer(() => lab.signal(1, "SIGCONT"));
        await lab.signal(1, "SIGSTOP");
        await runIn(lab.host(1), "ip link delete dcos-wg");
        for (let round = 0; round < 10; round++) for (const flow of datagrams) expect(hasCrossed(flow)).to.equal(false);
        await lab.signal(1, "SIGCONT");
        await until(() => datagrams.map(hasCrossed).every(Boolean), "the new device");
        await openAll();
      });
    }

    it("never hides a connection from an audit", async () => {
      const [paths, count] = [newPaths(), 5];
      for (const path of paths) (await openLaterFlow(lab, "tcp", path)).finish();
      await enforcePolicies(lab, [{ ...close("server"), mode: "audit" }]);
      // The client's host has no reason to judge these connections, so its edge shows that the cache is at work.
      for (const path of paths) {
        const receiver = lab.keep(RawSocket.serve(path.server, "udp", parseIp(path.address).family, path.port));
        for (let round = 0; round < count; round++) {
          const flow = await openFlow(lab, "tcp", path).waitUntilCached([lab.host(1)]);
          flow.finish();
          const sender = lab.keep(RawSocket.open(path.client, "udp", flow.family));
          sender.sendMessage(new Message(REQUEST, encodeEndpoint(path.address, path.port)));
          receiver.receiveMessage();
        }
        const audited = await listDenials("audited", path.port);
        expect(audited.map((each) => `${each.protocol} ${each.count}`)).to.have.members(
          PROTOCOLS.map((protocol) => `${protocol} ${count}`),
        );
      }
    });

    it("gives nothing to a task that reuses the address of a removed client", async () => {
      await enforcePolicies(lab, [close("successor"), allow("removed", "server")]);
      const removed = await attachTask(1, "removed");
      // The server's datagrams would make its host take the client's for replies, so each direction has its own flows.
      const [byServer, byClient] = [newPaths(removed), newPaths(removed)];
      const flows = new Map<FlowPath, RawFlow>();
      for (const path of [...byServer, ...byClient]) {
        await openLaterFlow(lab, "tcp", path);
        flows.set(path, await openLaterFlow(lab, "udp", path));
      }
      const { kernel } = await replace(removed);
      const resume = (path: FlowPath) => {
        const { family, clientPort, server } = flows.get(path) as RawFlow;
        const client = lab.keep(RawSocket.openAt(kernel, "udp", family, clientPort));
        client.connect(encodeEndpoint(path.address, path.port));
        return new RawFlow("udp", family, client, server);
      };
      expectCut(byServer.map(resume), "server");
      // The server's node changes its rules shortly after it has listed the new task.
      for (const path of byClient) await retry(() => expectRefused({ ...path, client: kernel }));
      expectCut(byClient.map(resume));
    });

    atFullLevel(() => {
      it("gives nothing to the clients of a removed server whose address another task reuses", async () => {
        await enforcePolicies(lab, [close("successor"), allow("client", "removed")]);
        const removed = await attachTask(2, "removed");
        const paths = newPaths(getClient(lab), removed);
        const flows = (await openAll(paths)).filter(({ protocol }) => protocol === "udp");
        const { kernel } = await replace(removed);
        for (const [index, path] of paths.entries()) {
          const { family, client } = flows[index] as RawFlow;
          expectCut([new RawFlow("udp", family, client, lab.keep(RawSocket.serve(kernel, "udp", family, path.port)))]);
          expect(() => RawFlow.open("tcp", { ...path, server: kernel }, PROBE_MS)).to.throw(/refused|no response/i);
        }
      });
    });

    for (const node of NODES) {
      if (node === 2) restAtFullLevel();
      it(`keeps flows whose server speaks first while the agent of n${node} is dead, and when it returns`, async () => {
        const [probes, busy, idle] = [await openAll(), await openAll(), await openAll()];
        await lab.signal(node, "SIGKILL");
        try {
          for (const probe of probes) {
            await until(async () => {
              probe.exchange(1);
              return (await countEntries(lab, node, probe)) === 1;
            }, "the agent's deadline");
          }
          for (const flow of [...busy, ...probes]) flow.exchange(3, "server");
        } finally {
          await lab.start(node);
        }
        await waitForNetworks(lab, { state: "active" });
        const flows = [...idle, ...busy, ...probes];
        for (const flow of flows) flow.exchange(3, "server");
        for (const flow of flows) await flow.waitUntilCached(lab.kernels);
        await enforcePolicies(lab, REVOKED);
        expectCut(flows, "server");
      });
    }
  });
}

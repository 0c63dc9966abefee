import { expect } from "chai";
import type { ClusterLab } from "../../lab/cluster.ts";
import { byLevel, itAtFullLevel, restAtFullLevel } from "../../level.ts";
import { MIB, RawFlow, REQUEST } from "../../traffic/raw-flow.ts";
import { RawSocket } from "../../traffic/raw-socket.ts";
import { retry } from "../../wait.ts";
import {
  addRules,
  attachBriefly,
  crossPath,
  DROP_INVALID,
  drain,
  expectEstablishedTimeout,
  FAMILIES,
  getClient,
  keepBusy,
  listHooks,
  NODES,
  newPath,
  openCachedFlow,
  openFlow,
  prepareForDatagrams,
  settle,
  useRealFrames,
  verifyChecksums,
  vipPath,
  waitForCacheState,
  waitUntilUncached,
} from "./flow-cache-lab.ts";

/** Checks that cached connections survive changes of the agent and of containers. */
export function describeCacheLifecycle(lab: ClusterLab): void {
  describe("the lifecycle", () => {
    /** Opens connections that break if connection tracking rejects or forgets them. */
    async function openFragileFlows(): Promise<RawFlow[]> {
      const flows: RawFlow[] = [];
      for (const path of FAMILIES.flatMap((family) => [vipPath(lab, family), crossPath(lab, family)]))
        flows.push(await openCachedFlow(lab, "tcp", path));
      return useFlows(flows);
    }

    function useFlows(flows: RawFlow[]): RawFlow[] {
      for (const flow of flows) for (const from of ["server", "client"] as const) flow.transfer(10 * MIB, from);
      return flows;
    }

    async function expectUncached(flows: RawFlow[]): Promise<void> {
      for (const flow of flows) await waitUntilUncached(lab, flow, 1);
      useFlows(flows);
    }

    async function expectCached(flows: RawFlow[]): Promise<void> {
      for (const flow of flows) await flow.waitUntilCached(lab.kernels);
      useFlows(flows);
    }

    /** Switches a node's cache off until the end of the test. */
    async function switchOff(node: number): Promise<void> {
      lab.defer(() => lab.reload(node, { flow_cache: "auto" }));
      await lab.reload(node, { flow_cache: "off" });
      await waitForCacheState(lab, "off", [node]);
    }

    /** Ends the first agent. Returns a function that starts it again, at the latest after the test. */
    async function endAgent(signal: NodeJS.Signals): Promise<() => Promise<void>> {
      await lab.signal(1, signal);
      let started: Promise<void> | undefined;
      const start = () => {
        started ??= lab.start(1);
        return started;
      };
      lab.defer(start);
      return start;
    }

    beforeEach(() => addRules(lab, DROP_INVALID));

    it("keeps connections when the cache is switched off and on", async () => {
      const [idle, busy] = [await openFragileFlows(), await openFragileFlows()];
      await keepBusy(busy, () => switchOff(1));
      await retry(async () => expect(await listHooks(lab, 1)).to.deep.equal([]));
      for (const flow of busy) settle(flow);
      await expectUncached(busy);
      for (const flow of [...idle, ...busy]) await expectEstablishedTimeout(lab, flow);
      await lab.reload(1, { flow_cache: "auto" });
      await expectCached([...idle, ...busy]);
    });

    it("exchanges packets with a peer whose cache is off", async () => {
      await switchOff(2);
      await useRealFrames(lab);
      await verifyChecksums(lab);
      for (const path of FAMILIES.flatMap((family) => [newPath(lab, family), vipPath(lab, family)])) {
        const flow = await openFlow(lab, "tcp", path).waitUntilCached([lab.host(1)]);
        expect(flow.measureRoutedShares([lab.host(2)])[0]).to.be.at.least(1);
        for (const from of ["client", "server"] as const) flow.transfer(2 * MIB, from);
        await openFlow(lab, "udp", path).waitUntilCached([lab.host(1)]);
      }
    });

    itAtFullLevel("delivers a flow to the container that reuses the address of a removed one", async () => {
      const removed = await attachBriefly(lab, 2);
      const paths = FAMILIES.map((family) => newPath(lab, family, getClient(lab), removed));
      const flows = [];
      for (const path of paths) flows.push({ path, flow: await openCachedFlow(lab, "udp", path) });
      await keepBusy(
        flows.map(({ flow }) => flow),
        removed.detach,
      );
      const successor = await attachBriefly(lab, 2, removed.addresses);
      for (const { path, flow } of flows) {
        const server = lab.keep(RawSocket.serve(successor.kernel, "udp", flow.family, path.port));
        await retry(() => {
          drain(flow.client);
          flow.client.send(REQUEST);
          expect(drain(server, 100)).not.to.equal("");
        });
        flow.client.send(REQUEST);
        server.connect(server.receiveMessage().sender);
        const resumed = new RawFlow("udp", flow.family, flow.client, server);
        settle(resumed);
        await prepareForDatagrams(lab, newPath(lab, flow.family, getClient(lab), successor));
        await resumed.waitUntilCached(lab.kernels);
      }
    });

    it("keeps connections when the agent is killed, and takes them over when it starts", async () => {
      const [idle, busy] = [await openFragileFlows(), await openFragileFlows()];
      const start = await endAgent("SIGKILL");
      useFlows(busy);
      await start();
      // The other agent can take ten seconds to release an idle connection.
      for (const flow of idle) await expectEstablishedTimeout(lab, flow, byLevel<readonly number[]>([1], NODES));
      await expectCached([...busy, ...idle]);
    });

    restAtFullLevel();

    it("returns connections to the kernel when the agent stops", async () => {
      const flows = await openFragileFlows();
      const start = await endAgent("SIGTERM");
      for (const flow of flows) expect(flow.measureRoutedShares([lab.host(1)])[0]).to.be.at.least(1);
      useFlows(flows);
      for (const flow of flows) await expectEstablishedTimeout(lab, flow);
      await start();
      await expectCached(flows);
    });

    it("stops caching while the agent is suspended", async () => {
      const flows = await openFragileFlows();
      lab.defer(() => lab.signal(1, "SIGCONT"));
      await lab.signal(1, "SIGSTOP");
      await expectUncached(flows);
      await lab.signal(1, "SIGCONT");
      await lab.agree([1, 2], 2);
      await expectCached(flows);
    });

    it("stops caching if a killed agent stays down", async () => {
      const flows = await openFragileFlows();
      lab.defer(() => lab.agree([1, 2], 2));
      await endAgent("SIGKILL");
      await expectUncached(flows);
    });
  });
}

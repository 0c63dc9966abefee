import { expect } from "chai";
import { DROP_INVALID, drain, FAMILIES, type FlowCacheLab, keepBusy, settle } from "./flow-cache-lab.ts";
import { restAtFullLevel } from "./level.ts";
import { MIB, RawFlow, REQUEST } from "./raw-flow.ts";
import { RawSocket } from "./raw-socket.ts";
import { retry } from "./wait.ts";

/** Checks that cached connections survive changes of the agent and of containers. */
export function describeCacheLifecycle(getLab: () => FlowCacheLab): void {
  describe("the lifecycle", () => {
    let lab: FlowCacheLab;
    before(() => {
      lab = getLab();
    });

    /** Opens connections that break if connection tracking rejects or forgets them. */
    async function openFragileFlows(): Promise<RawFlow[]> {
      const flows: RawFlow[] = [];
      for (const family of FAMILIES) flows.push(await lab.cache("tcp", lab.vipPath(family)));
      return useFlows(flows);
    }

    function useFlows(flows: RawFlow[]): RawFlow[] {
      for (const flow of flows) for (const from of ["server", "client"] as const) flow.transfer(10 * MIB, from);
      return flows;
    }

    async function expectUncached(flows: RawFlow[]): Promise<void> {
      for (const flow of flows) await lab.waitUntilUncached(flow, 1);
      useFlows(flows);
    }

    async function expectCached(flows: RawFlow[]): Promise<void> {
      for (const flow of flows) await flow.waitUntilCached(lab.hosts);
      useFlows(flows);
    }

    /** Switches a node's cache off until the end of the test. */
    async function switchOff(node: number): Promise<void> {
      lab.defer(() => lab.reload(node, { flow_cache: "auto" }));
      await lab.reload(node, { flow_cache: "off" });
      await lab.waitForState("off", [node]);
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

    beforeEach(() => lab.addRules(DROP_INVALID));

    it("keeps connections when the cache is switched off and on", async () => {
      const [idle, busy] = [await openFragileFlows(), await openFragileFlows()];
      await keepBusy(busy, () => switchOff(1));
      await retry(async () => expect(await lab.listHooks(1)).to.deep.equal([]));
      for (const flow of busy) settle(flow);
      await expectUncached(busy);
      for (const flow of [...idle, ...busy]) await lab.expectEstablishedTimeout(flow);
      await lab.reload(1, { flow_cache: "auto" });
      await expectCached([...idle, ...busy]);
    });

    it("exchanges packets with a peer whose cache is off", async () => {
      await switchOff(2);
      await lab.useRealFrames();
      await lab.verifyChecksums();
      for (const path of FAMILIES.flatMap((family) => [lab.newPath(family), lab.vipPath(family)])) {
        const flow = await lab.connect("tcp", path).waitUntilCached([lab.host(1)]);
        expect(flow.measureRoutedShares([lab.host(2)])[0]).to.be.at.least(1);
        for (const from of ["client", "server"] as const) flow.transfer(2 * MIB, from);
        await lab.connect("udp", path).waitUntilCached([lab.host(1)]);
      }
    });

    it("delivers a flow to the container that reuses the address of a removed one", async () => {
      const removed = await lab.attachBriefly(2);
      const paths = FAMILIES.map((family) => lab.newPath(family, lab.client, removed));
      const flows = [];
      for (const path of paths) flows.push({ path, flow: await lab.cache("udp", path) });
      await keepBusy(
        flows.map(({ flow }) => flow),
        removed.detach,
      );
      const successor = await lab.attachBriefly(2, removed.addresses);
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
        await lab.prepareForDatagrams(lab.newPath(flow.family, lab.client, successor));
        await resumed.waitUntilCached(lab.hosts);
      }
    });

    it("keeps connections when the agent is killed, and takes them over when it starts", async () => {
      const [idle, busy] = [await openFragileFlows(), await openFragileFlows()];
      const start = await endAgent("SIGKILL");
      useFlows(busy);
      await start();
      for (const flow of idle) await lab.expectEstablishedTimeout(flow);
      await expectCached([...busy, ...idle]);
    });

    restAtFullLevel();

    it("returns connections to the kernel when the agent stops", async () => {
      const flows = await openFragileFlows();
      const start = await endAgent("SIGTERM");
      for (const flow of flows) expect(flow.measureRoutedShares([lab.host(1)])[0]).to.be.at.least(1);
      useFlows(flows);
      for (const flow of flows) await lab.expectEstablishedTimeout(flow);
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

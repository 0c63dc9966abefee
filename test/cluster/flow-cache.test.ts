import { writeFileSync } from "node:fs";
import { expect } from "chai";
import type { TrafficReport } from "../../diagnosis/traffic/report.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import {
  attachBriefly,
  crossPath,
  drain,
  expectCut,
  FAMILIES,
  findTracked,
  getClient,
  keepBusy,
  listHooks,
  NODES,
  newPath,
  openCachedFlow,
  openFlow,
  readCacheReport,
  selectAddress,
  settle,
  useFlowCacheLab,
  vipPath,
  waitForPath,
  waitUntilReleased,
} from "../support/overlay/flow-cache/flow-cache-lab.ts";
import { describeCacheLifecycle } from "../support/overlay/flow-cache/flow-cache-lifecycle.ts";
import { describeCachedFiltering } from "../support/overlay/flow-cache/flow-cache-netfilter.ts";
import { describeCachedPackets } from "../support/overlay/flow-cache/flow-cache-packets.ts";
import type { LabContainer } from "../support/policy/lab.ts";
import { enforcePolicies } from "../support/policy/lab.ts";
import { type FlowPath, MIB, type RawFlow, REQUEST } from "../support/traffic/raw-flow.ts";
import { RawSocket } from "../support/traffic/raw-socket.ts";
import { HANG_MS, retry, TEST_LIMIT_MS, until } from "../support/wait.ts";

const OPEN = { name: "server", tasks: { name: "server" }, ingress: [{ from: [{ name: "client" }] }] };
const SECRET = Buffer.from("a message that must not cross the underlay in plaintext");

describeLab("the flow cache", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useFlowCacheLab();

  /** Returns a cached TCP connection and a cached UDP flow on each path. */
  async function cacheAll(paths: readonly FlowPath[]): Promise<RawFlow[]> {
    const flows: RawFlow[] = [];
    for (const path of paths)
      for (const protocol of ["tcp", "udp"] as const) flows.push(await openCachedFlow(lab, protocol, path));
    return flows;
  }

  describeCachedPackets(lab);
  describeCachedFiltering(lab);

  describe("a change of access", () => {
    it("cuts flows before a policy change reports success", async () => {
      lab.defer(() => enforcePolicies(lab, []));
      await enforcePolicies(lab, [OPEN]);
      const flows = await cacheAll(FAMILIES.flatMap((family) => [newPath(lab, family), vipPath(lab, family)]));
      const file = lab.path(1, "revoked.json");
      writeFileSync(file, JSON.stringify({ ...OPEN, ingress: [] }));
      await keepBusy(flows, () => lab.command(1, "policy", "apply", file, "--wait", String(HANG_MS / 1000)));
      expectCut(flows);
    });

    it("cuts the flows of a removed backend, and moves UDP to the remaining one", async () => {
      const path = { ...newPath(lab, 4), address: "11.9.9.10" };
      const ports = ["tcp", "udp"].map((protocol) => ({
        container: path.port,
        protocol,
        vips: [`${path.address}:${path.port}`],
      }));
      const declare = (name: string, backend: LabContainer) =>
        lab.setTasks(2, "moving", [{ name, addresses: [selectAddress(backend, 4)], ports }]);
      const [removed, remaining] = [await attachBriefly(lab, 2), await attachBriefly(lab, 2)];
      lab.defer(() => lab.setTasks(2, "moving", []));
      declare("removed", removed);
      await waitForPath({ ...path, server: removed.kernel });
      const flows = await cacheAll([{ ...path, server: removed.kernel }]);
      const receiver = lab.keep(RawSocket.serve(remaining.kernel, "udp", 4, path.port));
      const countStale = async () => {
        const entries = await Promise.all(flows.map((flow) => findTracked(lab, flow, 1)));
        return entries.filter((entry) => entry?.backend === selectAddress(removed, 4)).length;
      };
      expect(await countStale()).to.equal(flows.length);
      await keepBusy(flows, async () => {
        declare("remaining", remaining);
        await until(async () => (await countStale()) === 0, "the deletion of the entries");
        // The response shows that the agent has finished the step that deleted the entries.
        await lab.api(1, "/v1/vips");
      });
      expectCut(flows);
      await until(() => {
        flows[1]?.client.send(REQUEST);
        return drain(receiver) !== "";
      }, "a datagram at the remaining backend");
    });

    restAtFullLevel();

    it("cuts flows as soon as a node reports that their network is isolated", async () => {
      await lab.command(1, "network", "create", "late", "--open", "--ipv6");
      const server = await retry(() => attachBriefly(lab, 2, [], { overlay: "late" }));
      await waitForPath(newPath(lab, 4, getClient(lab), server));
      const flows = await cacheAll(FAMILIES.map((family) => newPath(lab, family, getClient(lab), server)));
      await keepBusy(flows, async () => {
        await lab.command(1, "network", "update", "late", "--isolated");
        await retry(() =>
          expect(() => openFlow(lab, "tcp", newPath(lab, 4, getClient(lab), server))).to.throw(/refused/i),
        );
        await lab.api(1, "/v1/vips");
        await lab.api(2, "/v1/vips");
      });
      expectCut(flows);
    });

    it("sends no plaintext once encryption is required, and caches in either mode", async () => {
      const flows = await cacheAll(FAMILIES.flatMap((family) => [newPath(lab, family), crossPath(lab, family)]));
      /** Returns the number of copies of the secret on the underlay while each end sends one. */
      const countPlaintext = () => {
        const capture = lab.keep(RawSocket.capture(lab.underlay, "n1"));
        for (const flow of flows) {
          flow.client.send(SECRET);
          flow.server.send(SECRET);
          settle(flow);
        }
        return drain(capture).split(SECRET.toString()).length - 1;
      };
      expect(countPlaintext()).to.be.at.least(2 * flows.length);
      lab.defer(() => lab.command(1, "encryption", "set", "off"));
      await keepBusy(flows, () => lab.command(1, "encryption", "set", "required"));
      expect(countPlaintext()).to.equal(0);
      for (const flow of flows) await flow.waitUntilCached(lab.kernels);
      expect(countPlaintext()).to.equal(0);
      await lab.command(1, "encryption", "set", "off");
      for (const flow of flows) await flow.waitUntilCached(lab.kernels);
    });
  });

  describe("the reports", () => {
    it("show the cache in the status and in a trace", async () => {
      const path = newPath(lab, 4);
      const flow = await openCachedFlow(lab, "tcp", vipPath(lab, 4));
      lab.keep(RawSocket.serve(path.server, "tcp", 4, path.port));
      await keepBusy([flow], async () => {
        await retry(() => expect(readCacheReport(lab, 1)?.connections).to.be.above(0));
        await retry(async () =>
          expect((await lab.tryCommand(1, "status", "--verbose")).stdout).to.match(/^flow cache +active/m),
        );
        const trace = await lab.command(1, "trace", "--from", getClient(lab).netns, `${path.address}:${path.port}`);
        expect(trace).to.match(/flow cache/);
      });
    });

    restAtFullLevel();

    it("count the bytes of cached flows once", async () => {
      const paths = FAMILIES.flatMap((family) => [newPath(lab, family), crossPath(lab, family)]);
      const [sent, received] = [400 * MIB, 200 * MIB];
      for (const path of paths) {
        const flow = await openCachedFlow(lab, "tcp", path);
        flow.transfer(sent, "client", false);
        flow.transfer(received, "server", false);
      }
      const expectBytes = async () => {
        const options = ["--json", "--minutes", "60", "--limit", "1000"];
        const { pairs }: TrafficReport = JSON.parse(await lab.command(1, "traffic", ...options));
        for (const path of paths) {
          const pair = pairs.find(({ port }) => port === path.port);
          expect(pair?.sentBytes).to.be.closeTo(sent, 0.15 * sent);
          expect(pair?.receivedBytes).to.be.closeTo(received, 0.15 * received);
        }
      };
      await retry(expectBytes);
      await waitUntilReleased(lab);
      await expectBytes();
    });
  });

  describeCacheLifecycle(lab);

  // This suite comes last, because it destroys the lab's network.
  describe("cleanup", () => {
    it("removes the programs of a killed agent", async () => {
      await openCachedFlow(lab, "tcp", newPath(lab, 4));
      for (const node of NODES) await lab.signal(node, "SIGKILL");
      expect(await listHooks(lab, 1)).to.include("eth0");
      await lab.command(1, "cleanup", "--force", "--cni-bin-dir", lab.path(1, "none"));
      expect(await listHooks(lab, 1)).to.deep.equal([]);
    });
  });
});

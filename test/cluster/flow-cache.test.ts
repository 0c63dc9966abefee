import { writeFileSync } from "node:fs";
import { expect } from "chai";
import type { TrafficReport } from "../../diagnosis/traffic/report.ts";
import {
  drain,
  expectCut,
  FAMILIES,
  type FlowCacheLab,
  keepBusy,
  NODES,
  selectAddress,
  settle,
  useFlowCacheLab,
} from "../support/flow-cache-lab.ts";
import { describeCacheLifecycle } from "../support/flow-cache-lifecycle.ts";
import { describeCachedFiltering } from "../support/flow-cache-netfilter.ts";
import { describeCachedPackets } from "../support/flow-cache-packets.ts";
import { describeLab } from "../support/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import type { LabContainer } from "../support/policy-lab.ts";
import { type FlowPath, MIB, type RawFlow, REQUEST } from "../support/raw-flow.ts";
import { RawSocket } from "../support/raw-socket.ts";
import { HANG_MS, retry, TEST_LIMIT_MS, until } from "../support/wait.ts";

const OPEN = { name: "server", tasks: { name: "server" }, ingress: [{ from: [{ name: "client" }] }] };
const SECRET = Buffer.from("a message that must not cross the underlay in plaintext");

describeLab("the flow cache", function () {
  this.timeout(TEST_LIMIT_MS);
  const getLab = useFlowCacheLab();
  let lab: FlowCacheLab;
  before(() => {
    lab = getLab();
  });

  /** Returns a cached TCP connection and a cached UDP flow on each path. */
  async function cacheAll(paths: readonly FlowPath[]): Promise<RawFlow[]> {
    const flows: RawFlow[] = [];
    for (const path of paths)
      for (const protocol of ["tcp", "udp"] as const) flows.push(await lab.cache(protocol, path));
    return flows;
  }

  describeCachedPackets(getLab);
  describeCachedFiltering(getLab);

  describe("a change of access", () => {
    it("cuts flows before a policy change reports success", async () => {
      lab.defer(() => lab.enforce([]));
      await lab.enforce([OPEN]);
      const flows = await cacheAll(FAMILIES.flatMap((family) => [lab.newPath(family), lab.vipPath(family)]));
      const file = lab.path(1, "revoked.json");
      writeFileSync(file, JSON.stringify({ ...OPEN, ingress: [] }));
      await keepBusy(flows, () => lab.command(1, "policy", "apply", file, "--wait", String(HANG_MS / 1000)));
      expectCut(flows);
    });

    it("cuts the flows of a removed backend, and moves UDP to the remaining one", async () => {
      const path = { ...lab.newPath(4), address: "11.9.9.10" };
      const ports = ["tcp", "udp"].map((protocol) => ({
        container: path.port,
        protocol,
        vips: [`${path.address}:${path.port}`],
      }));
      const declare = (name: string, backend: LabContainer) =>
        lab.setTasks(2, "moving", [{ name, addresses: [selectAddress(backend, 4)], ports }]);
      const [removed, remaining] = [await lab.attachBriefly(2), await lab.attachBriefly(2)];
      lab.defer(() => lab.setTasks(2, "moving", []));
      declare("removed", removed);
      await lab.waitForPath({ ...path, server: removed.kernel });
      const flows = await cacheAll([{ ...path, server: removed.kernel }]);
      const receiver = lab.keep(RawSocket.serve(remaining.kernel, "udp", 4, path.port));
      const countStale = async () => {
        const entries = await Promise.all(flows.map((flow) => lab.findTracked(flow, 1)));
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
      const server = await retry(() => lab.attachBriefly(2, [], { overlay: "late" }));
      await lab.waitForPath(lab.newPath(4, lab.client, server));
      const flows = await cacheAll(FAMILIES.map((family) => lab.newPath(family, lab.client, server)));
      await keepBusy(flows, async () => {
        await lab.command(1, "network", "update", "late", "--isolated");
        await retry(() => expect(() => lab.connect("tcp", lab.newPath(4, lab.client, server))).to.throw(/refused/i));
        await lab.api(1, "/v1/vips");
        await lab.api(2, "/v1/vips");
      });
      expectCut(flows);
    });

    it("sends no plaintext once encryption is required, and caches again when it is off", async () => {
      const flows = await cacheAll(FAMILIES.map((family) => lab.newPath(family)));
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
      await lab.waitForState("suspended");
      for (const flow of flows) flow.exchange(200);
      expect(countPlaintext()).to.equal(0);
      await lab.command(1, "encryption", "set", "off");
      for (const flow of flows) await flow.waitUntilCached(lab.hosts);
    });
  });

  describe("the reports", () => {
    it("show the cache in the status and in a trace", async () => {
      const path = lab.newPath(4);
      const flow = await lab.cache("tcp", path);
      lab.keep(RawSocket.serve(path.server, "tcp", 4, path.port));
      await keepBusy([flow], async () => {
        await retry(async () => expect((await lab.tryCommand(1, "status")).stdout).to.match(/^flow cache +active/m));
        const trace = await lab.command(1, "trace", "--from", lab.client.netns, `${path.address}:${path.port}`);
        expect(trace).to.match(/flow cache/);
      });
    });

    restAtFullLevel();

    it("count the bytes of cached flows once", async () => {
      const paths = [lab.newPath(4), lab.newPath(6)];
      const [sent, received] = [400 * MIB, 200 * MIB];
      for (const path of paths) {
        const flow = await lab.cache("tcp", path);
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
      await lab.waitForState("idle");
      await expectBytes();
    });
  });

  describeCacheLifecycle(getLab);

  // This suite comes last, because it destroys the lab's network.
  describe("cleanup", () => {
    it("removes the programs of a killed agent", async () => {
      await lab.cache("tcp", lab.newPath(4));
      for (const node of NODES) await lab.signal(node, "SIGKILL");
      expect(await lab.listHooks(1)).to.include("eth0");
      await lab.command(1, "cleanup", "--force", "--cni-bin-dir", lab.path(1, "none"));
      expect(await lab.listHooks(1)).to.deep.equal([]);
    });
  });
});

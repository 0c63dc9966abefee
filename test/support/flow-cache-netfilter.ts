import { expect } from "chai";
import {
  DROP_INVALID,
  expectCut,
  FAMILIES,
  type FlowCacheLab,
  keepBusy,
  LEASE_END_MS,
  NODES,
} from "./flow-cache-lab.ts";
import { casesByLevel, restAtFullLevel } from "./level.ts";
import { runIn } from "./namespace-shell.ts";
import { type End, MIB, type RawFlow } from "./raw-flow.ts";
import { retry, until } from "./wait.ts";

/** After 2 to 4 GiB, a sequence number looks older than the last one that connection tracking saw. */
const WRAPPING_BYTES = 2600 * MIB;
/** The kernel's default timeouts after an RST, and the longest one after a FIN. */
const [CLOSE_SECONDS, FIN_SECONDS] = [10, 120];
/** Well above the time after which the agent releases an idle connection. */
const SHORT_UNACKNOWLEDGED_SECONDS = 40;

/** Checks that firewalls and connection tracking work with cached flows. */
export function describeCachedFiltering(getLab: () => FlowCacheLab): void {
  let lab: FlowCacheLab;
  before(() => {
    lab = getLab();
  });

  async function expectForgottenWithin(seconds: number, flow: RawFlow): Promise<void> {
    for (const node of NODES)
      await retry(async () =>
        expect((await lab.findTracked(flow, node))?.seconds ?? 0, `n${node}`).to.be.at.most(seconds),
      );
  }

  for (const family of FAMILIES) {
    describe(`a firewall over IPv${family}`, () => {
      it("keeps a port closed between containers that have a cached flow", async () => {
        const closed = lab.newPath(family);
        await lab.addRules(`tcp dport ${closed.port} reject with tcp reset`, { hosts: [lab.host(2)] });
        await lab.cache("tcp", lab.newPath(family));
        expect(() => lab.connect("tcp", closed)).to.throw(/refused/i);
      });

      it("passes a connection by its state", async () => {
        const path = lab.newPath(family);
        // Bridge netfilter also shows neighbor discovery to the forward hook.
        await lab.addRules(
          `ct state established accept; ct state new tcp dport ${path.port} accept; meta l4proto tcp drop`,
        );
        (await lab.cache("tcp", path)).transfer(5 * MIB);
      });

      it("keeps an isolated overlay closed beside its cached flow to a virtual IP", async () => {
        const isolated = await lab.attachBriefly(1, [], { overlay: "shut" });
        const path = lab.vipPath(family, isolated);
        await lab.waitForPath(path);
        (await lab.cache("tcp", path)).transfer(MIB);
        const direct = { ...lab.newPath(family, isolated), port: path.port };
        expect(() => lab.connect("tcp", direct)).to.throw(/refused/i);
      });

      it("accepts the packets that return to the kernel after a lease", async () => {
        await lab.addRules(DROP_INVALID);
        const flow = await lab.cache("tcp", lab.newPath(family));
        flow.transfer(20 * MIB);
        await Bun.sleep(LEASE_END_MS);
        flow.transfer(20 * MIB);
      });

      it("sees the end of a connection by FIN", async () => {
        await lab.addRules(DROP_INVALID);
        const flow = await lab.cache("tcp", lab.newPath(family));
        flow.transfer(20 * MIB);
        flow.finish();
        for (const node of NODES)
          expect((await lab.findTracked(flow, node))?.state).to.be.oneOf(["TIME_WAIT", "LAST_ACK"]);
      });

      it("keeps the entry of a busy UDP flow alive", async () => {
        const flow = await lab.cache("udp", lab.newPath(family));
        const before = await lab.findTracked(flow, 1);
        // Only a packet that passes through the kernel applies the new timeout.
        for (const name of ["udp_timeout", "udp_timeout_stream"]) lab.setConntrack(name, 5000);
        await until(async () => {
          await flow.waitUntilCached(lab.hosts);
          return ((await lab.findTracked(flow, 1))?.seconds ?? 0) > 1000;
        }, "a refresh of the entry");
        expect((await lab.findTracked(flow, 1))?.id).to.equal(before?.id);
      });
    });
  }

  describe("a firewall", () => {
    it("cuts running flows with a new rule within one lease", async () => {
      const flows: RawFlow[] = [];
      for (const family of FAMILIES)
        for (const protocol of ["tcp", "udp"] as const) flows.push(await lab.cache(protocol, lab.newPath(family)));
      await keepBusy(flows, async () => {
        await lab.addRules(`th sport { ${flows.map(({ clientPort }) => clientPort)} } drop`, { hosts: [lab.host(2)] });
        await Bun.sleep(LEASE_END_MS);
      });
      expectCut(flows);
    });

    it("passes the tunnel if it opens the VXLAN port by state", async () => {
      const rules = "ct state established accept; ct state new udp dport 64000 accept; udp dport 64000 drop";
      await lab.addRules(rules, { hook: "input" });
      (await lab.cache("tcp", lab.newPath(4))).transfer(MIB);
    });

    for (const [family, target, from] of casesByLevel<readonly [4 | 6, "newPath" | "vipPath", End]>(
      [
        [4, "vipPath", "client"],
        [6, "newPath", "server"],
      ],
      (_, index) => index === 0,
    )) {
      it(`passes the ${from}'s RST after 2.5 GiB over IPv${family}, and forgets the connection`, async () => {
        await lab.addRules(DROP_INVALID);
        const flow = await lab.cache("tcp", lab[target](family));
        flow.transfer(WRAPPING_BYTES, from, false);
        flow.reset(from);
        await expectForgottenWithin(CLOSE_SECONDS, flow);
      });
    }
  });

  describe("connection tracking", () => {
    it("keeps its host-wide settings", async () => {
      await lab.cache("tcp", lab.newPath(4));
      const list = "cd /proc/sys/net/netfilter; grep . nf_conntrack_tcp_* nf_conntrack_udp_* nf_conntrack_checksum";
      const defaults = await runIn(lab.createNamespace("defaults").kernel, list);
      for (const host of lab.hosts) expect(await runIn(host, list)).to.equal(defaults);
    });

    it("keeps idle connections for days, and ended ones only briefly", async () => {
      await lab.addRules(DROP_INVALID);
      const open = async (from: End) => {
        const flows: RawFlow[] = [];
        for (const path of FAMILIES.flatMap((family) => [lab.newPath(family), lab.vipPath(family)])) {
          const flow = await lab.cache("tcp", path);
          flow.transfer(5 * MIB, from);
          flows.push(flow);
        }
        return flows;
      };
      const idle = [...(await open("client")), ...(await open("server"))];
      const [finished, aborted] = [await open("client"), await open("server")];
      // These connections end after their lease, but before the agent releases them.
      await Bun.sleep(LEASE_END_MS);
      for (const flow of finished) flow.finish();
      for (const flow of aborted) flow.reset("server");
      await lab.waitForState("idle");
      for (const flow of idle) await lab.expectEstablishedTimeout(flow);
      for (const flow of finished) await expectForgottenWithin(FIN_SECONDS, flow);
      for (const flow of aborted) await expectForgottenWithin(CLOSE_SECONDS, flow);
      for (const flow of idle) {
        flow.exchange(3, "server");
        await lab.expectEstablishedTimeout(flow);
      }
    });

    restAtFullLevel();

    it("passes a server's message through a virtual IP after the timeout of unacknowledged data", async () => {
      await lab.addRules(DROP_INVALID);
      for (const name of ["unacknowledged", "max_retrans"])
        lab.setConntrack(`tcp_timeout_${name}`, SHORT_UNACKNOWLEDGED_SECONDS);
      const flows: RawFlow[] = [];
      for (const family of FAMILIES) flows.push(await lab.cache("tcp", lab.vipPath(family)));
      for (const _ of [1, 2, 3]) {
        await Bun.sleep(LEASE_END_MS);
        for (const flow of flows) flow.transfer(5 * MIB);
      }
      await Bun.sleep(1000 * (SHORT_UNACKNOWLEDGED_SECONDS + 2));
      for (const flow of flows) flow.exchange(1, "server");
    });
  });
}

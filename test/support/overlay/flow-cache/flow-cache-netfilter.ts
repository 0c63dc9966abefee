import { expect } from "chai";
import { runIn } from "../../kernel/namespace-shell.ts";
import type { ClusterLab } from "../../lab/cluster.ts";
import { casesByLevel, itAtFullLevel, restAtFullLevel } from "../../level.ts";
import { type End, MIB, type RawFlow } from "../../traffic/raw-flow.ts";
import { retry, until } from "../../wait.ts";
import {
  addRules,
  attachBriefly,
  crossPath,
  DROP_INVALID,
  expectCut,
  expectEstablishedTimeout,
  FAMILIES,
  findTracked,
  keepBusy,
  LEASE_END_MS,
  NODES,
  newPath,
  openCachedFlow,
  openFlow,
  setConntrack,
  vipPath,
  waitForCacheState,
  waitForPath,
  waitUntilReleased,
  waitUntilUncached,
} from "./flow-cache-lab.ts";

/** After 2 to 4 GiB, a sequence number looks older than the last one that connection tracking saw. */
const WRAPPING_BYTES = 2600 * MIB;
/** The kernel's default timeouts after an RST, and the longest one after a FIN. */
const [CLOSE_SECONDS, FIN_SECONDS] = [10, 120];
/** Well above the time after which the agent releases an idle connection. */
const SHORT_UNACKNOWLEDGED_SECONDS = 40;
/** The interval at which the agent counts the traffic of edges. */
const SWEEP_MS = 10_000;

/** Checks that firewalls and connection tracking work with cached flows. */
export function describeCachedFiltering(lab: ClusterLab): void {
  async function expectForgottenWithin(seconds: number, flow: RawFlow): Promise<void> {
    for (const node of NODES)
      await retry(async () =>
        expect((await findTracked(lab, flow, node))?.seconds ?? 0, `n${node}`).to.be.at.most(seconds),
      );
  }

  for (const family of casesByLevel(FAMILIES, (each) => each === 4)) {
    describe(`a firewall over IPv${family}`, () => {
      it("closes a port between containers whose flow was cached", async () => {
        const flow = await openCachedFlow(lab, "tcp", newPath(lab, family));
        const closed = newPath(lab, family);
        await addRules(lab, `tcp dport ${closed.port} reject with tcp reset`, { hosts: [lab.host(2)] });
        expect(() => openFlow(lab, "tcp", closed)).to.throw(/refused/i);
        await waitUntilUncached(lab, flow, 2);
      });

      it("passes a connection that had a lease by its state", async () => {
        const flow = await openCachedFlow(lab, "tcp", crossPath(lab, family));
        flow.transfer(5 * MIB);
        // Bridge netfilter also shows neighbor discovery to the forward hook.
        await addRules(lab, "ct state established accept; meta l4proto tcp drop");
        await waitForCacheState(lab, "suspended");
        for (const from of ["server", "client"] as const) flow.transfer(5 * MIB, from);
      });

      it("keeps an isolated overlay closed beside its cached flow to a virtual IP", async () => {
        const isolated = await attachBriefly(lab, 1, [], { overlay: "shut" });
        const path = vipPath(lab, family, isolated);
        await waitForPath(path);
        (await openCachedFlow(lab, "tcp", path)).transfer(MIB);
        const direct = { ...newPath(lab, family, isolated), port: path.port };
        expect(() => openFlow(lab, "tcp", direct)).to.throw(/refused/i);
      });

      it("accepts the packets that return to the kernel after a lease", async () => {
        await addRules(lab, DROP_INVALID);
        const flow = await openCachedFlow(lab, "tcp", crossPath(lab, family));
        flow.transfer(20 * MIB);
        await Bun.sleep(LEASE_END_MS);
        flow.transfer(20 * MIB);
      });

      it("sees the end of a connection by FIN", async () => {
        await addRules(lab, DROP_INVALID);
        const flow = await openCachedFlow(lab, "tcp", crossPath(lab, family));
        flow.transfer(20 * MIB);
        flow.finish();
        for (const node of NODES)
          expect((await findTracked(lab, flow, node))?.state).to.be.oneOf(["TIME_WAIT", "LAST_ACK"]);
      });

      it("keeps the entry of a busy UDP flow alive", async () => {
        const flow = await openCachedFlow(lab, "udp", crossPath(lab, family));
        const before = await findTracked(lab, flow, 1);
        // Only a packet that passes through the kernel applies the new timeout.
        for (const name of ["udp_timeout", "udp_timeout_stream"]) setConntrack(lab, name, 5000);
        await until(async () => {
          await flow.waitUntilCached(lab.kernels);
          return ((await findTracked(lab, flow, 1))?.seconds ?? 0) > 1000;
        }, "a refresh of the entry");
        expect((await findTracked(lab, flow, 1))?.id).to.equal(before?.id);
      });
    });
  }

  describe("a firewall", () => {
    it("cuts running flows with a new rule within one lease", async () => {
      const flows: RawFlow[] = [];
      for (const family of FAMILIES)
        for (const protocol of ["tcp", "udp"] as const)
          flows.push(await openCachedFlow(lab, protocol, crossPath(lab, family)));
      await keepBusy(flows, async () => {
        await addRules(lab, `th sport { ${flows.map(({ clientPort }) => clientPort)} } drop`, { hosts: [lab.host(2)] });
        await Bun.sleep(LEASE_END_MS);
      });
      expectCut(flows);
    });

    it("passes the tunnel if it opens the VXLAN port by state", async () => {
      const rules = "ct state established accept; ct state new udp dport 64000 accept; udp dport 64000 drop";
      await addRules(lab, rules, { hook: "input" });
      (await openCachedFlow(lab, "tcp", newPath(lab, 4))).transfer(MIB);
    });

    for (const [family, target, from] of casesByLevel<readonly [4 | 6, typeof vipPath, End]>(
      [
        [4, vipPath, "client"],
        [6, crossPath, "server"],
      ],
      (_, index) => index === 0,
    )) {
      it(`passes the ${from}'s RST after 2.5 GiB over IPv${family}, and forgets the connection`, async () => {
        await addRules(lab, DROP_INVALID);
        const flow = await openCachedFlow(lab, "tcp", target(lab, family));
        flow.transfer(WRAPPING_BYTES, from, false);
        flow.reset(from);
        await expectForgottenWithin(CLOSE_SECONDS, flow);
      });
    }
  });

  describe("connection tracking", () => {
    it("keeps its host-wide settings", async () => {
      await openCachedFlow(lab, "tcp", crossPath(lab, 4));
      const list = "cd /proc/sys/net/netfilter; grep . nf_conntrack_tcp_* nf_conntrack_udp_* nf_conntrack_checksum";
      const defaults = await runIn(lab.createNamespace("defaults").kernel, list);
      // The agent makes this change with or without the cache.
      const expected = defaults.replace("close_wait:60", "close_wait:3600");
      for (const host of lab.kernels) expect(await runIn(host, list)).to.equal(expected);
    });

    itAtFullLevel("keeps idle connections for days, and ended ones only briefly", async () => {
      await addRules(lab, DROP_INVALID);
      const open = async (from: End) => {
        const flows: RawFlow[] = [];
        for (const path of FAMILIES.flatMap((family) => [crossPath(lab, family), vipPath(lab, family)])) {
          const flow = await openCachedFlow(lab, "tcp", path);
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
      await waitUntilReleased(lab);
      for (const flow of idle) await expectEstablishedTimeout(lab, flow);
      for (const flow of finished) await expectForgottenWithin(FIN_SECONDS, flow);
      for (const flow of aborted) await expectForgottenWithin(CLOSE_SECONDS, flow);
      for (const flow of idle) {
        flow.exchange(3, "server");
        await expectEstablishedTimeout(lab, flow);
      }
    });

    restAtFullLevel();

    it("forgets a connection after its RST, whenever that falls between the agent's periodic tasks", async () => {
      await addRules(lab, DROP_INVALID);
      for (let elapsed = 0; elapsed <= SWEEP_MS; elapsed += LEASE_END_MS) {
        const flows: RawFlow[] = [];
        for (const path of FAMILIES.flatMap((family) => [crossPath(lab, family), vipPath(lab, family)]))
          flows.push(await openCachedFlow(lab, "tcp", path));
        for (const flow of flows) flow.transfer(5 * MIB, "server");
        await Bun.sleep(LEASE_END_MS);
        for (const flow of flows) flow.reset("server");
        for (const flow of flows) await expectForgottenWithin(CLOSE_SECONDS, flow);
      }
    });

    it("passes a server's message through a virtual IP after the timeout of unacknowledged data", async () => {
      await addRules(lab, DROP_INVALID);
      for (const name of ["unacknowledged", "max_retrans"])
        setConntrack(lab, `tcp_timeout_${name}`, SHORT_UNACKNOWLEDGED_SECONDS);
      const flows: RawFlow[] = [];
      for (const family of FAMILIES) flows.push(await openCachedFlow(lab, "tcp", vipPath(lab, family)));
      for (const _ of [1, 2, 3]) {
        await Bun.sleep(LEASE_END_MS);
        for (const flow of flows) flow.transfer(5 * MIB);
      }
      await Bun.sleep(1000 * (SHORT_UNACKNOWLEDGED_SECONDS + 2));
      for (const flow of flows) flow.exchange(1, "server");
    });
  });
}

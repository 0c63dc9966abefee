import { basename, dirname } from "node:path";
import { expect } from "chai";
import { changeSettings, readStatus } from "../hosts/agent.ts";
import { MAX_UPTIME_MS } from "../hosts/host.ts";
import type { SystemdHost } from "../hosts/systemd-host.ts";
import { FAKETIME, listClockVariables } from "../support/lab/faketime.ts";
import { restAtFullLevel } from "../support/level.ts";
import { describePeer } from "../support/machine/needs.ts";
import { AGENT_UNIT, expectHealthy, formCluster, usePair } from "./cluster.ts";
import { expectNoLoss, startLoad, waitForEveryProbe } from "./stability-load.ts";

const NEEDS = { programs: ["dpkg-deb", "debootstrap", "zstd", "wireguard-go"] };
const STATE = "/var/lib/dcos-net";
const CONFIG = "/etc/dcos-net/config.json";
const GOSSIP_PORT = 62_501;
const ABSENCE_SECONDS = Number(process.env["ABSENCE_SECONDS"] ?? 600);

const START = `systemctl start ${AGENT_UNIT}`;
const RESTART = `systemctl restart ${AGENT_UNIT}`;
const signal = (name: string) => `systemctl kill --kill-whom=main --signal=${name} ${AGENT_UNIT}`;
/** Repeats commands in the background until {@link END_LOOP}. */
const loop = (commands: string) => `systemd-run --unit=fault sh -c 'while :; do ${commands}; done'`;
const END_LOOP = "systemctl stop fault";
const drop = (hooks: readonly string[], match: string) =>
  hooks
    .map(
      (hook) =>
        `nft 'add table inet fault; add chain inet fault ${hook} { type filter hook ${hook} priority -10; }; add rule inet fault ${hook} ${match} drop'`,
    )
    .join("\n");
const END_DROP = "nft delete table inet fault";
const GOSSIP = `meta l4proto { tcp, udp } th dport ${GOSSIP_PORT}`;
const CLOCK = "/root/clock";
const CLOCK_DROP_IN = `/run/systemd/system/${AGENT_UNIT}.service.d/clock.conf`;
/** The hosts share the machine's clock, so only the agent's can change. */
const USE_OWN_CLOCK = `
  echo +0 >${CLOCK}; mkdir -p ${dirname(CLOCK_DROP_IN)}
  printf '[Service]\\nEnvironment=${listClockVariables(CLOCK, `/root/${basename(FAKETIME)}`).join(" ")}\\n' >${CLOCK_DROP_IN}
  systemctl daemon-reload; ${RESTART}; grep -q faketime /proc/$(cat /run/dcos-net/agent.pid)/maps`;

interface Fault {
  readonly begin: string;
  /** The minimum duration. The fault also lasts until every probe has succeeded. */
  readonly seconds: number;
  readonly end: string;
}

/** Faults that affect only the agent. */
const FAULTS: Readonly<Record<string, Fault>> = {
  "a restart": { begin: RESTART, seconds: 0, end: "" },
  "a crash and restart": { begin: signal("KILL"), seconds: 0, end: "" },
  // The hosts have no cgroup controllers, so signals imitate the limits on memory and CPU time.
  "repeated crashes": { begin: loop(`${signal("KILL")}; sleep 3`), seconds: 20, end: END_LOOP },
  "2 % of a CPU": {
    begin: loop(
      "agent=$$(cat /run/dcos-net/agent.pid); kill -STOP $$agent; sleep 0.98; kill -CONT $$agent; sleep 0.02",
    ),
    seconds: 25,
    end: `${END_LOOP}; ${signal("CONT")}`,
  },
  "a short freeze": { begin: signal("STOP"), seconds: 5, end: signal("CONT") },
  "a freeze that the watchdog ends": { begin: signal("STOP"), seconds: 65, end: "" },
  "a signal to the whole unit": { begin: `systemctl kill --signal=KILL ${AGENT_UNIT}`, seconds: 0, end: "" },
  "a restart with a misspelled setting": {
    begin: `cp ${CONFIG} /root/config.json; sed -i 's/{/{"log_levl": "debug",/' ${CONFIG}; ! ${RESTART}`,
    seconds: 70,
    end: `cp /root/config.json ${CONFIG}; ${START}`,
  },
  "a restart on a full disk": {
    begin: `cat /dev/zero >${STATE}/filler || true; ${RESTART}`,
    seconds: 10,
    end: `rm ${STATE}/filler`,
  },
  "a restart on a read-only disk": {
    begin: `mount -o remount,bind,ro ${STATE} || { systemctl stop ${AGENT_UNIT}; mount -o remount,bind,ro ${STATE}; }; ${RESTART}`,
    seconds: 10,
    end: `mount -o remount,bind,rw ${STATE}`,
  },
  "blocked gossip": { begin: drop(["input", "output"], GOSSIP), seconds: 25, end: END_DROP },
  "blocked gossip datagrams": { begin: drop(["input"], `udp dport ${GOSSIP_PORT}`), seconds: 25, end: END_DROP },
  "blocked inbound gossip": { begin: drop(["input"], GOSSIP), seconds: 20, end: END_DROP },
  "30 % gossip loss": { begin: drop(["input"], `${GOSSIP} numgen inc mod 10 < 3`), seconds: 20, end: END_DROP },
  "clock steps": {
    begin: `${USE_OWN_CLOCK}; sleep 5; echo +4d >${CLOCK}; sleep 15; echo -1d >${CLOCK}`,
    seconds: 15,
    end: `rm ${CLOCK_DROP_IN}; systemctl daemon-reload; ${RESTART}`,
  },
  [`an absence of ${ABSENCE_SECONDS} s`]: {
    begin: `${signal("KILL")}; systemctl stop ${AGENT_UNIT}`,
    seconds: ABSENCE_SECONDS,
    end: START,
  },
};

restAtFullLevel();

describePeer("applications with required encryption, a policy and both load balancers", NEEDS, function () {
  this.timeout(MAX_UPTIME_MS);
  const pair = usePair();
  let hosts: readonly SystemdHost[];

  before("start Docker and CNI containers on three hosts", async () => {
    const { lan, master, deb, addHost } = pair();
    await addHost();
    hosts = lan.hosts;
    for (const host of hosts) {
      await host.upload(FAKETIME);
      await host.must(`mkdir -p ${STATE}; mount -t tmpfs -o size=32m state ${STATE}`);
      await host.must(`dpkg --install ${deb}`);
    }
    await formCluster(pair());
    await master.must("dcos-net encryption set required");
    await changeSettings(master, { l7: "on", dns_resolved: "off", dns_resolv_conf: "/etc/resolv.conf" });
    await master.must(RESTART);
    await startLoad(hosts, master);
    await expectHealthy(pair());
  });

  it("use a DNS process that the agent's resource limits cannot affect", async () => {
    const { dns } = await readStatus(pair().worker);
    expect(await pair().worker.must(`cat /proc/${dns?.pid}/cgroup`)).to.match(/\/dcos-net-dns-\d+\.scope$/m);
  });

  for (const [name, { begin, seconds, end }] of Object.entries(FAULTS)) {
    for (const scope of ["one agent", "all agents"]) {
      it(`do not notice ${name} of ${scope}`, async () => {
        // The single agent is that of the master, which also runs the layer 7 load balancer.
        const affected = scope === "one agent" ? [pair().master] : hosts;
        await expectNoLoss(hosts, async () => {
          try {
            await Promise.all(affected.map((host) => host.must(begin)));
            await Bun.sleep(1000 * seconds);
            await waitForEveryProbe(hosts);
          } finally {
            await Promise.all(affected.map((host) => host.must(end)));
          }
          await expectHealthy(pair());
        });
      });
    }
  }
});

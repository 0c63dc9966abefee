import { expect } from "chai";
import { NO_RESPONSE_TIMEOUT_MS } from "../../cluster/membership/initial-sync.ts";
import { computePreferredAddress } from "../../l4lb/address.ts";
import { parseIp } from "../../lib/address.ts";
import {
  abandonPrograms,
  countReceived,
  declareTask,
  findVip,
  findVipAddress,
  readServices,
  startBackend,
  startLoad,
  startLookups,
  VIP_SUFFIX,
  type VipContainer,
  waitForBackends,
  waitUntilDrained,
  withdrawTask,
} from "../support/l4lb/vip-lab.ts";
import { expectServed } from "../support/l4lb/vip-load-assertions.ts";
import { BACKEND_PORT } from "../support/l4lb/vip-network.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab, eventually, eventuallyEquals } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { HANG_MS, REPLY_MS, TEST_LIMIT_MS } from "../support/wait.ts";

/** A small address pool, so that names collide. */
const POOL = { min: parseIp("11.8.0.0"), max: parseIp("11.8.0.7") };
const TCP = { address: "11.9.0.1", port: 80 } as const;
const UDP = { address: "11.9.0.1", port: 53, localPort: 5300 } as const;
const TCP_SERVICE = "tcp 11.9.0.1:80";
const UDP_SERVICE = "udp 11.9.0.1:53";
const VIPS = { tcp: ["11.9.0.1:80"], udp: ["11.9.0.1:53"] } as const;
const EVERY_MS = 10;
const HIDE_MS = 3000;
const TOGGLES = 12;
const TOGGLE_MS = 400;

restAtFullLevel();

describeLab("virtual IPs in a cluster of three hosts", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();
  let containers: Record<"a" | "b" | "c" | "client", VipContainer>;

  before(async () => {
    await lab.upAndAgree(3, { l4lb_pool: "11.8.0.0-11.8.0.7", l4lb_pool6: "" });
    containers = {
      a: await startBackend(lab, "a", 1),
      b: await startBackend(lab, "b", 2),
      c: await startBackend(lab, "c", 3),
      client: await startBackend(lab, "client", 2),
    };
  });
  afterEach(async () => {
    await abandonPrograms(lab);
    for (const container of Object.values(containers)) withdrawTask(lab, container);
    for (const host of lab.hosts) await waitForBackends(lab, host, TCP_SERVICE, undefined);
  });

  const weights = (...backends: readonly VipContainer[]) =>
    Object.fromEntries(backends.map(({ address }) => [address, 1]));
  const has = async (hosts: readonly number[], service: string, backends: readonly VipContainer[]) => {
    for (const host of hosts) await waitForBackends(lab, host, service, weights(...backends));
  };
  /** An unreachable node's TCP backends keep weight 0 for a minute, which a slow run may exceed. */
  const hasActive = (host: number, backends: readonly VipContainer[]) =>
    eventually(
      HANG_MS,
      async () => Object.entries(readServices(lab, host)[TCP_SERVICE] ?? {}).filter(([, weight]) => weight > 0),
      (active) =>
        active.length === backends.length &&
        backends.every(({ address }) => active.some(([name]) => name === `${address}:${BACKEND_PORT}`)),
    );

  it("deleted objects are restored and reported in the status, and foreign objects are kept", async () => {
    const { a, b, c } = containers;
    for (const each of [a, b, c]) declareTask(lab, each, { vips: VIPS });
    for (const service of [TCP_SERVICE, UDP_SERVICE]) await has(lab.hosts, service, [a, b, c]);
    for (const host of lab.hosts) await lab.onHost(host, "sh", "-ec", FOREIGN);
    const foreign = await lab.onHost(1, "sh", "-ec", LOOK_FOREIGN);
    for (const round of DAMAGES) {
      await Promise.all(round.map((damage, index) => repairs(index + 1, damage)));
    }
    // Host 3 was flushed completely.
    for (const host of [1, 2]) expect(await lab.onHost(host, "sh", "-ec", LOOK_FOREIGN)).to.equal(foreign);
  });

  it("a restarted agent removes stale entries only after its initial sync", async () => {
    const { a, b, c } = containers;
    for (const each of [a, b, c]) declareTask(lab, each, { vips: VIPS });
    for (const service of [TCP_SERVICE, UDP_SERVICE]) await has([2], service, [a, b, c]);
    const before = readServices(lab, 2);
    await lab.signal(2, "SIGKILL");
    lab.forgetView(2);
    await lab.plug(2, false);
    withdrawTask(lab, a);
    // An isolated agent stops waiting for its peers at some point, which a very slow run may reach.
    const waitsUntil = performance.now() + NO_RESPONSE_TIMEOUT_MS;
    await lab.start(2);
    for (const start = performance.now(); performance.now() - start < HIDE_MS; await Bun.sleep(50)) {
      const services = readServices(lab, 2);
      if (performance.now() < waitsUntil) expect(services).to.deep.equal(before);
    }
    const { vips, cluster: known } = lab.agentStatus(2);
    if (performance.now() < waitsUntil) expect(known?.isSettled, "it knows that it doesn't know all").to.equal(false);
    expect(vips?.dataplane?.kind).to.equal("nftables");
    await lab.plug(2, true);
    await has([2], TCP_SERVICE, [b, c]);
    await lab.agree();
  });

  it("open connections to a node's tasks survive an absent agent and a short outage of the host", async () => {
    const { b, c, client } = containers;
    declareTask(lab, c, { vips: VIPS });
    await has([2], TCP_SERVICE, [c]);
    const connection = await client.peer.open("tcp", TCP);
    declareTask(lab, b, { vips: VIPS });
    await has([2], TCP_SERVICE, [b, c]);
    await lab.signal(3, "SIGTERM");
    await lab.agree([1, 2], 2, 1);
    for (const service of [TCP_SERVICE, UDP_SERVICE]) await has([2], service, [b, c]);
    await lab.plug(3, false);
    await has([2], UDP_SERVICE, [b]);
    await waitForBackends(lab, 2, TCP_SERVICE, { ...weights(b), [c.address]: 0 });
    expect(await client.peer.probe(TCP, 20)).to.deep.equal({ [b.address]: 20 });
    await lab.plug(3, true);
    expect(await connection.exchange("absent")).to.equal(`${c.address} absent`);
    await lab.start(3);
    await lab.agree();
    await has([2], TCP_SERVICE, [b, c]);
    expect(await connection.exchange("back")).to.equal(`${c.address} back`);
    await connection.close();
  });

  it("a dead node's backends get no new connections, but a service's last backends are kept and reported", async () => {
    const { a, b, c, client } = containers;
    for (const each of [a, b]) declareTask(lab, each, { vips: VIPS });
    declareTask(lab, c, { vips: { ...VIPS, tcp: [...VIPS.tcp, "11.9.0.3:80"] } });
    await has(lab.hosts, TCP_SERVICE, [a, b, c]);
    const load = startLoad(lab, client.kernel, { tcp: TCP, udp: UDP, everyMs: EVERY_MS, timeoutMs: REPLY_MS });
    await Bun.sleep(500);
    const killedAt = Date.now();
    await Promise.all([lab.plug(3, false), lab.signal(3, "SIGKILL")]);
    await eventually(
      HANG_MS,
      () => lab.agentStatus(2),
      ({ cluster: known }) => known?.unreachable === 1,
    );
    await hasActive(2, [a, b]);
    await waitUntilDrained(c, [a, b]);
    const until = Date.now();
    await Bun.sleep(500);
    expectServed(await load.end(), [{ at: killedAt, until }]);

    await has([1, 2], "tcp 11.9.0.3:80", [c]);
    const shown = await findVip(lab, 2, "11.9.0.3");
    expect(shown?.addresses.map(({ lost, kernel }) => ({ lost, kernel }))).to.deep.equal([
      { lost: true, kernel: "ok" },
    ]);
    expect(shown?.backend[0]?.tasks.map(({ lost }) => lost)).to.deep.equal([true]);

    // Host 2 restarts without any live peer, so only its snapshot records that host 3 is dead.
    await lab.plug(1, false);
    await lab.restart(2, {}, "SIGTERM");
    await eventually(
      HANG_MS,
      () => lab.agentStatus(2),
      ({ cluster: known }) => known?.isSettled === true && known.unreachable === 2,
    );
    await hasActive(2, [b]);
    await lab.plug(1, true);
    await hasActive(2, [a, b]);

    await lab.plug(3, true);
    await lab.start(3);
    await lab.agree();
    await has(lab.hosts, TCP_SERVICE, [a, b, c]);
    expect((await findVip(lab, 2, "11.9.0.3"))?.addresses.map(({ lost }) => lost)).to.deep.equal([false]);
  });

  it("all hosts agree on a name's address despite collisions, restarts and a partition", async () => {
    const { a, b, c } = containers;
    const [first, second, third] = colliding(3);
    const declare = (container: VipContainer, ...labels: readonly string[]) =>
      declareTask(lab, container, { vips: { tcp: labels.map((label) => `${label}:80`) } });
    const agreed = (labels: readonly string[]) => agreedOn(labels, lab.hosts);

    for (const container of [a, b, c]) declare(container, first, second);
    const initial = await agreed([first, second]);
    expect(new Set(initial).size).to.equal(2);
    for (const host of lab.hosts) await lab.restart(host, {}, "SIGKILL");
    await lab.agree();
    expect(await agreed([first, second]), "after restarts").to.deep.equal(initial);

    // During the partition, each side adds a name. Both names hash to the same address.
    await lab.plug(3, false);
    await lab.agree([1, 2], 2, 1);
    const fourth = colliding(4)[3] ?? "";
    declare(a, first, second, third);
    const [taken] = await agreedOn([third], [1, 2]);
    declare(c, first, second, fourth);
    expect(await agreedOn([fourth], [3])).to.deep.equal([taken]);
    expect(await agreedOn([first, second], [3]), "in a partition").to.deep.equal(initial);
    await lab.plug(3, true);
    await lab.agree();
    const whole = await agreed([first, second, third, fourth]);
    expect(whole.slice(0, 3), "who was first keeps it").to.deep.equal([...initial, taken]);
    expect(new Set(whole).size).to.equal(4);
    for (const host of lab.hosts) {
      await eventually(
        HANG_MS,
        () => lab.agentStatus(host),
        ({ vips }) => vips?.problems.length === 0,
      );
    }
  });

  it("every name in DNS has a working address while virtual IPs are added and removed", async () => {
    const { c, client } = containers;
    const order = { server: "198.51.100.1", name: `shop.${VIP_SUFFIX}`, port: 80 };
    const lookUps = startLookups(lab, client.kernel, order);
    for (let toggle = 0; toggle < TOGGLES; toggle++) {
      const [before] = await countReceived(c);
      declareTask(lab, c, { vips: { tcp: ["shop:80"] } });
      await eventually(
        HANG_MS,
        () => countReceived(c),
        ([connections]) => connections > before + 1,
      );
      await Bun.sleep(TOGGLE_MS + 10 * toggle);
      withdrawTask(lab, c);
      await eventually(
        HANG_MS,
        () => findVipAddress(lab, client.node, "shop"),
        (address) => address === undefined,
      );
      await Bun.sleep(TOGGLE_MS);
    }
    const { absent, served, lies } = await lookUps.end();
    expect(lies).to.deep.equal([]);
    // The exact counts depend on machine speed.
    expect(absent.length, "look-ups without an answer").to.be.at.least(1);
    expect(served, "look-ups that led to a server").to.be.at.least(1);
  });

  /** Damages a host's kernel state, then waits until the agent restores it and reports the repair. */
  async function repairs(host: number, { command, named }: Damage): Promise<void> {
    const before = await snapshotState(host);
    const { repairs: count = 0 } = lab.agentStatus(host).vips ?? {};
    await lab.onHost(host, "sh", "-ec", command);
    await eventuallyEquals(HANG_MS, () => snapshotState(host), before);
    await eventually(
      HANG_MS,
      () => lab.agentStatus(host),
      ({ vips }) => (vips?.repairs ?? 0) > count,
    );
    const readStatus = () => lab.labs.ok("--config", lab.path(host, "config.json"), "status", "--verbose");
    await eventually(HANG_MS, readStatus, (text) => new RegExp(`repaired .*${named}`).test(text));
    const peer = containers.client.node === host ? containers.client.peer : undefined;
    if (peer !== undefined) expect(Object.values(await peer.probe(TCP, 3))).to.not.include("refused");
  }

  /** Returns the kernel state that the agent manages on a host. */
  async function snapshotState(host: number): Promise<string> {
    const services = Object.entries(readServices(lab, host)).map((entry) => JSON.stringify(entry));
    return [...services.sort(), await lab.onHost(host, "sh", "-c", LOOK)].join("\n");
  }

  /** Waits until the hosts agree on the addresses of the names, and returns them. */
  async function agreedOn(labels: readonly string[], hosts: readonly number[]): Promise<(string | undefined)[]> {
    const probe = () =>
      Promise.all(hosts.map((host) => Promise.all(labels.map((label) => findVipAddress(lab, host, label)))));
    const answers = await eventually(HANG_MS, probe, (all) => {
      return all.every((answer) => !answer.includes(undefined) && Bun.deepEquals(answer, all[0]));
    });
    return answers[0] ?? [];
  }
});

interface Damage {
  readonly command: string;
  /** The text expected in the status. */
  readonly named: string;
}

/** Each round has one entry per host. */
const DAMAGES: readonly (readonly Damage[])[] = [
  [
    { command: "nft delete table inet dcos_l4lb", named: "table inet dcos_l4lb" },
    { command: "ip link delete minuteman", named: "link minuteman" },
    { command: "nft flush chain inet dcos_l4lb choose4", named: "chain choose4" },
  ],
  [
    { command: "ip route delete 11.9.0.1 dev minuteman", named: "service tcp 11.9.0.1:80" },
    { command: "nft flush set inet dcos_l4lb services4", named: "service udp 11.9.0.1:53" },
    { command: "nft flush ruleset", named: "table inet dcos_l4lb" },
  ],
];

const FOREIGN = `
nft add table inet foreign
nft add set inet foreign mine '{ type ipv4_addr ; elements = { 11.9.0.1 } ; }'
ip link add foreign0 type bridge
ip link set foreign0 up
ip route add 203.0.113.0/24 dev foreign0`;

const LOOK_FOREIGN =
  "nft list table inet foreign; ip route show dev foreign0; ip -o -br link show foreign0 | cut -d' ' -f1";

/** Omits the unused maps for one and two backends, which are left over from scaling up to three. */
const LOOK = `
{ nft -t list table inet dcos_l4lb
  ip -o -br link show minuteman | cut -c1-20
  ip route show table all proto 172; } |
  sort | grep -v -e 'mod [12] ' -e 'random4_[12] ' -e ' mark : ' -e '^.}' -e '^$'`;

/** Returns `count` labels that hash to the same initial address. */
function colliding(count: 3): [string, string, string];
function colliding(count: number): string[];
function colliding(count: number): string[] {
  const begins = (label: string) => computePreferredAddress(`${label}.lab`, POOL).value;
  const all = Array.from({ length: 200 }, (_, index) => `name${index}`);
  return all.filter((label) => begins(label) === begins("name0")).slice(0, count);
}

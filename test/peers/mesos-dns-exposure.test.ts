import { expect } from "chai";
import { sampleMesosState } from "../support/dns/mesos-state.ts";
import { NETWORKS, Site } from "../support/exposure/site.ts";
import { restAtFullLevel } from "../support/level.ts";
import { describePeer } from "../support/machine/needs.ts";
import { PROBE_SECONDS, retry, TEST_LIMIT_MS, until } from "../support/wait.ts";

const MASTER = NETWORKS.lan.host[4];

restAtFullLevel();

describePeer("the clients of Mesos-DNS", { programs: ["dig", "dnsmasq"] }, function () {
  this.timeout(TEST_LIMIT_MS);
  let site: Site;

  beforeEach(async () => {
    site = await Site.start();
  });
  afterEach(() => site?.stop());

  const dig = (name: string, port: number) => `dig +tries=1 +time=${PROBE_SECONDS} -p ${port} @${MASTER} ${name}`;
  const statusOf = async (output: Promise<{ stdout: string }>) => /status: (\w+)/.exec((await output).stdout)?.[1];
  const query = (from: string, command: string) => statusOf(site.host.type(`ip netns exec ${from} ${command}`));

  it("are the host, the nodes, the containers and lan_clients in an agent", async () => {
    site.serveMesosMaster(sampleMesosState);
    const second = await site.joinSecondNode(await site.init({ options: "--preset mesos --mesos-agent none" }));
    await site.attach("local", "dcos");
    await site.attach("remote", "dcos", { host: second });
    const leader = dig("leader.mesos", 61_053);
    const reach = async (from: string) =>
      await Promise.all([8123, 61_053].map((port) => site.connects(from, MASTER, port)));
    for (const from of ["host", "local", "remote"]) await until(async () => !(await reach(from)).includes(false), from);
    await retry(async () => expect(await statusOf(second.type(leader))).to.equal("NOERROR"));
    expect(await Promise.all(["lan", "internet"].map(reach))).to.deep.equal([
      [false, false],
      [false, false],
    ]);
    expect(await query("lan", leader)).to.equal(undefined);
    await site.host.must("dcos-net config set lan_clients 192.168.7.0/24");
    await retry(async () => expect(await query("lan", leader)).to.equal("NOERROR"));
    expect(await reach("internet")).to.deep.equal([false, false]);
  });

  it("get other names without an agent only if they are the host, Mesos hosts or lan_clients", async () => {
    const agent = { id: "private", hostname: "private", pid: `slave(1)@${NETWORKS.private.peer[4]}:5051` };
    const master = site.serveMesosMaster((leader) => ({ ...(sampleMesosState(leader) as object), slaves: [agent] }));
    const config = { masters: [master], port: 8053, resolvers: ["127.0.0.1:5353"] };
    await site.host.machine.write("/run/mesos-dns.json", JSON.stringify(config));
    await site.host.must(`dnsmasq --port 5353 --no-resolv --local-ttl 600 --host-record www.example.org,192.0.2.7
      export DCOS_NET_LAN_CLIENTS=203.0.113.0/24
      setsid -f dcos-net mesos-dns --config /run/mesos-dns.json &>/run/mesos-dns.log </dev/null`);
    const outside = dig("www.example.org", 8053);
    await retry(async () => expect(await statusOf(site.host.type(outside))).to.equal("NOERROR"));
    for (const from of ["private", "internet"])
      await retry(async () => expect(await query(from, outside)).to.equal("NOERROR"));
    // The response is in the cache by now.
    for (const option of ["+notcp", "+tcp"])
      await retry(async () => expect(await query("lan", `${outside} ${option}`)).to.equal("REFUSED"));
    await retry(async () => expect(await query("lan", dig("leader.mesos", 8053))).to.equal("NOERROR"));
  });
});

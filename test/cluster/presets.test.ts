import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { type BareHost, type BareHosts, bareHosts } from "../support/machine/bare-hosts.ts";
import { retry } from "../support/wait.ts";

const STATE_SERVER = fileURLToPath(new URL("../support/dns/mesos-state-server.ts", import.meta.url));
const CONFIG = "/etc/dcos-net/config.json";
const DCOS_CONFIG = `bootstrap_url: file:///opt/dcos_install_tmp
dcos_overlay_mtu: 9001
dcos_overlay_network:
  vtep_subnet: 44.128.0.0/20
  vtep_mac_oui: 70:B3:D5:00:00:00
  overlays: [{ name: dcos, subnet: 10.240.0.0/12, prefix: 24 }]
`;

describeLab("presets", () => {
  let hosts: BareHosts;
  let a: BareHost;
  let b: BareHost;
  let join = "";

  before(async () => {
    hosts = await bareHosts();
    ({ a, b } = hosts);
    await a.machine.write("/run/leader", a.address);
    await a.machine.start([process.execPath, STATE_SERVER, a.address, "5050", "/run/leader"]);
  });
  after(() => hosts?.stop());

  const readConfig = async (host: BareHost) => JSON.parse(await host.must(`cat ${CONFIG}`));
  const resolve = (host: BareHost, name: string) => host.must(`getent ahostsv4 ${name}`);

  it("make `init` and `join` set up a Mesos master and a Mesos agent", async () => {
    const output = await a.must("dcos-net init --preset mesos");
    expect(output).to.contain("is healthy and is the first node");
    expect(await readConfig(a)).to.include({
      mesos_master: "http://192.168.7.11:5050",
      mesos_dns: "on",
      mesos_agent: "",
      l4lb_pool: "10.239.0.0-10.239.255.255",
    });
    join = /dcos-net join .*/.exec(output)?.[0] ?? "";

    await b.must(`mkdir -p /etc/dcos-net; echo '{ "docker_tasks": "off" }' >${CONFIG}`);
    const { settings } = JSON.parse(await b.must(`${join} --json`));
    expect(settings).to.deep.include.members([{ key: "mesos_agent", value: "http://192.168.7.12:5051" }]);
    const { join_defaults } = await readConfig(a);
    expect(await readConfig(b)).to.include({ join_defaults, mesos_agent: "http://192.168.7.12:5051" });
    for (const host of [a, b])
      await retry(async () => expect(await resolve(host, "leader.mesos"), host.name).to.contain(a.address));
  });

  restAtFullLevel();

  it("leave a Mesos master without a Mesos agent healthy", async () => {
    await retry(async () => expect(await a.must("dcos-net status --verbose")).not.to.match(/mesos-agent|Mesos-DNS/));
  });

  it("make a joining Mesos master serve the names too", async () => {
    await b.must("dcos-net leave");
    await b.machine.write("/run/leader", a.address);
    const master = await b.machine.start([process.execPath, STATE_SERVER, b.address, "5050", "/run/leader"]);
    await b.must(join);
    expect(await readConfig(b)).to.include({ mesos_dns: "on", mesos_master: `http://${b.address}:5050` });
    await retry(async () =>
      expect(await a.must(`dig +short +tries=1 @${b.address} -p 61053 leader.mesos`)).to.contain(a.address),
    );
    await master.stop();
    await b.must(`dcos-net leave && ${join}`);
  });

  it("can be repeated, but not with other Mesos URLs", async () => {
    expect(JSON.parse(await a.must("dcos-net init --preset mesos --json"))).to.include({ changed: false });
    expect(JSON.parse(await b.must(`${join} --json`))).to.include({ changed: false });
    expect(await a.refused("dcos-net init --preset mesos --mesos-master http://192.168.7.9:5050")).to.contain(
      'its mesos_master is "http://192.168.7.11:5050"',
    );
    expect(await b.refused(`${join} --mesos-agent none`)).to.contain("its mesos_agent is");
  });

  it("are undone by `leave`", async () => {
    await b.must("dcos-net leave");
    await a.must("dcos-net leave --force");
    expect(await readConfig(b)).to.deep.equal({ docker_tasks: "off" });
    for (const host of [a, b]) expect(await host.must("cat /etc/resolv.conf")).to.equal("nameserver 192.0.2.53\n");
  });

  it("reject invalid input before anything is written", async () => {
    expect((await a.type("dcos-net init --preset swarm")).stderr).to.contain("docker, mesos");
    expect(await a.refused("dcos-net init --preset mesos --mesos-master 10.0.0.1")).to.contain("not an HTTP");
    await a.must(`test ! -e ${CONFIG} -a ! -e /etc/dcos-net/secret`);
  });

  it("do not call a master healthy while Mesos is down", async () => {
    const init = `dcos-net init --preset mesos --mesos-master http://${a.address}:5055`;
    await a.must(init);
    await retry(async () => expect((await a.type("dcos-net status")).stdout).to.match(/^NOT HEALTHY: names such as/));
    const { stdout, stderr } = await a.type(init);
    expect(stdout).to.contain("is running and has already created its cluster");
    expect(stderr).to.contain("warning: Mesos-DNS: there are no records");
    await a.must("dcos-net leave --force");
  });

  it("keep the overlays of a DC/OS config.yaml, and choose a pool outside them", async () => {
    await a.machine.write("/run/config.yaml", DCOS_CONFIG);
    await a.machine.write("/run/other.json", '{ "overlay_network_file": "/run/config.yaml" }');
    const { stdout, stderr } = await a.type("dcos-net --config /run/other.json init --preset docker --dry-run");
    expect(stdout).to.match(/overlay_network_file +\/run\/config\.yaml {2}\(kept from \/run\/other\.json\)/);
    expect(stdout).to.match(/l4lb_pool +10\.239\.0\.0-10\.239\.255\.255/);
    expect(stderr).to.contain("use the setting overlay_mtu").and.to.contain("Internet hosts: 44.128.0.0/20\n");
  });

  it("are absent after a plain `init`, whose cluster reports failed .mesos queries", async () => {
    const stdout = await a.must("dcos-net init");
    expect(await b.must(/dcos-net join .*/.exec(stdout)?.[0] ?? "")).to.contain("is healthy and has joined");
    expect(await readConfig(b)).not.to.have.any.keys("dns_resolv_conf", "mesos_agent", "join_defaults");
    expect(await a.refused("dcos-net init --preset mesos")).to.contain("without the preset's settings");

    expect((await b.type("dcos-net status --verbose")).stdout).not.to.contain(".mesos");
    await b.type("dig +tries=1 @198.51.100.1 leader.mesos");
    await retry(async () => expect((await b.type("dcos-net status")).stdout).to.contain("no master serves them"));
  });
});

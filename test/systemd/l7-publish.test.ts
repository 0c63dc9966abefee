import { expect } from "chai";
import type { Publication } from "../../cli/publish/format.ts";
import { type LanAuthority, startAuthority } from "../hosts/certificate-authority.ts";
import { MAX_UPTIME_MS } from "../hosts/host.ts";
import type { SystemdHost } from "../hosts/systemd-host.ts";
import { restAtFullLevel } from "../support/level.ts";
import { imageScript } from "../support/machine/image.ts";
import { describePeer } from "../support/machine/needs.ts";
import { findCommand } from "../support/manual/manual.ts";
import { PROBE_SECONDS, retry } from "../support/wait.ts";
import { readAgentPid, usePair } from "./cluster.ts";

const GUIDE = "docs/guides/https.md";
const CONFIG = "cat /etc/dcos-net/config.json";
const CURL_CONNECTION_REFUSED = 7;

restAtFullLevel();

describePeer("dcos-net publish", { programs: ["dpkg-deb", "debootstrap", "zstd", "pebble"] }, function () {
  this.timeout(MAX_UPTIME_MS);
  const pair = usePair();
  let master: SystemdHost;
  let worker: SystemdHost;
  let authority: LanAuthority;

  before("form the cluster and start the CA", async () => {
    const { lan, deb } = pair();
    ({ master, worker } = pair());
    await Promise.all(lan.hosts.map((host) => host.must(`dpkg --install ${deb}`)));
    // A cluster without a preset has none of the settings that the command needs.
    const { invitation } = await master.json<{ invitation: { token: string } }>("dcos-net init --json");
    await worker.must(`dcos-net join ${master.address} --token ${invitation.token}
      ${imageScript("/root/busybox", "/root/busybox.tar")}
      docker import /root/busybox.tar busybox`);
    authority = await startAuthority(lan, master);
    await authority.addHostname("shop.example.com");
  });
  after("stop the CA", () => authority?.stop());

  async function expectUnchanged(command: string, status: number): Promise<string> {
    const before = [await master.must(CONFIG), await readAgentPid(master)];
    const { code, stdout, stderr } = await master.run(command);
    expect(code, stdout + stderr).to.equal(status);
    expect([await master.must(CONFIG), await readAgentPid(master)]).to.deep.equal(before);
    return stdout + stderr;
  }

  async function request(url: string): Promise<number> {
    return (await worker.run(`curl --silent --max-time ${PROBE_SECONDS} ${url}`)).code;
  }

  it("changes nothing without HAProxy, with a busy port or with invalid options", async () => {
    await master.must("mv /usr/sbin/haproxy /usr/sbin/haproxy.away");
    expect(await expectUnchanged("dcos-net publish --no-acme", 1)).to.include("apt-get install haproxy");
    await master.must("mv /usr/sbin/haproxy.away /usr/sbin/haproxy; systemd-run --unit busy busybox httpd -f -p 443");
    await master.retry("ss -ltn | grep :443");
    expect(await expectUnchanged("dcos-net publish --no-acme", 1)).to.include("port 443");
    await master.must("systemctl stop busy");
    const invalid = ["--email admin", "--acme http://ca.example", "--acme ''", "--acme-ca /etc/hostname"];
    for (const options of [...invalid, "--no-acme --email a@example.com", "--off --no-acme"])
      await expectUnchanged(`dcos-net publish --dry-run ${options}`, 2);
  });

  it("lists the hostnames in a dry run", async () => {
    await worker.must(findCommand(GUIDE, "docker run"));
    await master.retry("dcos-net ps | grep shop");
    const output = await expectUnchanged(`dcos-net publish --dry-run ${authority.options}`, 0);
    expect(output).to.include("https://shop.example.com/");
  });

  it("returns when a client can use HTTPS, and opens no application ID port", async () => {
    const publish = `${findCommand(GUIDE, "dcos-net publish --email")} ${authority.options}`;
    const { code, stdout, stderr } = await master.run(`${publish} && ${findCommand(GUIDE, "curl --silent https")}`);
    expect(code, stdout + stderr).to.equal(0);
    expect(stdout).to.match(/^https:\/\/shop\.example\.com\/ +serving\nshop$/m);
    expect(stderr).to.include("terms of service");
    expect(await request(`http://${master.address}:9091/`)).to.equal(CURL_CONNECTION_REFUSED);
  });

  it("undoes a setting with which the load balancer cannot start", async () => {
    const { code, stderr } = await master.run("dcos-net config set l7_haproxy /usr/sbin/nope");
    expect([code, await master.must("dcos-net config get l7_haproxy")], stderr).to.deep.equal([1, "/usr/sbin/haproxy"]);
    expect(stderr).to.include("pool external: cannot start /usr/sbin/nope");
  });

  it("changes nothing the second time", async () => {
    for (const options of ["", `--email admin@example.com ${authority.options}`]) {
      const result: Publication = JSON.parse(await expectUnchanged(`dcos-net publish --json ${options}`, 0));
      const hostnames = [{ hostname: "shop.example.com", url: "https://shop.example.com/", state: "serving" }];
      expect(result).to.deep.include({ changes: [], hostnames });
    }
    expect(authority.pebble.issued).to.equal(1);
  });

  it("reports each hostname that it cannot serve", async () => {
    const containers = {
      "no-record": "--network dcos --expose 80",
      "no-port": "--network dcos",
      unpublished: "--expose 80",
    };
    for (const [name, options] of Object.entries(containers)) {
      await worker.must(`docker run --detach --name ${name} ${options} \
        --label HAPROXY_0_VHOST=${name}.example.com busybox httpd -f`);
      await master.retry(`dcos-net task ls | grep ${name}`);
    }
    const { code, stdout } = await master.run("dcos-net publish --json");
    const states = (JSON.parse(stdout) as Publication).hostnames.map(({ state, problem }) => `${state} ${problem}`);
    expect(states).to.have.length(4);
    for (const [index, state] of [/^failed .*no TCP port/, /^failed /, /^serving/, /^failed .*own node/].entries())
      expect(states[index]).to.match(state);
    expect(code).to.equal(1);
    await worker.must(`docker rm --force ${Object.keys(containers).join(" ")}`);
    await master.retry("! dcos-net task ls | grep -e no- -e unpublished");
  });

  it("stops HAProxy with --off, and reuses the certificate afterward", async () => {
    await master.must("dcos-net publish --off");
    expect(await request("http://shop.example.com/")).to.equal(CURL_CONNECTION_REFUSED);
    await expectUnchanged("dcos-net publish --off", 0);
    await master.must("dcos-net publish");
    expect(await request("https://shop.example.com/")).to.equal(0);
    expect(authority.pebble.issued).to.equal(1);
  });

  it("reports a misspelled hostname label, and a task that refuses HAProxy before any request", async () => {
    const start = (name: string, label: string) =>
      `docker run --detach --name ${name} --network dcos --expose 80 --label ${label} busybox sleep 1d`;
    await authority.addHostname("mute.example.com");
    await worker.must(`${start("typo", "HAPROXY_0_VHOTS=typo.example.com")}
      ${start("mute", "HAPROXY_0_VHOST=mute.example.com")}`);
    await retry(async () => {
      const { code, stdout } = await master.run(`dcos-net publish --timeout ${PROBE_SECONDS}s`);
      expect(stdout).to.include("HAPROXY_0_VHOTS").and.include("mute.example.com: HAProxy cannot connect to the task");
      expect(code).to.equal(1);
    });
    await worker.must("docker rm --force typo mute");
    await master.retry("dcos-net publish");
  });

  it("prints the label and the DNS record if there is no hostname", async () => {
    await worker.must("docker rm --force shop");
    const output = await worker.retry("dcos-net publish --no-acme | grep -A 2 'No container'");
    expect(output).to.include("HAPROXY_0_VHOST=").and.include(` A ${worker.address}`);
  });

  it("keeps --no-acme in effect after --off", async () => {
    await worker.must("dcos-net publish --off");
    expect(await worker.must("dcos-net publish --dry-run --json")).not.to.include("acme");
  });
});

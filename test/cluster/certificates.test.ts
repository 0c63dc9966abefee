import { readFileSync } from "node:fs";
import { expect } from "chai";
import type { Finding } from "../../agent/health/finding.ts";
import type { CertificateInventory } from "../../l7lb/api/certificate-inventory.ts";
import { tryOr } from "../../lib/error.ts";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { printsLogsOfFailures } from "../support/failure-logs.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { type BareHost, type BareHosts, bareHosts } from "../support/machine/bare-hosts.ts";
import { PREVIOUS_RELEASE, releasedExecutable, requireRelease } from "../support/released.ts";
import { retry, TEST_LIMIT_MS } from "../support/wait.ts";

const NAME = "www.example.com";
/** The last release without the `certificate` command. */
const NEW_CERTIFICATE = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 9";
const ACME = {
  l7: "on",
  l7_acme: "https://192.168.7.11:14000/dir",
  l7_acme_authorities: "/run/ca.crt",
  l7_acme_names: `${NAME}, *.apps.example.com, *.shop.example.com`,
};

restAtFullLevel();

describeLab("the certificate commands", function () {
  this.timeout(TEST_LIMIT_MS);
  this.bail(true);
  let hosts: BareHosts;
  let a: BareHost;
  let b: BareHost;
  const readLog = (name: string): string => tryOr(() => readFileSync(a.machine.path(`/run/${name}.log`), "utf8"), "");
  printsLogsOfFailures(() => ({ agent: readLog("agent"), pebble: readLog("pebble") }));

  async function stopAgent(host: BareHost): Promise<void> {
    await host.must(
      'pid=$(jq .process.pid /run/dcos-net/status.json); kill "$pid"; tail --pid="$pid" -s 0.1 -f /dev/null',
    );
  }

  async function restartWithAcme(host: BareHost, executable = "dcos-net"): Promise<void> {
    const path = "/etc/dcos-net/config.json";
    await host.must(`cat >${path}`, {
      stdin: JSON.stringify({ ...JSON.parse(await host.must(`cat ${path}`)), ...ACME }),
    });
    await stopAgent(host);
    await host.must(`setsid -f ${executable} agent >>/run/agent.log 2>&1 </dev/null`);
  }

  async function readServedKey(host: BareHost, name = NAME): Promise<string> {
    const text = await host.must(
      `openssl s_client -connect 127.0.0.1:443 -servername ${name} | openssl x509 -noout -issuer -pubkey`,
    );
    expect(text).to.include("Pebble");
    return text;
  }

  async function listStates(host: BareHost): Promise<string[]> {
    const { certificates }: CertificateInventory = JSON.parse(
      (await host.type("dcos-net certificate ls --json")).stdout,
    );
    return certificates.map(({ name, state, nodes }) => `${name} ${state} ${nodes.map((node) => node.name)}`);
  }

  function declare(hostnames: string, extra: object = {}): Promise<string> {
    const labels = { HAPROXY_GROUP: "external", HAPROXY_0_VHOST: hostnames, ...extra };
    const stdin = JSON.stringify({ tasks: [{ name: "shop", ports: [{ host: 14000 }], labels }] });
    return a.must("mkdir -p /etc/dcos-net/tasks; cat >/etc/dcos-net/tasks/shop.json", { stdin });
  }

  const countIssued = async (): Promise<number> => Number(await a.must("grep -c 'Issued certificate' /run/pebble.log"));
  const awaitShared = () => retry(async () => expect(await listStates(a)).to.include(`${NAME} valid node-a,node-b`));

  before(async () => {
    hosts = await bareHosts();
    ({ a, b } = hosts);
    const pebble = { listenAddress: `${a.address}:14000`, certificate: "ca.crt", privateKey: "ca.key", httpPort: 80 };
    await a.must(
      `set -e; cd /run; cat >pebble.json
      ${NEW_CERTIFICATE} -keyout ca.key -out ca.crt -subj /CN=acme -addext subjectAltName=IP:${a.address}
      rm -f /etc/hosts; echo 127.0.0.1 localhost >/etc/hosts
      PEBBLE_VA_NOSLEEP=1 setsid -f pebble -config pebble.json >pebble.log 2>&1 </dev/null`,
      { stdin: JSON.stringify({ pebble }) },
    );
    await b.must("cat >/run/ca.crt", { stdin: await a.must("cat /run/ca.crt") });
    await a.must("dcos-net init");
    await b.must(
      `dcos-net join ${a.address} --token ${JSON.parse(await a.must("dcos-net token create --json")).token}`,
    );
  });
  after(() => hosts?.stop());

  it("report disabled ACME, and then a failed order, on a node without a load balancer", async () => {
    expect(await b.refused(`dcos-net certificate renew ${NAME}`)).to.include("no load balancer has ACME enabled");
    await restartWithAcme(a);
    await retry(async () => expect(await listStates(b)).to.deep.equal([`${NAME} failed node-a`]));
    const remedy = await Remedies.on(a).command("certificate-refused", "dcos-net certificate renew");
    for (const command of ["dcos-net certificate ls", remedy]) {
      const { code, stdout } = await b.type(command);
      expect(code).to.equal(1);
      expect(stdout).to.include("retries automatically");
    }
    expect(await a.must("grep -c 'certificate refused' /run/agent.log")).to.equal("2\n");
  });

  it("are not needed once the hostname resolves", async () => {
    await Remedies.on(a).follow("certificate-refused", /make sure that .*www\.example\.com .*the load balancers/, () =>
      a.must(`echo ${a.address} ${NAME} >>/etc/hosts`),
    );
    await retry(() => readServedKey(a));
    expect(await a.must("cat /run/agent.log")).to.include("certificate challenge URL reachable");
  });

  it("revoke and replace a certificate from a node without a load balancer", async () => {
    const before = await readServedKey(a);
    const { state, revoked } = JSON.parse(await b.must(`dcos-net certificate revoke ${NAME} --json`));
    expect([state, revoked.length]).to.deep.equal(["replaced", 1]);
    expect(await readServedKey(a)).not.to.equal(before);
  });

  it("report hostnames that cannot get a certificate, until a supplied certificate covers them", async () => {
    const names = ["*.apps.example.com", a.address, "intranet"];
    const awaitSeverities = (expected: readonly string[]) =>
      retry(async () => {
        const findings: Finding[] = JSON.parse(await a.must("jq '.findings // []' /run/dcos-net/status.json"));
        expect(
          findings.flatMap(({ kind, severity }) => (kind === "certificate-missing" ? severity : [])),
        ).to.deep.equal(expected);
      });
    await declare(names.join());
    await awaitSeverities(names.map(() => "notice"));
    await retry(async () => expect(await a.must("dcos-net status --verbose")).to.include("intranet"));
    expect(await b.must("dcos-net certificate ls")).to.match(/intranet +none +missing/);
    await declare(names.join(), { HAPROXY_0_REDIRECT_TO_HTTPS: "true" });
    await awaitSeverities(names.map(() => "degraded"));
    await Remedies.on(a).follow("certificate-missing", /install your own certificate/, () =>
      a.must(`mkdir -p /etc/dcos-net/certificates; cd /etc/dcos-net/certificates
        ${NEW_CERTIFICATE} -keyout default.key -out default.crt -subj /CN=own \
          -addext 'subjectAltName=DNS:*.apps.example.com,DNS:intranet,IP:${a.address}'`),
    );
    await awaitSeverities([]);
    expect(await b.refused("dcos-net certificate renew intranet")).to.include("supplied file default.crt");
  });

  it(`renew a certificate with one order while a load balancer runs release ${PREVIOUS_RELEASE}`, async function () {
    requireRelease(this, PREVIOUS_RELEASE);
    await restartWithAcme(b, await releasedExecutable(PREVIOUS_RELEASE));
    await awaitShared();
    const [before, issued] = [await readServedKey(a), await countIssued()];
    expect(await a.must(`dcos-net certificate renew ${NAME}`)).to.include("in use on node-a, node-b");
    await retry(async () =>
      expect(await readServedKey(b))
        .to.equal(await readServedKey(a))
        .and.not.equal(before),
    );
    expect(await countIssued()).to.equal(issued + 1);
  });

  it("replace the key of a stopped node when that node is removed", async () => {
    const [before, issued] = [await readServedKey(a), await countIssued()];
    await restartWithAcme(b);
    await retry(async () => expect(await listStates(b)).to.include(`${NAME} valid node-a,node-b`));
    await stopAgent(b);
    expect(await a.must("dcos-net node remove node-b --force"))
      .to.include(`${NAME}: the new certificate is in use on node-a`)
      .and.include("default.crt");
    expect(await readServedKey(a)).not.to.equal(before);
    await a.must("dcos-net node remove node-b");
    const { revoked } = JSON.parse(await a.must(`dcos-net certificate revoke ${NAME} --replaced --json`));
    expect([revoked.length, await countIssued()]).to.deep.equal([issued, issued + 1]);
  });

  it("are not needed once a wildcard in a label is replaced with hostnames", async () => {
    const name = "eu.shop.example.com";
    await a.must(`echo ${a.address} ${name} >>/etc/hosts`);
    await declare("*.shop.example.com");
    await Remedies.on(a).follow("certificate-missing", /replace the wildcard in the VHOST label/, () => declare(name));
    await retry(() => readServedKey(a, name));
  });
});

import { expect } from "chai";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { dropOnUnderlay } from "../support/lab/failover.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { PROBE_SECONDS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

const GOSSIP_PORT = 62501;
const VXLAN_PORT = 64000;
/** A faulty client, which keeps opening connections to host 1 without using them. */
const LEAKING_CLIENT = `
import collections, socket, time
held = collections.deque(maxlen=200)
while True:
  held.append(socket.create_connection(("10.77.0.1", ${GOSSIP_PORT})))
  time.sleep(0.02)
`;

restAtFullLevel();

describeLab("the suggested fix for a problem between nodes", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();
  const remedies = Remedies.inLab(lab, 1);

  /** Pings from a container on host 1 to one on host 2. The default size fills the tunnel's MTU. */
  const awaitPing = (bytes = 1422) =>
    retry(async () => {
      const options = ["-c", "1", "-W", String(PROBE_SECONDS), "-M", "do", "-s", String(bytes)];
      await lab.inContainer("near", "ping", ...options, await lab.addressOf("far"));
    });
  const listKinds = async (host: number) => (await Remedies.inLab(lab, host).findings()).map(({ kind }) => kind);

  before(async () => {
    await lab.upAndAgree(3);
    await lab.labs.ok("lab", "run", "--node", "1", "--name", "near", "--", "sleep", "1d");
    await lab.labs.ok("lab", "run", "--node", "2", "--name", "far", "--", "sleep", "1d");
  });
  beforeEach(() => lab.agree());
  afterEach(() => dropOnUnderlay(lab));

  it("leads to the route that cuts the node off", async () => {
    const route = "10.77.0.0/25 via 10.77.0.99 dev eth0";
    await lab.shell(1, `ip route add ${route}`);
    lab.defer(() => lab.shell(1, `ip route del ${route} || true`));
    await remedies.follow("cut-off", /check this host's network .* on another node/, async () => {
      expect(await remedies.run("cut-off", "ip -br address")).to.match(/^eth0\S* +UP +10\.77\.0\.1\//m);
      expect(await remedies.run("cut-off", "ip route")).to.include(route);
      await retry(async () => {
        const missing = (await Remedies.inLab(lab, 2).findings()).filter(({ kind }) => kind === "node-missing");
        expect(missing.map(({ object }) => object)).to.deep.equal(["node n1"]);
      });
      await lab.shell(1, `ip route del ${route}`);
    });
    await awaitPing();
  });

  it("names the port that a firewall between the nodes blocks", async () => {
    await dropOnUnderlay(lab, `iifname n1 oifname n2 udp dport ${VXLAN_PORT}`);
    await remedies.follow("tunnel-silent", /on n2 .* firewalls between the nodes allow/, async ({ remedy }) => {
      expect(await listKinds(2)).to.not.include("dropped");
      expect(remedy).to.include(`UDP ${VXLAN_PORT}`);
      await dropOnUnderlay(lab);
    });
    await awaitPing();
  });

  it("ends the loss of large packets with the removal of a length filter", async () => {
    await dropOnUnderlay(lab, `iifname n1 oifname n2 udp dport ${VXLAN_PORT} udp length > 500`);
    await remedies.follow("tunnel-narrow", /look for a filter on packet length/, async () => {
      expect(await remedies.run("tunnel-narrow", "ip -s link")).to.match(/eth0\S*: .* mtu 1500 /);
      await dropOnUnderlay(lab);
    });
    await awaitPing();
  });

  for (const [traffic, exception] of [
    ["large pings", "icmp type echo-request"],
    ["TCP to the gossip port", `tcp dport ${GOSSIP_PORT}`],
  ]) {
    it(`restores the route MTU once the tunnel device accepts ${traffic}`, async () => {
      const rules = [`tcp dport ${GOSSIP_PORT}`, "icmp type echo-request meta length > 1000"]
        .map((match) => `iifname vtep1024 ${match} drop;`)
        .join(" ");
      await lab.onHost(2, "nft", `table inet site { chain input { type filter hook input priority 0; ${rules} }; }`);
      lab.defer(() => lab.onHost(2, "nft", "delete table inet site"));
      const listRoutes = () => lab.onHost(1, "ip", "route");
      await remedies.follow("mtu-unconfirmed", /allow large pings, or TCP to the gossip port, .* n2/, async () => {
        await retry(async () => expect(await listRoutes()).to.include("mtu"));
        await lab.onHost(2, "nft", `insert rule inet site input iifname vtep1024 ${exception} accept`);
      });
      await retry(async () => expect(await listRoutes()).to.not.include("mtu"));
      await awaitPing();
    });
  }

  it("finds the program whose connections the node rejects", async () => {
    const client = lab.host(3).enter(() => Bun.spawn(["python3", "-c", LEAKING_CLIENT]));
    lab.defer(() => client.kill());
    await remedies.follow("connections-rejected", /on the client, find and stop the program/, async ({ cause }) => {
      expect(cause).to.match(/client is 10\.77\.0\.3$/);
      const sockets = await lab.shell(3, await remedies.command("connections-rejected", "ss"));
      expect(sockets).to.match(new RegExp(`10\\.77\\.0\\.1:${GOSSIP_PORT} .*"python3",pid=${client.pid},`));
      client.kill();
    });
  });

  it("resumes replication once TCP reaches the gossip port", async () => {
    await dropOnUnderlay(lab, `iifname { n1, n2 } oifname { n1, n2 } tcp dport ${GOSSIP_PORT}`);
    await lab.run(1, "binding add first.example.com shop");
    await remedies.follow("definition-not-replicated", /allow TCP connections to the gossip port/, async (finding) => {
      expect(finding.object).to.match(/^node n2-/);
      expect(await listKinds(2)).to.not.include("node-untrusted");
      await dropOnUnderlay(lab);
    });
    expect((await lab.tryRun(1, "binding add second.example.com shop")).stderr).to.include("stored on 3 of 3 nodes");
  });
});

import { expect } from "chai";
import { waitForStatus } from "../hosts/agent.ts";
import { MAX_UPTIME_MS } from "../hosts/host.ts";
import type { NatRouter } from "../hosts/nat-router.ts";
import type { SystemdHost } from "../hosts/systemd-host.ts";
import { FORWARDED_RECORD } from "../hosts/systemd-lan.ts";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { restAtFullLevel } from "../support/level.ts";
import { describePeer } from "../support/machine/needs.ts";
import { retry } from "../support/wait.ts";
import { AGENT_UNIT } from "./cluster.ts";
import {
  expectConnected,
  expectNoFindings,
  formatGet,
  initEncrypted,
  NAT_NEEDS,
  readPaths,
  startServer,
  useNatLab,
} from "./nat-lab.ts";

restAtFullLevel();

describePeer("hosts behind several NATs", NAT_NEEDS, function () {
  this.timeout(MAX_UPTIME_MS);
  this.bail(true);
  const lab = useNatLab();
  let cloud: SystemdHost;
  let home: SystemdHost;
  let neighbor: SystemdHost;
  let remote: SystemdHost;
  let remoteRouter: NatRouter;
  let join = "";

  before("boot the hosts", async () => {
    const cloudRouter = await lab().addRouter({ number: 1, kind: "one-to-one" });
    const homeRouter = await lab().addRouter({ number: 2, kind: "masquerade" });
    remoteRouter = await lab().addRouter({ number: 3, kind: "one-to-one" });
    [cloud, home] = await Promise.all([lab().addHost(cloudRouter.place(2)), lab().addHost(homeRouter.place(2))]);
    [neighbor, remote] = await Promise.all([lab().addHost(homeRouter.place(3)), lab().addHost(remoteRouter.place(2))]);
  });

  it("refuse to join a node with 1:1 NAT that does not know its public address", async () => {
    const command = (await initEncrypted(cloud)).replace(cloud.address, FORWARDED_RECORD.name);
    expect((await home.run(command)).stderr).to.include(`config set public_address ${FORWARDED_RECORD.address}`);
    await cloud.must("dcos-net leave");
  });

  it("join a node with 1:1 NAT by its DNS name, and keep the direct path within one network", async () => {
    join = await initEncrypted(cloud, `--advertise-addr ${FORWARDED_RECORD.name}`);
    expect(join).to.include(`join ${FORWARDED_RECORD.name} `);
    for (const host of [home, neighbor]) await host.must(join);
    await Promise.all([startServer(cloud, "cloud"), startServer(home, "home"), startServer(neighbor, "neighbor")]);
    await expectConnected([cloud, "cloud"], [home, "home"], [neighbor, "neighbor"]);
    await expectNoFindings(cloud, home, neighbor);
    expect(await readPaths(home)).to.deep.equal({
      [cloud.name]: `public ${FORWARDED_RECORD.address} encrypted`,
      [neighbor.name]: `direct ${neighbor.address} encrypted`,
    });
  });

  it("report a node behind another NAT, and use the backends that they reach", async () => {
    await remote.must(join);
    await startServer(remote, "remote");
    await expectConnected([cloud, "cloud"], [remote, "remote"]);
    // The first virtual IP has no other backend.
    const expected = ["vip-idle remote.lab:80", `nat-separated tunnel to ${remote.name}`];
    await waitForStatus(home, ({ agent }) => {
      const problems = agent?.findings?.filter(({ severity }) => severity !== "notice");
      return Bun.deepEquals(
        problems?.map(({ kind, object }) => `${kind} ${object}`),
        expected,
      );
    });
    const answers = await home.must(
      `for _ in $(seq 30); do ${formatGet("home", "any.lab.l4lb.thisdcos.directory")}; done`,
    );
    expect(new Set(answers.split("\n").map((line) => line.split(" ")[0]))).to.have.all.keys(
      "cloud",
      "home",
      "neighbor",
    );
    const rotation = await home.run("dcos-net encryption rotate --all");
    expect(rotation).to.include({ stdout: "" });
    expect(rotation.stderr).to.include(`behind different NATs: ${remote.name}`);
    await home.must("dcos-net network create shared");
    await remote.retry("dcos-net network ls | grep shared");
    for (const host of lab().lan.hosts)
      expect(await host.must(`journalctl --unit ${AGENT_UNIT}`)).to.not.include('"status":"unreachable"');
  });

  it("connect all nodes once that node has a public address", async () => {
    await remote.must("docker rm --force remote; dcos-net leave");
    expect((await remote.run(`${join} --advertise-addr 192.168.7.99`)).stderr).to.include(remoteRouter.publicAddress);
    await remote.must(`${join} --advertise-addr ${remoteRouter.publicAddress}`);
    await startServer(remote, "remote");
    await expectConnected([cloud, "cloud"], [home, "home"], [remote, "remote"]);
    await expectNoFindings(cloud, home, neighbor, remote);
  });

  it("reconnect after a reboot of the master", async () => {
    await cloud.reboot();
    await expectConnected([cloud, "cloud"], [home, "home"], [remote, "remote"]);
    await retry(async () =>
      expect(await readPaths(remote)).to.include({ [cloud.name]: `public ${FORWARDED_RECORD.address} encrypted` }),
    );
  });
});

describePeer("two hosts behind routers that forward no ports", NAT_NEEDS, function () {
  this.timeout(MAX_UPTIME_MS);
  const lab = useNatLab();

  it("connect after the suggested fix", async () => {
    const homeRouter = await lab().addRouter({ number: 2, kind: "masquerade" });
    const router = await lab().addRouter({ number: 3, kind: "masquerade" });
    const [server, home, remote] = await Promise.all([
      lab().addHost(),
      lab().addHost(homeRouter.place(2)),
      lab().addHost(router.place(2)),
    ]);
    const join = await initEncrypted(server);
    for (const host of [home, remote]) await host.must(join);
    const advice = /gossip port \(TCP and UDP\) and UDP port (\d+) .* set its public_address, and restart its agent$/;
    await Remedies.on(home).follow("nat-separated", advice, async ({ remedy }) => {
      for (const port of ["tcp dport 62501", "udp dport 62501", `udp dport ${advice.exec(remedy)?.[1]}`])
        await router.script(`nft add rule ip router in iifname outside ${port} dnat to ${remote.address}`);
      const path = "/etc/dcos-net/config.json";
      const config = await remote.json<object>(`cat ${path}`);
      await remote.write(path, JSON.stringify({ ...config, public_address: router.publicAddress }));
      await remote.must(`systemctl restart ${AGENT_UNIT}`);
      const expected = { [remote.name]: `public ${router.publicAddress} encrypted` };
      await retry(async () => expect(await readPaths(home)).to.deep.equal(expected));
    });
    await Promise.all([startServer(home, "home"), startServer(remote, "remote")]);
    await expectConnected([home, "home"], [remote, "remote"]);
    await expectNoFindings(server, home, remote);
  });
});

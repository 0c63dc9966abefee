import { expect } from "chai";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { restAtFullLevel } from "../support/level.ts";
import { type BareHost, type BareHosts, bareHosts } from "../support/machine/bare-hosts.ts";
import { ROOTFS_TAR } from "../support/machine/image.ts";
import { PODMAN_4, PODMAN_5 } from "../support/machine/named-runtimes.ts";
import { describePeer } from "../support/machine/needs.ts";
import { installSystemctl } from "../support/manual/hosts.ts";
import { PROBE_SECONDS, REPLY_SECONDS, retry } from "../support/wait.ts";

const NOTICE = "labels of Podman containers are not read";
const CONFIG = "/etc/dcos-net/config.json";
const POLICY = "name: data\ntasks: { labels: { tier: data } }\ningress:\n  - from: [{ labels: { tier: front } }]\n";

restAtFullLevel();

for (const runtime of [PODMAN_5, PODMAN_4]) {
  const programs = ["runc", "busybox", "ss", "curl", "jq", "haproxy", "podman", ...(runtime.needs.programs ?? [])];
  describePeer(`labels of ${runtime.title} containers`, { ...runtime.needs, programs }, function () {
    this.bail(true);
    let hosts: BareHosts;
    let host: BareHost;

    const serve = (name: string, options = "") =>
      host.must(`podman run --detach --stop-signal SIGKILL --name ${name} --network dcos ${options} \
        ${runtime.image(host)} sh -c 'mkdir -p /tmp/w; echo ${name} >/tmp/w/index.html; exec httpd -f -h /tmp/w'`);
    const fetch = async (client: string, target: string, seconds = REPLY_SECONDS) =>
      (await host.type(`timeout ${seconds} podman exec ${client} busybox wget -qO- http://${target}`)).stdout.trim();
    const expectAnswer = (client: string, target: string, answer: string) =>
      retry(async () => expect(await fetch(client, target), `${client} to ${target}`).to.equal(answer));
    const expectWorkload = (name: string, service: string) =>
      retry(async () => {
        const rows = (await host.must("dcos-net ps --wide")).split("\n").filter((row) => row.includes(name));
        expect(rows).to.have.length(1);
        expect(rows[0]?.split(/\s+/)).to.include.members([service, "podman"]);
      });

    before(async () => {
      hosts = await bareHosts();
      host = hosts.a;
      await Promise.all([runtime.install(host), installSystemctl(host)]);
      await host.must("dcos-net init");
      await host.must(`text=$(jq '.l7 = "on"' ${CONFIG}) && echo "$text" >${CONFIG}; systemctl restart dcos-net-agent`);
      await retry(() => host.must("ls /etc/cni/net.d/dcos.conf"));
      if (runtime.declare !== undefined) await host.must(runtime.declare("dcos"));
    });
    after(() => hosts?.stop());

    it("are only a notice while the socket is missing", async () => {
      expect(await host.must("dcos-net status --verbose || true")).not.to.contain(NOTICE);
      await serve("early", "--label tier=front --expose 80 --label VIP_0=/early:80");
      await expectWorkload("early", "early.podman");
      await retry(async () =>
        expect(await host.must("dcos-net status || true")).to.contain(`- source podman: the ${NOTICE}`),
      );
    });

    it("give a virtual IP once the socket appears", async () => {
      // This host has no systemd, so the test starts the service that podman.socket activates.
      await Remedies.on(host).follow("podman-labels-unread", /start podman\.socket/, () =>
        host.machine.start(["sh", "-c", "mkdir -p /run/podman; echo started; exec podman system service --time 0"]),
      );
      await serve("other", "--label com.docker.compose.project=blog --label com.docker.compose.service=cron");
      await expectAnswer("other", "early.podman.l4lb.thisdcos.directory", "early");
      await expectWorkload("early", "early.podman");
      await expectWorkload("other", "cron.blog");
      expect((await host.must("dcos-net task ls")).match(/^.*early.*$/gm)).to.have.length(1);
      await retry(async () => expect(await host.must("dcos-net status --verbose || true")).not.to.contain(NOTICE));
    });

    it("name a task, and give it a route", async () => {
      const labels = ["dcos.task=store", "dcos.framework=shop", "VIP_0=/store:80", "HAPROXY_GROUP=external"];
      await serve("blue", `-p 8080:80 --label ${[...labels, "HAPROXY_0_VHOST=shop.test"].join(" --label ")}`);
      await expectWorkload("blue", "store.shop");
      for (const name of ["store.shop.l4lb.thisdcos.directory", "store.shop.containerip.dcos.thisdcos.directory"])
        await expectAnswer("other", name, "blue");
      const request = `curl --silent --header 'Host: shop.test' http://${host.address}/`;
      await retry(async () => expect(await host.must(request)).to.equal("blue\n"));
    });

    it("do not break a container's first query", async () => {
      const command = `podman run --rm --network dcos ${runtime.image(host)} busybox wget -qO- http://early`;
      for (let run = 0; run < 3; run++) expect(await host.must(command)).to.equal("early\n");
    });

    it("are selected by policies, also after a restart of the agent", async () => {
      await host.must("cat >/run/policy.yaml; dcos-net policy apply /run/policy.yaml", { stdin: POLICY });
      await serve("vault", "--label tier=data");
      for (const restarts of [false, true]) {
        if (restarts) await host.must("systemctl restart dcos-net-agent");
        await expectAnswer("early", "vault", "vault");
        await expectAnswer("other", "early.podman.l4lb.thisdcos.directory", "early");
        expect(await fetch("other", "vault", PROBE_SECONDS)).to.equal("");
      }
    });

    it("have no effect if only the image supplies them, even after its tag has moved", async () => {
      const image = "localhost/labeled:1";
      await host.must(
        `podman import --quiet --change 'LABEL tier=front' --change 'LABEL dcos.task=taken' ${ROOTFS_TAR} ${image}`,
      );
      await host.must(`podman run --detach --stop-signal SIGKILL --name tool --network dcos \
        --cgroup-parent /${host.machine.cgroup} ${image} sleep 1000`);
      for (const restarts of [false, true]) {
        if (restarts) await host.must(`podman import --quiet ${ROOTFS_TAR} ${image}; systemctl restart dcos-net-agent`);
        await expectAnswer("tool", "early", "early");
        expect(await fetch("tool", "vault", PROBE_SECONDS)).to.equal("");
        const { workloads } = JSON.parse(await host.must("dcos-net inspect tool.podman --json"));
        expect(workloads[0].ignoredLabels).to.deep.equal(["dcos.task", "tier"]);
      }
    });

    it("are withdrawn with their containers, which ends the use of the socket", async () => {
      const listConnections = () => host.must("ss --no-header --unix state established src /run/podman/podman.sock");
      expect(await listConnections()).not.to.equal("");
      await host.must("podman rm --force --all");
      await retry(async () => expect(await listConnections()).to.equal(""));
      await retry(async () => expect(await host.must("dcos-net task ls")).not.to.match(/early|store/));
    });
  });
}

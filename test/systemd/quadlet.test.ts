import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { MAX_UPTIME_MS } from "../hosts/host.ts";
import type { SystemdHost } from "../hosts/systemd-host.ts";
import { restAtFullLevel } from "../support/level.ts";
import { imageScript } from "../support/machine/image.ts";
import { describePeer } from "../support/machine/needs.ts";
import { PODMAN5, whyNoPodman5 } from "../support/machine/podman.ts";
import { findCommand, parseSteps, readPage } from "../support/manual/manual.ts";
import { PROBE_SECONDS } from "../support/wait.ts";
import { AGENT_UNIT, expectHealthy, formCluster, usePair } from "./cluster.ts";

const GUIDE = "docs/guides/podman.md";
const IMAGE = "docker.io/library/busybox";
const UNITS = "/etc/containers/systemd";
const NEEDS = { programs: ["dpkg-deb", "debootstrap", "zstd"], unavailable: whyNoPodman5() };

restAtFullLevel();

describePeer("Podman 5 on systemd hosts", NEEDS, function () {
  this.timeout(MAX_UPTIME_MS);
  const pair = usePair();

  before("install Podman 5 and form the cluster", async () => {
    const { lan, deb } = pair();
    const directory = mkdtempSync(join(tmpdir(), "podman5-"));
    try {
      const archive = join(directory, "podman5.tar");
      await Bun.$`tar -C ${PODMAN5} --exclude=podman-testing --exclude=usr/share/doc -cf ${archive} usr`;
      for (const host of lan.hosts) await host.upload(archive);
    } finally {
      rmSync(directory, { recursive: true });
    }
    const install = `dpkg --install ${deb}
      ${imageScript("/root/busybox", "/root/busybox.tar").replace("httpd nc", "httpd wget nc")}
      tar -C / --keep-directory-symlink -xf /root/podman5.tar; rm /root/podman5.tar
      sed -i 's/"cni"$/"netavark"/' /etc/containers/containers.conf
      systemctl unmask podman; systemctl daemon-reload
      podman import /root/busybox.tar ${IMAGE}`;
    await Promise.all(lan.hosts.map((host) => host.must(install)));
    for (const host of lan.hosts) expect(await host.must("podman --version")).to.match(/version 5\./);
    await formCluster(pair());
  });

  async function expectTraffic(): Promise<void> {
    const { master, worker } = pair();
    const get = (url: string) => `busybox timeout ${PROBE_SECONDS} busybox wget -qO- ${url}`;
    expect(await worker.retry(`podman exec db ${get("http://web")}`)).to.equal("hello");
    expect(await master.retry(`podman exec web ${get("http://db")}`)).to.equal("rows");
    expect(await worker.retry(get(`http://${master.address}:8080`))).to.equal("hello");
  }

  const show = (host: SystemdHost, unit: string, property: string) =>
    host.must(`systemctl show --value --property=${property} ${unit}`);

  it("runs the guide", async () => {
    const { master, worker } = pair();
    const end = readPage(GUIDE).split("\n").indexOf("## Podman 4");
    for (const { host: name, command, output } of parseSteps(GUIDE).filter(({ line }) => line < end)) {
      const host = name === "node-a" ? master : worker;
      const script = `mkdir -p /root/app; cd /root/app; ${command}`;
      // These steps need the result of a step on the other host.
      if (output !== "") expect(await host.retry(script), command).to.equal(output.trim());
      else if (command.startsWith("podman network create")) await host.retry(script);
      else await host.must(script);
    }
  });

  it("joins the overlay that has the name of a Quadlet file", async () => {
    const { worker } = pair();
    const web = findCommand(GUIDE, `mkdir -p ${UNITS}; cat >${UNITS}/web.container`);
    await worker.must(web.replaceAll("web", "db").replace("hello", "rows"));
    await worker.write(`${UNITS}/shop.network`, "[Network]\nDriver=dcos\n");
    await worker.must("systemctl daemon-reload; systemctl start db");
    await expectTraffic();
  });

  it("keeps the containers running while the agent stops", async () => {
    const { master } = pair();
    const started = await show(master, "web", "InvocationID");
    await master.must(`systemctl stop ${AGENT_UNIT}; systemctl is-active web; systemctl start ${AGENT_UNIT}`);
    expect(await show(master, "web", "InvocationID")).to.equal(started);
  });

  it("starts the application after the agent when both hosts reboot", async () => {
    const { master, worker } = pair();
    await Promise.all([master.reboot(), worker.cutPower().then(() => worker.boot())]);
    for (const [host, service] of [
      [master, "web"],
      [worker, "db"],
    ] as const) {
      const ready = Number(await show(host, AGENT_UNIT, "ActiveEnterTimestampMonotonic"));
      for (const unit of [service, "shop-network"]) {
        expect(await show(host, unit, "ActiveState"), unit).to.equal("active");
        expect(await show(host, unit, "After")).to.contain(AGENT_UNIT);
        expect(Number(await show(host, unit, "InactiveExitTimestampMonotonic")), unit).to.be.at.least(ready);
      }
    }
    await expectTraffic();
    await expectHealthy(pair());
  });
});

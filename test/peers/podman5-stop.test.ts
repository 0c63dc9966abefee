import { expect } from "chai";
import { restAtFullLevel } from "../support/level.ts";
import { type BareHost, type BareHosts, bareHosts } from "../support/machine/bare-hosts.ts";
import { PODMAN_5 } from "../support/machine/named-runtimes.ts";
import { describePeer } from "../support/machine/needs.ts";
import { installSystemctl } from "../support/manual/hosts.ts";
import { retry } from "../support/wait.ts";

const LABELS = "--network dcos --label VIP_0=/p:80";
/** Closes its port on SIGTERM, and then never finishes its shutdown. */
const SERVER = `sh -c 'httpd -f -p 8080 & p=$!; trap "kill $p; sleep 1d" TERM; wait'`;

restAtFullLevel();

const programs = ["runc", "busybox", "podman", ...(PODMAN_5.needs.programs ?? [])];
describePeer("Podman 5 backends", { ...PODMAN_5.needs, programs }, () => {
  let hosts: BareHosts;
  let host: BareHost;

  const expectRow = (name: string, state: string) =>
    retry(async () => {
      const rows = (await host.must("dcos-net ps")).split("\n").filter((row) => row.includes(name));
      expect(rows).to.have.length(1);
      expect(rows[0]?.split(/\s+/)).to.include.members([`${name}.podman`, state]);
    });

  before(async () => {
    hosts = await bareHosts();
    host = hosts.a;
    await Promise.all([PODMAN_5.install(host), installSystemctl(host)]);
    await host.must("dcos-net init");
    await retry(() => host.must("ls /etc/cni/net.d/dcos.conf"));
    await host.must("podman network create --driver dcos dcos");
    await host.machine.start(["sh", "-c", "mkdir -p /run/podman; echo started; exec podman system service --time 0"]);
    await retry(() => host.must("test -S /run/podman/podman.sock"));
  });
  after(() => hosts?.stop());

  for (const [name, command] of Object.entries({ halted: "stop", removed: "rm --force" }))
    it(`are stopping from the start of \`podman ${command}\``, async () => {
      await host.must(`podman run --detach --name ${name} --expose 8080 ${LABELS} ${PODMAN_5.image(host)} ${SERVER}`);
      await retry(async () => expect(await host.must("dcos-net vip ls")).to.contain("p.podman"));
      await expectRow(name, "running");
      await host.machine.start(["sh", "-c", `echo started; exec podman ${command} --time 3600 ${name}`]);
      await expectRow(name, "killing");
      expect(await host.must("dcos-net status --verbose || true")).not.to.contain("source podman");
      await host.must(`podman kill ${name}`);
      await retry(async () => expect(await host.must("dcos-net vip ls")).not.to.contain("p.podman"));
    });

  it("have the name of their pod", async () => {
    const infra = `--infra-command 'busybox sleep 1d' ${PODMAN_5.image(host).replace(/\S+$/, "--infra-image $&")}`;
    await host.must(`podman pod create --name cart ${infra} -p 8080:8080 ${LABELS} && podman pod start cart`);
    await retry(async () => expect(await host.must("dcos-net vip ls")).to.contain("p.podman"));
    await expectRow("cart", "running");
    expect(await host.must("dcos-net task ls")).not.to.contain("-infra");
    await host.must("podman pod rm --force --time 0 cart");
  });
});

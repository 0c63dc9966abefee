import { dirname } from "node:path";
import { expect } from "chai";
import { EXECUTABLE } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { ROOTFS_TAR, writeImage } from "../support/machine/image.ts";
import { Machine } from "../support/machine/machine.ts";
import { describePeer, PLUGINS } from "../support/machine/needs.ts";
import { configurePodman5, PODMAN5, whyNoPodman5 } from "../support/machine/podman.ts";
import { PROBE_SECONDS, REPLY_SECONDS } from "../support/wait.ts";

// Gives the same commands to Podman's bridge driver and to the dcos driver, and compares the containers' networks.

const IMAGE = "localhost/peer:1";
const V4 = "--subnet 10.70.0.0/24";
const DUAL = `${V4} --subnet fd70::/64`;

/** The options of `podman network create`, and of `--network NAME:`. */
type Case = readonly [network: string, container?: string];

const SAME: readonly Case[] = [
  [V4],
  [DUAL],
  ["--subnet fd70::/64"],
  [`${V4} --subnet 10.71.0.0/24`],
  [`${V4} --gateway 10.70.0.254`],
  [`${V4} --ip-range 10.70.0.128/25`],
  [`${V4} --ip-range 10.70.0.20-10.70.0.30`],
  [`${V4} --ip-range 10.70.0.128/25`, "ip=10.70.0.9"],
  [`${V4} --internal`, "ip=10.70.0.50"],
  [`${V4} --internal --route 10.80.0.0/16,10.70.0.9`, "ip=10.70.0.50"],
  [`${V4} --interface-name custom0`],
  [`${V4} --ipam-driver host-local --label team=shop`],
  [`${DUAL} --route 10.80.0.0/16,10.70.0.9 --route 10.81.0.0/16,10.70.0.1,7 --route fd80::/48,fd70::9,300`],
  [`${V4} --route 0.0.0.0/0,10.70.0.9 --opt no_default_route=1`],
  [`${V4} --route 10.80.0.0/16,10.99.0.1`],
  [`${V4} --route 10.80.0.0/16,fd70::1`],
  [`${DUAL} --opt metric=50`],
  [`${V4} --opt metric=0`],
  [`${V4} --opt metric=4294967295`],
  [`${V4} --opt metric=-1`],
  [`${DUAL} --opt no_default_route=true`],
  [`${V4} --opt no_default_route=false`],
  [`${V4} --opt no_default_route=perhaps`],
  [`${V4} --opt mtu=1300`],
  [`${V4} --opt mtu=0`],
  [`${V4} --opt mtu=large`],
  [`${V4} --opt mode=managed`],
  [`${V4} --opt isolate=false`],
  [`${V4} --opt colour=red`],
  [`${V4} --interface-name podman0`],
  [DUAL, "ip=10.70.0.50,ip=fd70::50"],
  [DUAL, "ip=fd70::50"],
  [V4, "ip=10.99.0.50"],
  [V4, "mac=92:d0:c6:0a:29:33,interface_name=web0"],
];

/** The intended differences: Podman's driver creates these networks, and the dcos driver names the field. */
const REJECTED: readonly (readonly [...Case, field: string])[] = [
  [`${V4} --opt vlan=5`, "", "--opt vlan"],
  [`${V4} --opt vrf=blue`, "", "--opt vrf"],
  [`${V4} --opt mode=unmanaged`, "", "--opt mode"],
  // The released meaning of `isolate` has no strict form.
  [`${V4} --opt isolate=strict`, "", "--opt isolate"],
  [`${V4} --opt com.docker.network.driver.mtu=1300`, "", "--opt com.docker.network.driver.mtu"],
  [`${V4} --disable-dns=false --dns 10.70.0.53`, "", "--dns"],
  ["--ipam-driver none", "", "--ipam-driver none"],
  [V4, "host_interface_name=outer0", "host_interface_name"],
];

const DESCRIBE = "busybox ip -o link; busybox ip -o address; busybox ip route; busybox ip -6 route";

restAtFullLevel();

const NEEDS = {
  programs: ["runc", "busybox", "nft"],
  unavailable: whyNoPodman5(),
  beyondReference: "are no plugins of netavark",
};

describePeer("the dcos driver and Podman's bridge driver", NEEDS, () => {
  let machine: Machine;
  let count = 0;
  const podman = (words: string, ...last: string[]) => machine.run(["podman", ...words.split(" "), ...last]);
  const run = (network: string, script: string, options = "--rm") =>
    podman(
      `run ${options} --cgroup-parent /${machine.cgroup} --cap-add NET_RAW --network ${network} ${IMAGE} sh -c`,
      script,
    );

  before(async () => {
    machine = await Machine.start(PLUGINS, [dirname(EXECUTABLE)]);
    await configurePodman5(machine, PODMAN5, `${PLUGINS}/dcos`);
    await machine.write("/etc/containers/containers.conf.d/firewall.conf", '[network]\nfirewall_driver = "nftables"\n');
    await writeImage(machine);
    await machine.must(["podman", "import", "--quiet", ROOTFS_TAR, IMAGE]);
  });
  afterEach(() =>
    machine.script(`podman rm --all --force --time 0; podman network prune --force
      for bridge in $(ip -brief link show type bridge | cut -d ' ' -f 1); do ip link delete $bridge; done`),
  );
  after(() => machine.stop());

  /** The networks have no DNS, because the drivers use different servers on purpose. */
  async function create(driver: string, options: string) {
    const name = `net${++count}`;
    return { name, ...(await podman(`network create --driver ${driver} --disable-dns ${options} ${name}`)) };
  }

  /** Returns no lines if the network or the container is rejected. */
  async function observe(driver: string, [options, container]: Case): Promise<{ lines: string[]; stderr: string }> {
    const { name, code, stderr } = await create(driver, options);
    if (code !== 0) return { lines: [], stderr };
    const result = await run(container ? `${name}:${container}` : name, DESCRIBE);
    await podman(`network rm ${name}`);
    return { lines: summarize(result.stdout, container?.includes("mac=") === true), stderr: result.stderr };
  }

  for (const each of SAME) {
    it(`agree on ${each.join(" with ")}`, async () => {
      const [theirs, ours] = [await observe("bridge", each), await observe("dcos", each)];
      expect(ours.lines, `${theirs.stderr}${ours.stderr}`).to.deep.equal(theirs.lines);
      const isInvalid = /10\.99|,fd70::1$|=-1|perhaps|large|colour|podman0/.test(each.join(" "));
      expect(ours.lines.length === 0, ours.stderr).to.equal(isInvalid);
    });
  }

  for (const [options, container, field] of REJECTED) {
    it(`differ on ${field}, which the dcos driver rejects`, async () => {
      const { lines, stderr } = await observe("dcos", [options, container ?? ""]);
      expect(lines).to.be.empty;
      expect(stderr).to.contain(`does not support ${field}`);
      expect(await create("bridge", options)).to.include({ code: 0 });
    });
  }

  it("differ on an internal network without DNS, where only the dcos driver reserves a gateway address", async () => {
    expect((await observe("bridge", [`${V4} --internal`])).lines).to.include("eth0 10.70.0.1/24");
    expect((await observe("dcos", [`${V4} --internal`])).lines).to.include("eth0 10.70.0.2/24");
  });

  it("differ on isolate=true, which separates the containers of a dcos network and prints a warning", async () => {
    for (const [driver, subnet] of Object.entries({ bridge: "10.70.0", dcos: "10.71.0" })) {
      const { name, stderr } = await create(driver, `--subnet ${subnet}.0/24 --opt isolate=true`);
      expect(stderr.includes("isolate=true blocks"), stderr).to.equal(driver === "dcos");
      expect(await run(`${name}:ip=${subnet}.9`, "sleep 1d", "--detach")).to.include({ code: 0 });
      const { stdout } = await run(
        name,
        `ping -c 1 -W ${driver === "dcos" ? PROBE_SECONDS : REPLY_SECONDS} ${subnet}.9`,
      );
      expect(stdout).to.contain(driver === "dcos" ? " 0 packets received" : " 1 packets received");
    }
  });

  it("start the containers of a network whose fields release a8c58f30 ignored", async () => {
    const { name } = await create("dcos", V4);
    const path = `/etc/containers/networks/${name}.json`;
    const stored = {
      ...JSON.parse(await machine.must(["cat", path])),
      ipam_options: { driver: "host-local" },
      options: { isolate: "strict" },
      routes: [{ destination: "fd80::/48", gateway: "fd70::9" }],
      network_dns_servers: ["10.70.0.53"],
    };
    await machine.write(path, JSON.stringify(stored));
    const { code, stdout, stderr } = await run(`${name}:host_interface_name=outer0`, DESCRIBE);
    expect(code, stderr).to.equal(0);
    expect(summarize(stdout, false)).to.include("default via 10.70.0.1 dev eth0");
    for (const field of ["isolate=strict", "--route", "--dns", "host_interface_name"]) expect(stderr).to.contain(field);
  });
});

/** Keeps the interfaces' names, MTUs and global addresses, and the routes through a gateway. */
function summarize(output: string, hasMac: boolean): string[] {
  const lines = output.split("\n").flatMap((line) => {
    const link = /^\d+: (\w+)@\S+ \S+ (mtu \d+) .*link\/ether (\S+)/.exec(line);
    if (link !== null) return link.slice(1, hasMac ? 4 : 3).join(" ");
    const address = /^\d+: (\w+) +inet6? (\S+) .*scope global/.exec(line);
    if (address !== null) return address.slice(1).join(" ");
    return line.includes(" via ") ? line.trim().replace(/ +/g, " ") : [];
  });
  return lines.sort();
}

import { expect } from "chai";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { hasProtectedTables } from "../support/kernel/release.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { casesByLevel, itAtFullLevel } from "../support/level.ts";
import { skipBecause } from "../support/needs-root.ts";
import { PROBE_SECONDS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

const OVERLAYS = [
  "open=10.90.0.0/16,fd00:90::/64",
  "red=10.91.0.0/16,fd00:91::/64,isolated",
  "blue=10.92.0.0/16,isolated",
];
/** The kernel state that a reboot removes, as far as isolation depends on it. */
const LOSE_KERNEL_STATE = "nft flush ruleset; for link in vtep1024 m-open m-red m-blue; do ip link delete $link; done";

describeLab("the guards of isolated networks", function () {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();
  const { labs } = lab;
  const addresses = new Map<string, readonly string[]>();

  const shell = (host: number, script: string) => lab.onHost(host, "sh", "-ec", script);
  const runArguments = (name: string, overlay: string, host = 1) =>
    `lab run --node ${host} --name ${name} --overlay ${overlay} -- sleep 1d`.split(" ");
  const address = (name: string, index = 0) => addresses.get(name)?.[index] ?? "no address";
  const bindings = () => shell(1, "nft list table bridge dcos_bind 2>/dev/null || true");

  async function run(name: string, overlay: string, host = 1): Promise<void> {
    await labs.ok(...runArguments(name, overlay, host));
    for (const each of (await lab.status()).containers) addresses.set(each.name, each.addresses);
  }

  /** Adds a second CNI attachment to a container on node 1, and returns its addresses. */
  async function attach(name: string, overlay: string): Promise<string[]> {
    const directory = lab.config(1)["cni_dir"];
    const bin = lab.path(1, "../bin");
    const variables = `CNI_COMMAND=ADD CNI_CONTAINERID=${name} CNI_IFNAME=eth1 CNI_NETNS=${await lab.netnsOf(name)}`;
    const result = await shell(1, `${variables} CNI_PATH=${bin} ${bin}/dcos <${directory}/${overlay}.conf`);
    const { ip4, ip6 } = JSON.parse(result) as Record<"ip4" | "ip6", { ip: string }>;
    return [ip4, ip6].map(({ ip }) => ip.replace(/\/.*/, ""));
  }

  async function reaches(from: string, target: string, ...options: string[]): Promise<boolean> {
    const ping = ["ping", "-c", "1", "-W", String(PROBE_SECONDS), ...options, target];
    return (await labs.exec({ name: from }, ...ping)).status === 0;
  }

  const expectReach = (from: string, target: string, ...options: string[]) =>
    retry(async () => expect(await reaches(from, target, ...options), `${from} to ${target}`).to.equal(true));

  async function expectIsolation(): Promise<void> {
    await expectReach("web", address("db"));
    expect(await reaches("other", address("db")), "from another isolated overlay").to.equal(false);
  }

  before(async () => {
    await lab.up("--nodes", "2", ...OVERLAYS.flatMap((overlay) => ["--overlay", overlay]));
    await Promise.all([run("db", "red"), run("web", "red"), run("far", "red", 2), run("other", "blue")]);
  });

  it("keeps a container from using or attracting its neighbor's addresses", async () => {
    await run("thief", "red");
    const [v4, v6] = [address("web"), address("web", 1)];
    await lab.inContainer(
      "thief",
      "sh",
      "-ec",
      `ip address add ${v4}/25 dev eth0; ip address add ${v6}/81 dev eth0 nodad`,
    );
    const stolen = [reaches("thief", address("db"), "-I", v4), reaches("thief", address("db", 1), "-I", v6)];
    expect(await Promise.all(stolen)).to.deep.equal([false, false]);
    await Promise.all([v4, v6].flatMap((target) => [expectReach("db", target), expectReach("far", target)]));
    const mac = /link\/ether (\S+)/.exec(await lab.inContainer("web", "ip", "link", "show", "eth0"))?.[1];
    const neighbors = await lab.inContainer("db", "ip", "neighbor");
    for (const target of [v4, v6]) expect(neighbors).to.include(`${target} dev eth0 lladdr ${mac}`);
    expect(await bindings()).to.include(address("thief"));
    await labs.ok("lab", "stop", "--name", "thief");
    expect(await bindings()).not.to.include(address("thief"));
  });

  itAtFullLevel("lets a container use both of its networks, whichever has the default route", async () => {
    await Promise.all([run("outside", "open", 2), run("red-first", "red"), run("open-first", "open")]);
    const openFirst = await attach("open-first", "red");
    const redFirst = await attach("red-first", "open");
    for (const family of [0, 1]) {
      await Promise.all([
        ...["open-first", "red-first"].flatMap((name) =>
          ["far", "outside"].map((peer) => expectReach(name, address(peer, family))),
        ),
        expectReach("far", openFirst[family] ?? ""),
        expectReach("outside", redFirst[family] ?? ""),
        // The host is in neither overlay, so only the source address selects the interface for the reply.
        ...[openFirst, redFirst].map((to) => retry(() => shell(2, `ping -c 1 -W ${PROBE_SECONDS} ${to[family]}`))),
      ]);
    }
    for (const name of ["open-first", "red-first"]) {
      expect(await lab.inContainer(name, "ip", "route", "get", "10.77.0.2", "fibmatch")).to.include(
        "0.0.0.0/1 via 10.90.",
      );
      await expectReach(name, "10.77.0.2");
    }
    const gateway = address("red-first").replace(/\d+$/, "1");
    await lab.inContainer("red-first", "ip", "route", "add", "10.77.0.2", "via", gateway);
    const { stdout } = await lab.tryCommand(1, "trace", "--from", await lab.netnsOf("red-first"), "10.77.0.2");
    expect(stdout).to.include(`bind the client to ${redFirst[0]}`);
    await lab.inContainer("open-first", "ip", "link", "delete", "eth1");
    await retry(async () => expect(await lab.inContainer("open-first", "ip", "rule")).not.to.include("32171"));
    expect(await lab.inContainer("web", "ip", "rule")).not.to.include("32171");
  });

  itAtFullLevel("traces a dual-stack virtual IP from a container without IPv6", async () => {
    await labs.ok(..."lab run --node 2 --name dual --overlay open --vip dual:80 -- dcos-net lab serve".split(" "));
    const from = await lab.netnsOf("other");
    await retry(async () => {
      const { status, stdout } = await lab.tryCommand(1, "trace", "--from", from, "dual.lab:80");
      expect(stdout).to.include("has no IPv6 address");
      expect(status, stdout).to.equal(0);
    });
  });

  itAtFullLevel("reports one task with backends on two networks, until a binding refuses its label", async () => {
    const ports = [{ container: 80, vips: ["192.0.2.9:80"] }];
    lab.setTask(1, "mixed", { addresses: [address("db"), "10.90.0.77"], ports });
    const status = async () => (await lab.tryCommand(1, "status", "--verbose")).stdout.replace(/\s+/g, " ");
    await retry(async () => expect(await status()).to.include("red are not shared"));
    await lab.command(1, "binding", "add", "192.0.2.0/24", "another", "--force");
    await retry(async () => expect(await status()).not.to.include("red are not shared"));
    const vips = [1, 2, 3, 4, 5, 6, 7].map((host) => `192.0.2.${host}:80`);
    lab.setTask(1, "mixed", { addresses: [address("db")], ports: [{ container: 80, vips }] });
    await retry(async () => expect(await status()).to.include("and 2 more problems with labels"));
    lab.setTask(1, "mixed");
  });

  it("stays isolated through a flush, and restores the bindings", async function () {
    if (!hasProtectedTables()) skipBecause(this, "protected nftables tables need Linux 6.9");
    await lab.signal(1, "SIGSTOP");
    try {
      const tables = await shell(1, "nft flush ruleset; nft list tables");
      expect(tables).to.include("dcos_overlay").and.include("dcos_tunnel");
      await expectIsolation();
    } finally {
      await lab.signal(1, "SIGCONT");
    }
    await retry(async () =>
      expect(await bindings())
        .to.include(address("web"))
        .and.include(address("web", 1)),
    );
  });

  itAtFullLevel("follows a member that sends from another address, and names an unknown source", async () => {
    await shell(1, "ip route add 10.78.0.0/16 dev eth0");
    await shell(2, "ip address add 10.78.0.2/32 dev eth0; ip route add 10.77.0.1 dev eth0 src 10.78.0.2");
    await expectReach("far", address("db"));
    const chain = "add table ip test; add chain ip test out { type filter hook output priority 0 ; }";
    const rule = "add rule ip test out udp dport 64000 ip saddr set 10.78.0.99";
    await shell(2, `nft '${chain}; ${rule}'; ip address add 10.78.0.99/32 dev eth0 scope link`);
    expect(await reaches("far", address("db"))).to.equal(false);
    const status = async () => (await lab.tryCommand(1, "status", "--verbose")).stdout;
    await retry(async () => expect(await status()).to.include("no known member: 10.78.0.99"));
    const remedies = Remedies.inLab(lab, 1);
    await remedies.follow("tunnel-source-dropped", /vxlan_extra_sources .* 10\.78\.0\.99\/32$/, () =>
      lab.command(1, "config", "set", "vxlan_extra_sources", "10.78.0.99/32"),
    );
    await expectReach("far", address("db"));
    await retry(async () => expect(await status()).not.to.include("no known member"));
    await shell(2, "nft delete table ip test; ip route delete 10.77.0.1");
  });

  itAtFullLevel("binds and releases running containers if their network's isolation changes", async () => {
    await Promise.all([run("early", "open"), run("peer", "open")]);
    // The nodes register concurrently, so either can have the first subnet.
    const spare = address("early").replace(/\d+$/, "99");
    await lab.inContainer("early", "ip", "address", "add", `${spare}/25`, "dev", "eth0");
    await expectReach("early", address("peer"), "-I", spare);
    await lab.command(1, "network", "update", "open", "--isolated");
    await retry(async () =>
      expect(await bindings())
        .to.include(address("early"))
        .and.include(address("peer")),
    );
    expect(await reaches("early", address("peer"), "-I", spare)).to.equal(false);
    for (const index of [0, 1]) await expectReach("early", address("peer", index));
    await lab.command(1, "network", "update", "open", "--no-isolated");
    await expectReach("early", address("peer"), "-I", spare);
    expect(await bindings())
      .to.include(address("db"))
      .and.not.include("10.90.");
    for (const name of ["early", "peer"]) await labs.ok("lab", "stop", "--name", name);
  });

  for (const signal of casesByLevel(["SIGKILL", "SIGTERM"] as const, (each) => each === "SIGTERM")) {
    it(`stays isolated and attaches containers after ${signal}`, async () => {
      await lab.signal(1, signal);
      await run(`late-${signal.toLowerCase()}`, "blue");
      expect(await bindings()).to.include(address(`late-${signal.toLowerCase()}`));
      await expectIsolation();
      if (signal === "SIGTERM") return;
      await lab.start(1);
      await lab.agree([1, 2], 2);
    });
  }

  it("leaves a ruleset that nft can load after a clean stop", async () => {
    await shell(1, "{ echo flush ruleset; nft list ruleset; } | nft -f -");
    await expectIsolation();
  });

  it("delays containers at boot until they are isolated, even if the rest of the cluster is down", async () => {
    await lab.signal(2, "SIGKILL");
    await shell(1, LOSE_KERNEL_STATE);
    const refused = await labs.run(...runArguments("too-early", "red"));
    expect(refused.status).not.to.equal(0);
    expect(refused.stderr).to.include("has not installed the network's rules");
    await run("unaffected", "open");
    // On a slow machine, the agent can need longer than a container waits.
    await Promise.all([retry(() => run("waiting", "blue")), lab.start(1)]);
    expect(await reaches("waiting", address("db"))).to.equal(false);
    await expectIsolation();
  });

  it("keeps the protections of the containers that a cleanup keeps", async () => {
    await lab.signal(1, "SIGKILL");
    const listProtections = () =>
      shell(1, "nft list tables | grep -E 'dcos_(overlay|tunnel|bind)' | sort; ip route show type unreachable");
    const before = await listProtections();
    expect(before).to.match(/dcos_bind.*dcos_overlay.*dcos_tunnel.*unreachable 10\.91\./s);
    const { status, stdout } = await lab.tryCommand(1, "cleanup");
    expect(status).to.equal(1);
    expect(stdout).to.include("left: table inet dcos_overlay (protects the containers that are still attached)");
    expect(await listProtections()).to.equal(before);
    await expectReach("web", address("db"));
    expect(await reaches("waiting", address("db"))).to.equal(false);
  });

  it("leaves no table or route after a forced cleanup", async () => {
    await lab.command(1, "cleanup", "--force");
    expect(await shell(1, "nft list tables; ip route show proto 171; ip -6 route show proto 171")).to.equal("");
  });
});

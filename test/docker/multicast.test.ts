import { readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect } from "chai";
import type { ControllerList } from "../../agent/debug/controllers.ts";
import { isMulticastPort } from "../../firewall/agent-ports.ts";
import { TC_PRIORITIES } from "../../kernel/packet-path/identifiers.ts";
import { formatIp } from "../../lib/address.ts";
import { multicastFeature } from "../../overlay/multicast/agent/feature.ts";
import { MULTICAST_TABLE } from "../../overlay/multicast/model.ts";
import { deriveVni } from "../../overlay/multicast/networks.ts";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { hasProtectedTables } from "../support/kernel/release.ts";
import { RULESET_DAMAGE, Ruleset } from "../support/kernel/ruleset.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { restAtFullLevel } from "../support/level.ts";
import { describeDocker } from "../support/machine/docker-engines.ts";
import { imageScript } from "../support/machine/image.ts";
import { retry, TEST_LIMIT_MS } from "../support/wait.ts";

const IMAGE = "busybox:test";
const PROGRAM = join(import.meta.dir, "../support/traffic/multicast.pl");
const [GROUP, GROUP6] = ["239.2.2.3", "ff0e::8:8:8"];
const BROADCAST = "10.201.15.255";
const SHOP_PORT = `dcos-mc-${deriveVni("shop").toString(16)}`;
/** Two network names with the same identifier. */
const COLLIDING = ["net1669", "net2713"] as const;

interface Member {
  readonly name: string;
  readonly node: number;
  readonly enter: readonly string[];
  readonly address: string;
  readonly address6: string;
  readonly log: string;
}

restAtFullLevel();

describeDocker("multicast on project networks", ["perl", "wireguard-go"], function () {
  this.timeout(TEST_LIMIT_MS);
  // The tests build on each other.
  this.bail(true);
  const lab = useClusterLab();
  const children: Bun.Subprocess[] = [];
  lab.onClose(() => children.map((child) => child.kill()));
  const docker = async (node: number, ...args: string[]) => (await lab.onHost(node, "docker", ...args)).trim();
  let [a, b, other] = [] as unknown as [Member, Member, Member];
  let [containers, words] = [0, 0];

  async function start(node: number, name: string, network: string): Promise<Member> {
    const options = ["--name", name, "--network", network, "--label", `role=${name}`, "--stop-signal", "KILL"];
    // The engine has its own PIDs, so the command line identifies the container's process.
    const command = ["busybox", "sleep", String(86_000 + ++containers)];
    await docker(node, "run", "--detach", ...options, IMAGE, ...command);
    const pid = (await Bun.$`pgrep --full ${`^${command.join(" ")}$`}`.text()).trim();
    const format = "{{range .NetworkSettings.Networks}}{{.IPAddress}} {{.GlobalIPv6Address}}{{end}}";
    const [address = "", address6 = ""] = (await docker(node, "inspect", "--format", format, name)).split(" ");
    const [enter, log] = [["nsenter", `--net=/proc/${pid}/ns/net`], lab.path(node, `${name}.log`)];
    const groups = address6 === "" ? [GROUP] : [GROUP, GROUP6];
    children.push(Bun.spawn([...enter, "perl", PROGRAM, "listen", log, ...groups], { stderr: "inherit" }));
    await retry(() => expect(readFileSync(log, "utf8")).to.include("ready"));
    return { name, node, enter, address, address6, log };
  }

  function createDockerNetwork(node: number, name: string): Promise<string> {
    const options = ["--driver", "dcos", "--ipam-driver", "null", "-o", `network=${name}`, "-o", `project=${name}`];
    return retry(() => docker(node, "network", "create", ...options, name));
  }

  const listHeard = ({ log }: Member, word: string) =>
    readFileSync(log, "utf8")
      .split("\n")
      .filter((line) => line.split(" ")[1] === word);

  /** Returns the word that identifies the datagrams. */
  async function send(from: Member, destination = GROUP, size = 64, count = 1): Promise<string> {
    const word = `word${++words}`;
    await Bun.$`${from.enter} perl ${PROGRAM} send ${destination} ${word} ${size} ${count}`.quiet();
    return word;
  }

  async function expectHeard(from: Member, to: Member, destination = GROUP, size = 64): Promise<void> {
    const source = destination.includes(":") ? from.address6 : from.address;
    const sent: string[] = [];
    await retry(async () => {
      sent.push(await send(from, destination, size));
      const heard = sent.flatMap((word) => listHeard(to, word));
      expect(heard, `${from.name} to ${destination}, ${size} bytes`).not.to.be.empty;
      expect(heard).to.deep.equal([...new Set(heard)]);
      for (const line of heard) expect(line).to.match(new RegExp(`^${source} \\w+ ${size}$`));
    });
  }

  async function expectAllPaths(): Promise<void> {
    for (const destination of [GROUP, GROUP6, "255.255.255.255", BROADCAST]) {
      for (const size of destination === GROUP6 ? [64, 1200] : [64, 1400, 20_000]) {
        await expectHeard(a, b, destination, size);
        await expectHeard(b, a, destination, size);
      }
    }
  }

  const listPeers = (node: number) =>
    lab
      .host(node)
      .fdb(SHOP_PORT)
      .map(({ remote }) => formatIp(remote))
      .sort();
  const tunnelAddress = async (node: number): Promise<string> =>
    JSON.parse(await lab.run(node, "overlay show --json")).tunnel.addresses[0].split("/")[0];
  const listKinds = (node: number) => lab.findings(node).map(({ kind }) => kind);
  const expectFinding = (node: number, kind: string) =>
    retry(async () => {
      await lab.tryRun(node, "status --verbose");
      const finding = lab.findings(node).find((each) => each.kind === kind);
      if (finding === undefined) throw new Error(`no finding ${kind} among ${listKinds(node)}`);
      return finding;
    });

  before(async () => {
    await lab.up("--nodes", "3", "--docker");
    const tar = lab.path(1, "rootfs.tar");
    await Bun.$`sh -ec ${imageScript(lab.path(1, "rootfs"), tar)}`.quiet();
    await lab.run(1, "network create shop --project shop --subnet 10.201.0.0/20 --ipv6");
    await lab.run(1, "network create blog --project blog");
    for (const node of lab.hosts) {
      await docker(node, "import", tar, IMAGE);
      for (const name of ["shop", "blog"]) await createDockerNetwork(node, name);
    }
    [a, b, other] = await Promise.all([start(1, "alpha", "shop"), start(2, "beta", "shop"), start(2, "other", "blog")]);
  });

  it("copies multicast and broadcast once, and only within the network", async () => {
    await expectAllPaths();
    expect(readFileSync(other.log, "utf8")).to.equal("ready\n");
    await lab.agree();
  });

  it("sends copies only to the nodes that have containers on the network", async () => {
    const [second, third] = [await tunnelAddress(2), await tunnelAddress(3)];
    expect(listPeers(1)).to.deep.equal([second]);
    const c = await start(3, "gamma", "shop");
    await expectHeard(c, a);
    await expectHeard(a, c);
    expect(listPeers(1)).to.deep.equal([second, third].sort());
    await docker(3, "rm", "--force", "gamma");
    await retry(() => expect(listPeers(1)).to.deep.equal([second]));
  });

  it("accepts copies only from the kernel of another node, through the tunnel", async () => {
    const forge = (destination: string, word: string) =>
      ["perl", PROGRAM, "forge", destination, String(deriveVni("shop")), a.address, word] as const;
    const outsider = await start(1, "outsider", "dcos");
    await Bun.$`${outsider.enter} ${forge(await tunnelAddress(2), "routed")}`;
    await Bun.$`${other.enter} ${forge(await tunnelAddress(2), "local")}`;
    await lab.onHost(3, ...forge("10.77.0.2", "underlay"));
    await lab.onHost(3, ...forge(await tunnelAddress(2), "control"));
    await retry(() => expect(listHeard(b, "control")).to.have.length(1));
    expect(["routed", "local", "underlay"].flatMap((word) => listHeard(b, word))).to.deep.equal([]);
  });

  it("continues without an agent, and repairs its port and tables", async () => {
    await lab.signal(2, "SIGTERM");
    await expectHeard(a, b);
    await expectHeard(b, a);
    await lab.shell(2, `ip link set ${SHOP_PORT} nomaster; nft delete table inet dcos_multicast`);
    await lab.start(2);
    await expectHeard(a, b);
    await lab.shell(2, `ip link delete ${SHOP_PORT}; nft delete table bridge dcos_multicast`);
    await expectHeard(b, a);
    await retry(() => lab.shell(2, "nft list table inet dcos_multicast; nft list table bridge dcos_multicast"));
  });

  /** Returns node 2's multicast tables, and checks that they are all that the feature declares. */
  function openTables(): Ruleset {
    const ruleset = new Ruleset(lab.host(2), MULTICAST_TABLE);
    const names = Object.keys(ruleset.describe()).map((table) => table.replace("inet ", ""));
    expect(names).to.have.members([...(multicastFeature.tables ?? [])]);
    return ruleset;
  }

  async function setProtection(mode: "on" | "off"): Promise<void> {
    await lab.reload(2, { protect_tables: mode });
    const isOwned = () => openTables().describe()[`inet ${MULTICAST_TABLE}`]?.join().includes("flags owner");
    await retry(() => expect(isOwned()).to.equal(mode === "on" && hasProtectedTables()));
  }

  it("protects the receiver's table as the setting demands", async () => {
    for (const mode of ["on", "off"] as const) await setProtection(mode);
  });

  // These are the checks of test/cluster/managed-tables.test.ts.
  for (const signal of [undefined, "SIGTERM", "SIGKILL"] as const)
    for (const [name, buildCommands] of Object.entries(RULESET_DAMAGE))
      it(`repairs its tables after ${name}${signal ? `, while the agent is down after ${signal}` : ""}`, async () => {
        const ruleset = openTables();
        const before = ruleset.describe();
        if (signal !== undefined) await lab.signal(2, signal);
        ruleset.load(buildCommands(ruleset));
        if (signal !== undefined) await lab.start(2);
        await retry(() => expect(ruleset.describe()).to.deep.equal(before));
        await expectHeard(a, b);
        await expectHeard(b, a);
      });

  it("reports a port that cannot get its filter, until a retry succeeds", async () => {
    const position = `dev ${SHOP_PORT} egress pref ${TC_PRIORITIES.multicast}`;
    await lab.signal(2, "SIGTERM");
    // All filters of one priority must have the same protocol.
    await lab.shell(2, `tc filter del ${position}; tc filter add ${position} protocol arp bpf bytecode '1,6 0 0 0'`);
    await lab.start(2);
    expect((await expectFinding(2, "unfinished")).cause).to.include("full-sized subnet broadcasts");
    await expectHeard(b, a);
    await lab.shell(2, `tc filter del ${position}`);
    await retry(() => expect(listKinds(2)).not.to.include("unfinished"));
    await expectHeard(b, a, BROADCAST, 20_000);
  });

  it("applies the sender's and the receiver's policies", async () => {
    const apply = async (rules: object) => {
      writeFileSync(lab.path(1, "policy.json"), JSON.stringify({ name: "test", ...rules }));
      await lab.command(1, "policy", "apply", lab.path(1, "policy.json"));
    };
    const blocked: string[] = [];
    const expectUnheard = (control: () => Promise<unknown>) =>
      retry(async () => {
        const sent = [await send(a), await send(a, BROADCAST)];
        await control();
        expect(sent.flatMap((word) => listHeard(b, word))).to.deep.equal([]);
        blocked.push(...sent);
      });
    const local = await start(1, "local", "shop");
    await apply({ tasks: { labels: { role: "alpha" }, network: "shop" }, egress: [] });
    await expectUnheard(() => expectHeard(local, b));
    for (const destination of [GROUP, GROUP6, BROADCAST]) await expectHeard(local, b, destination);
    await apply({ tasks: { labels: { role: "beta" }, network: "shop" }, ingress: [] });
    await expectUnheard(() => expectHeard(a, local));
    await expectHeard(a, local, BROADCAST);
    await lab.run(1, "policy rm test");
    await expectHeard(a, b);
    expect(blocked.flatMap((word) => listHeard(b, word))).to.deep.equal([]);
    await docker(1, "rm", "--force", "local");
  });

  it("limits the rate, and reports that", async () => {
    await lab.run(1, "config set multicast_limit 20");
    await retry(async () => expect(await lab.shell(1, "nft list table bridge dcos_multicast")).to.include("20/second"));
    const startedAt = performance.now();
    const word = await send(a, GROUP, 64, 2000);
    const seconds = (performance.now() - startedAt) / 1000;
    await expectHeard(a, b);
    expect(listHeard(b, word).length).to.be.within(1, 20 + 20 * Math.ceil(seconds));
    expect(await expectFinding(1, "multicast-limited")).to.include({ object: "network shop" });
    await Remedies.inLab(lab, 1).follow("multicast-limited", /raise the setting multicast_limit/, () =>
      lab.run(1, "config set multicast_limit 5000"),
    );
    const burst = await send(a, GROUP, 64, 100);
    await retry(() => expect(listHeard(b, burst)).to.have.length(100));
  });

  it("reports the containers that have joined a group if it is turned off", async () => {
    const ruleset = openTables();
    const saved = await lab.shell(
      2,
      `nft list table inet ${MULTICAST_TABLE}; nft list table bridge ${MULTICAST_TABLE}`,
    );
    await lab.run(1, "config set multicast_limit 0");
    expect((await expectFinding(2, "multicast-not-carried")).cause).to.equal(
      `beta joined multicast group ${GROUP}, ${GROUP6}, but multicast does not cross hosts`,
    );
    for (const kernel of lab.kernels) await retry(() => expect(kernel.links().filter(isMulticastPort)).to.be.empty);
    await retry(async () => expect(await lab.shell(2, "nft list tables")).not.to.include("dcos_multicast"));
    // A reload of an outdated ruleset must not bring the tables back.
    ruleset.load(saved);
    await retry(() => expect(ruleset.describe()).to.deep.equal({}));
    await Remedies.inLab(lab, 2).follow("multicast-not-carried", /set multicast_limit above 0/, () =>
      lab.run(1, "config set multicast_limit 1000"),
    );
    await expectHeard(a, b);
    await lab.run(1, "config unset multicast_limit");
    await expectHeard(a, b);
    await lab.agree();
  });

  it("reports a network that has the identifier of another, until its containers move", async () => {
    const [first, second] = COLLIDING;
    expect(deriveVni(first)).to.equal(deriveVni(second));
    const startPair = async (network: string) => {
      await lab.run(1, `network create ${network} --project ${network}`);
      for (const node of [1, 2]) await createDockerNetwork(node, network);
      return Promise.all([start(1, `${network}-1`, network), start(2, `${network}-2`, network)]);
    };
    const removePair = async (network: string) => {
      for (const node of [1, 2]) await docker(node, "rm", "--force", `${network}-${node}`);
      for (const node of [1, 2]) await docker(node, "network", "rm", network);
    };
    await lab.run(1, `network create ${second} --project ${second}`);
    await startPair(first);
    await Remedies.inLab(lab, 1).follow("multicast-not-carried", /a network with another name/, async ({ cause }) => {
      expect(cause).to.include(`the same identifier as ${second}`);
      await removePair(first);
      await expectHeard(...(await startPair("moved")));
    });
    await removePair("moved");
    for (const name of [first, second, "moved"]) await retry(() => lab.run(1, `network rm ${name} --force`));
  });

  it("protects the receiver's table again", () => setProtection("on"));

  it("uses WireGuard if encryption is required", async () => {
    await lab.run(1, "encryption set required");
    const [program, log] = [join(dirname(PROGRAM), "marked-traffic.pl"), lab.path(1, "capture")];
    const netns = join(lab.labs.root, "lab/underlay");
    children.push(Bun.spawn(["nsenter", `--net=${netns}`, "perl", program, "capture", log]));
    await retry(() => expect(readFileSync(log, "utf8")).to.include("ready"));
    expect(lab.host(1).link("vtep1024")).to.equal(undefined);
    await expectAllPaths();
    expect(readFileSync(log, "utf8")).to.equal("ready\n");
    await lab.shell(1, "echo plaintext-payload-marker >/dev/udp/10.77.0.2/9");
    await retry(() => expect(readFileSync(log, "utf8")).to.include("plaintext"));
    await lab.agree();
  });

  it("does not report a subnet broadcast as lost", async () => {
    const drop = `ip daddr ${b.address} udp dport 5701 drop`;
    await lab.shell(1, `nft 'table inet site { chain c { type filter hook forward priority 0; ${drop}; }; }'`);
    const findings = await retry(async () => {
      for (const destination of [BROADCAST, b.address]) await send(a, destination, 64, 5);
      await lab.tryRun(1, "status --verbose");
      const text = JSON.stringify(lab.findings(1));
      expect(text, "the finding about the dropped unicast").to.include(b.address);
      return text;
    });
    expect(findings).not.to.include(BROADCAST);
  });

  it("removes the ports and tables with the last container", async () => {
    await Promise.all([docker(1, "rm", "--force", "alpha"), docker(2, "rm", "--force", "beta", "other")]);
    for (const node of lab.hosts) {
      await retry(() => expect(lab.host(node).links().filter(isMulticastPort)).to.be.empty);
      await retry(async () => expect(await lab.shell(node, "nft list tables")).not.to.include("dcos_multicast"));
    }
  });

  it("stops its controller with the last project network", async () => {
    const listFeatures = async (): Promise<unknown[]> => {
      const { controllers } = JSON.parse(await lab.run(1, "debug controllers --json")) as ControllerList;
      return controllers.map(({ feature }) => feature);
    };
    expect(await listFeatures()).to.include("multicast");
    for (const name of ["shop", "blog"]) await retry(() => lab.run(1, `network rm ${name} --force`));
    await retry(async () => expect(await listFeatures()).not.to.include("multicast"));
  });
});

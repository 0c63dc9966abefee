import { expect } from "chai";
import { FAKETIME } from "../support/lab/faketime.ts";
import { describeLab, eventually } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { type BareHost, type BareHosts, bareHosts } from "../support/machine/bare-hosts.ts";
import { HANG_MS, REPLY_SECONDS } from "../support/wait.ts";

/** Mirrors Debian's nftables.conf. */
const FIREWALL = "nft 'add table inet filter; add chain inet filter input { type filter hook input priority filter; }'";
const GARBAGE = "dcosnet-00000000000000000000000000000000";

/** Extracts a suggested command from an error message. */
function commandIn(refusal: string, pattern: RegExp): string {
  const command = pattern.exec(refusal)?.[1];
  if (command === undefined) throw new Error(`no ${pattern} in: ${refusal}`);
  return command;
}

describeLab("init and join", () => {
  let hosts: BareHosts;
  let a: BareHost;
  let b: BareHost;
  let token = "";

  before(async () => {
    hosts = await bareHosts();
    ({ a, b } = hosts);
  });
  after(async () => {
    await hosts?.stop();
  });

  const line = (through = a.address, given = token) => `dcos-net join ${through} --token ${given}`;
  /** Asserts that all join checks pass, without changing the host. */
  const couldJoin = (through?: string, given?: string) => b.must(`${line(through, given)} --dry-run`);
  const files = (host: BareHost) => host.must("find /etc/dcos-net /var/lib/dcos-net /opt/cni/bin 2>/dev/null || true");
  const createToken = async (options: string): Promise<string> => {
    const created = JSON.parse(await a.must(`dcos-net token create ${options} --json`)) as { readonly token: string };
    return created.token;
  };

  describe("init", () => {
    it("reports that it requires root", async () => {
      const refusal = await a.refused("setpriv --reuid 65534 --clear-groups dcos-net init");
      expect(refusal).to.contain("this needs root; run it with sudo");
    });

    it("suggests a working command if the host has several candidate addresses", async () => {
      await a.must("ip address add 10.5.0.1/24 dev eth0");
      const refusal = await a.refused("dcos-net init");
      expect(refusal).to.contain("192.168.7.11 (eth0), 10.5.0.1 (eth0)");
      const plan = await a.must(`${commandIn(refusal, /: (dcos-net init --advertise-addr [\d.]+)$/)} --dry-run`);
      expect(plan).to.contain('"advertise_address": "192.168.7.11"');
      await a.must("ip address delete 10.5.0.1/24 dev eth0");
    });

    it("chooses free ranges if the defaults are in use", async () => {
      await a.must("ip address add 10.240.0.1/16 dev lo");
      const { stdout, stderr } = await a.type(
        `dcos-net init --dry-run --advertise-addr ${a.address} --avoid 10.254.0.0/16`,
      );
      await a.must("ip address delete 10.240.0.1/16 dev lo");
      expect(stdout).to.contain('"subnet": "10.224.0.0/12"').and.contain('"l4lb_pool": "10.255.0.0-10.255.255.255"');
      expect(stderr).to.contain("containers will use 10.224.0.0/12");
      expect(stderr).to.match(/tunnel endpoints will use 10\.(?!254\.|240\.)\S+\/20/);
    });

    it("keeps a range that a setting defines, and warns if it is public", async () => {
      const env = { DCOS_NET_L4LB_POOL: "12.0.0.0-12.0.0.255" };
      const { stderr } = await a.type("dcos-net init --dry-run", { env });
      expect(stderr).to.contain("which can hide Internet hosts: 12.0.0.0/24").and.not.contain("virtual IPs will use");
    });

    it("reports conflicting settings and leaves them unchanged", async () => {
      await a.must("mkdir -p /etc/dcos-net");
      await a.machine.write("/etc/dcos-net/config.json", '{ "role": "agent", "log_level": "debug" }');
      const refusal = await a.refused("dcos-net init");
      expect(refusal).to.contain('role is "agent", not "master"');
      expect(await a.machine.read("/etc/dcos-net/config.json")).to.equal('{ "role": "agent", "log_level": "debug" }');
      await a.must(commandIn(refusal, /: (mv \S+ \S+)$/));
      await a.machine.write("/etc/dcos-net/config.json", '{ "log_level": "debug" }');
    });

    it("does not print passwords from existing settings", async () => {
      await a.machine.write("/run/other.json", '{ "mesos_master": "zk://me:hunter2@10.0.0.1:2181/mesos" }');
      const plan = await a.must("dcos-net --config /run/other.json init --dry-run");
      expect(plan).to.contain("zk://me:***@10.0.0.1:2181/mesos").and.not.contain("hunter2");
    });

    it("creates a cluster, keeps existing settings and prints the next command", async () => {
      const output = await a.must("dcos-net init");
      token = commandIn(output, /^ {2}dcos-net join 192\.168\.7\.11 --token (\S+)$/m);
      const settings = JSON.parse((await a.machine.read("/etc/dcos-net/config.json")) ?? "");
      expect(settings).to.include({ log_level: "debug", role: "master", overlay_subnets: "yes" });
      expect(await a.must("stat --format %a /etc/dcos-net/secret /var/lib/dcos-net/join-tokens.json")).to.equal(
        "600\n600\n",
      );
    });

    it("refuses to overwrite an existing cluster", async () => {
      expect(await a.refused("dcos-net init --avoid 9.0.0.0/8")).to.contain("this host is already in a cluster");
    });
  });

  describe("join fails, changes nothing and suggests a fix for", () => {
    let present = "";
    beforeEach(async () => {
      present = await files(b);
    });
    afterEach(async () => {
      expect(await files(b)).to.equal(present);
    });

    it("a missing route", async () => {
      await a.must("ip address add 10.5.0.1/32 dev eth0");
      const refusal = await b.refused(line("10.5.0.1"));
      expect(refusal).to.contain("this host has no route to 10.5.0.1");
      await b.must(commandIn(refusal, /(ip route add .*)$/));
      await couldJoin("10.5.0.1");
      await b.must("ip route delete 10.5.0.1");
      await a.must("ip address delete 10.5.0.1/32 dev eth0");
    });

    it("an unreachable address", async () => {
      expect(await b.refused(line("192.168.7.99"))).to.contain("no host answers at 192.168.7.99; check the address");
    });

    for (const [rule, output] of [
      ["tcp dport 62501 drop", "a firewall is probably dropping packets"],
      ["tcp dport 62501 reject", "the port is closed, or a firewall rejected the connection"],
      ["tcp dport 62501 reject with icmpx admin-prohibited", "a firewall rejected the connection"],
      ["udp dport 62501 drop", "TCP works, but UDP is blocked"],
    ] as const) {
      it(`a firewall with: ${rule}`, async () => {
        await a.must(`${FIREWALL}; nft 'add rule inet filter input ${rule}'`);
        const refusal = await b.refused(line());
        expect(refusal).to.contain(output);
        await a.must(commandIn(refusal, /with nftables: (nft '[^']*')/));
        await couldJoin();
        await a.must("nft delete table inet filter");
      });
    }

    it("an address that is not a dcos-net node", async () => {
      const server = await a.machine.start(["/run/ours/dcos-net", "lab", "serve", "--port", "8080"]);
      expect(await b.refused(line(`${a.address}:8080`))).to.contain("the peer is not a dcos-net node");
      await server.stop();
    });

    it("the host's own address", async () => {
      expect(await b.refused(line(b.address))).to.contain("the address belongs to this host");
    });

    it("a malformed token, without printing it", async () => {
      const refusal = await b.refused(line(a.address, "hunter2"));
      expect(refusal).to.contain("a token is dcosnet-").and.not.contain("hunter2");
    });

    for (const [title, output, make] of [
      ["an unknown token", "unknown token; a token is valid only", async () => GARBAGE],
      [
        "a revoked token",
        "the token was revoked",
        async () => {
          const { token: created, id } = JSON.parse(await a.must("dcos-net token create --json"));
          await a.must(`dcos-net token revoke ${id}`);
          return created;
        },
      ],
      [
        "an expired token",
        "the token has expired",
        async () => {
          const created = await createToken("--ttl 1s");
          await Bun.sleep(1100);
          return created;
        },
      ],
    ] as const) {
      it(title, async () => {
        const refusal = await b.refused(line(a.address, await make()));
        expect(refusal).to.contain(output);
        const invitation = await a.must(commandIn(refusal, /on that node: (dcos-net token create)$/));
        await b.must(`${commandIn(invitation, /^ {2}(dcos-net join .*)$/m)} --dry-run`);
      });
    }

    it("a large clock skew", async () => {
      const clock = (time: string) => ({
        LD_PRELOAD: FAKETIME,
        FAKETIME: time,
        FAKETIME_DONT_FAKE_MONOTONIC: "1",
        TZ: "UTC",
      });
      const refusal = await b.refused(line(), { env: clock("+2d") });
      expect(refusal).to.contain(`this host's clock is 2 d ahead of the clock on ${a.address}`);
      // All namespaces share one clock, so do not run the suggested command.
      const time = commandIn(refusal, /date --utc --set='([^']*)'$/);
      await b.must(`${line()} --dry-run`, { env: clock(`@${time}`) });
    });

    it("a conflict with the cluster's address ranges", async () => {
      await b.must("ip route add 10.241.0.0/16 dev eth0");
      const refusal = await b.refused(line());
      expect(refusal).to.contain(
        "the cluster reserves 10.240.0.0/12 for overlay dcos, but this host uses the route 10.241.0.0/16",
      );
      const init = commandIn(refusal, /`(dcos-net init --avoid \S+)`$/);
      // Run the suggested command on host b, which is not in a cluster yet.
      expect(await b.must(`${init} --dry-run`)).to.match(/"subnet": "10\.(?!240\.)\d+\.0\.0\/12"/);
      await b.must("ip route delete 10.241.0.0/16");
    });

    it("a secret from another cluster", async () => {
      await b.must("mkdir -p /etc/dcos-net; umask 077; echo made by hand >/etc/dcos-net/secret");
      const refusal = await b.refused(line());
      expect(refusal).to.contain("/etc/dcos-net/secret contains another cluster's secret");
      await b.must(commandIn(refusal, /: (mv \S+ \S+)$/));
      await couldJoin();
      await b.must("rm -r /etc/dcos-net");
    });
  });

  describe("a token", () => {
    it("is prompted for if omitted, and is not echoed", async () => {
      const output = await b.must(
        `cd /run; mkfifo keys
        script --quiet --return --command 'dcos-net join ${a.address} --dry-run' /dev/null <keys >screen &
        exec 3>keys
        until grep --quiet 'token (' screen; do sleep 0.05; done
        head --lines 1 >&3; wait $!; cat screen`,
        { stdin: `${token}x\u007f\n` },
      );
      expect(output).to.contain("token (input is hidden):").and.contain("/etc/dcos-net/secret, mode 0600");
      expect(output).not.to.contain(token);
    });

    it("is read from standard input if that is not a terminal", async () => {
      await b.must(`dcos-net join ${a.address} --dry-run`, { stdin: `${token}\n` });
    });

    it("is printed with brackets around an IPv6 address that has a custom port", async () => {
      await a.must("ip address add fd00:7::11/64 dev eth0 nodad");
      const env = { DCOS_NET_ADVERTISE_ADDRESS: "fd00:7::11", DCOS_NET_GOSSIP_PORT: "7000" };
      const invitation = await a.must("dcos-net token create", { env });
      await a.must("ip address delete fd00:7::11/64 dev eth0");
      expect(invitation).to.contain("dcos-net join [fd00:7::11]:7000 --token");
    });

    it("admits only the configured number of hosts", async () => {
      const once = await createToken("--uses 1");
      await b.must(line(a.address, once));
      const { alive } = JSON.parse(await b.must("dcos-net status --json")).agent.cluster;
      expect(alive).to.equal(2);
      await b.must("dcos-net leave");
      expect(await b.refused(line(a.address, once))).to.contain("the token has no uses left");
      const tokens = JSON.parse(await a.must("dcos-net token ls --json")) as readonly { readonly joined: string[] }[];
      expect(tokens.flatMap(({ joined }) => joined)).to.deep.equal(["node-b"]);
    });

    it("never appears in files, logs or the process list", async () => {
      const joining = b.type(line());
      const seen = new Set<string>();
      let isOver = false;
      void joining.finally(() => {
        isOver = true;
      });
      while (!isOver) {
        const listed = await b.must("pgrep --exact --list-full dcos-net || true");
        for (const each of listed.trim().split("\n")) seen.add(each);
      }
      expect((await joining).code).to.equal(0);
      expect([...seen].join("\n")).to.match(/join 192\.168\.7\.11 --token \*+$/m);
      for (const host of [a, b]) {
        const directories = "/etc/dcos-net /var/lib/dcos-net /var/log/dcos-net /run/dcos-net";
        expect(await host.must(`grep --recursive --files-with-matches ${token} ${directories} || true`)).to.equal("");
      }
    });
  });

  describe("leave", () => {
    it("refuses to remove the only master while other nodes remain", async () => {
      expect(await a.refused("dcos-net leave")).to.contain(
        "is the only master, so no host could join the remaining nodes (1 alive)",
      );
    });

    it("undoes all changes made by join", async () => {
      expect(await b.refused("dcos-net init")).to.contain("this host is already in a cluster");
      await b.must("dcos-net leave");
      expect(await files(b)).to.equal("/etc/dcos-net\n/opt/cni/bin\n");
      expect(await b.must("ip -brief link | sed 's/[@ ].*//'")).to.equal("lo\neth0\n");
      const status = () => a.must("dcos-net status --verbose || true");
      await eventually(HANG_MS, status, (text) => /1 alive, 0 unreachable, \d left/.test(text));
    });

    it("keeps the settings that existed before init", async () => {
      expect(await a.must("dcos-net leave")).to.contain("It was the only node.");
      expect(JSON.parse((await a.machine.read("/etc/dcos-net/config.json")) ?? "")).to.deep.equal({
        log_level: "debug",
      });
    });
  });

  restAtFullLevel();

  describe("join", () => {
    it("reports a blocked UDP port 64000 after joining, and how to open it", async () => {
      token = commandIn(await a.must("dcos-net init"), /--token (\S+)/);
      await a.must(`${FIREWALL}; nft 'add rule inet filter input udp dport 64000 drop'`);
      const refusal = await b.refused(line());
      expect(refusal).to.contain("this host has joined, but UDP port 64000 is blocked");
      await a.must(commandIn(refusal, /with nftables: (nft '[^']*')/));
      const peers = JSON.parse(await b.must("dcos-net node ls --json")) as readonly {
        readonly vtep?: readonly string[];
      }[];
      for (const { vtep = [] } of peers) await b.must(`ping -c 1 -W ${REPLY_SECONDS} ${vtep[0]?.split("/")[0]}`);
    });
  });

  describe("leave on the only master", () => {
    it("is refused if the API cannot list the other nodes", async () => {
      const refusal = await a.refused("dcos-net leave", { env: { DCOS_NET_API_PORT: "62081" } });
      expect(refusal).to.contain("the agent's API is unavailable");
    });

    it("is refused until a node that is down has been forgotten", async () => {
      const nodes = () => a.must("dcos-net node ls");
      await b.must("kill $(cat /run/dcos-net/agent.pid)");
      await eventually(HANG_MS, nodes, (listed) => listed.includes("unreachable"));
      const refusal = await a.refused("dcos-net leave");
      expect(refusal).to.contain("(0 alive, 1 unreachable)");
      await a.must(`${commandIn(refusal, /`(dcos-net node forget) NODE`/)} node-b --force`);
      await eventually(HANG_MS, nodes, (listed) => !listed.includes("node-b"));
      await a.must("dcos-net leave");
    });
  });
});

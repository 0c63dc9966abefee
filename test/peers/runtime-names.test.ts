import { expect } from "chai";
import { SEARCH_DOMAIN } from "../../containers/netavark/names.ts";
import { restAtFullLevel } from "../support/level.ts";
import { type BareHost, type BareHosts, bareHosts } from "../support/machine/bare-hosts.ts";
import { DOCKER, type NamedRuntime, NERDCTL_RUNTIME, PODMAN_4, PODMAN_5 } from "../support/machine/named-runtimes.ts";
import { describePeer } from "../support/machine/needs.ts";
import { installSystemctl, prepareHost } from "../support/manual/hosts.ts";
import { PROBE_SECONDS, REPLY_SECONDS, retry } from "../support/wait.ts";

const NODE_DNS = "198.51.100.1";
/** The LAN's resolver returns this address for `nas.lan.test` and `db.lan.test`, and denies all other names. */
const LAN_ADDRESS = "192.168.7.99";
const RECORDS = "/run/dcos-net/containers";

type Runtime = Omit<NamedRuntime, "install" | "needs">;

/** Controls the containers of one runtime on one host. */
class Containers {
  readonly host: BareHost;
  readonly #runtime: Runtime;

  constructor(host: BareHost, runtime: Runtime) {
    this.host = host;
    this.#runtime = runtime;
  }

  async do(words: string): Promise<string> {
    return (await this.host.must(`${this.#runtime.program} ${words}`)).trim();
  }

  async declare(overlay: string): Promise<void> {
    const { program, declare } = this.#runtime;
    const check = program === "docker" ? `docker network inspect ${overlay}` : `ls /etc/cni/net.d/${overlay}.conf`;
    await retry(() => this.host.must(check));
    if (declare !== undefined) await this.host.must(declare(overlay));
  }

  /** Starts a container that serves its name over HTTP. */
  async serve(name: string, options: string, alias?: string): Promise<void> {
    const script = `mkdir -p /tmp/${name}; echo ${name} >/tmp/${name}/index.html; exec httpd -f -h /tmp/${name}`;
    const naming = `--name ${name} ${alias === undefined ? "" : this.#runtime.alias(alias)}`;
    await this.do(
      `run --detach --stop-timeout 0 --stop-signal SIGKILL ${naming} ${options} ${this.#runtime.image(this.host)} sh -c '${script}'`,
    );
  }

  runOnce(options: string, command: string): Promise<string> {
    return this.do(`run --rm ${options} ${this.#runtime.image(this.host)} ${command}`);
  }

  /** Uses the container's own resolver library. Returns an empty string on failure. */
  async fetch(name: string, target: string, seconds = REPLY_SECONDS): Promise<string> {
    const command = `${this.#runtime.program} exec ${name} busybox wget -qO- http://${target}`;
    return (await this.host.type(`timeout ${seconds} ${command}`)).stdout.trim();
  }

  async expectAnswer(name: string, target: string, answer: string): Promise<void> {
    await retry(async () => expect(await this.fetch(name, target), `${name} to ${target}`).to.equal(answer));
  }

  async inNamespace(name: string, command: string): Promise<string> {
    const pid = await this.do(`inspect --format '{{.State.Pid}}' ${name}`);
    return (await this.host.must(`nsenter --target ${pid} --net ${command}`)).trim();
  }

  /** Queries the container's first DNS server, without search domains. */
  async dig(name: string, words: string): Promise<string> {
    const server = /^nameserver (\S+)/m.exec(await this.do(`exec ${name} cat /etc/resolv.conf`))?.[1];
    return this.inNamespace(name, `dig +short +tries=1 +time=${REPLY_SECONDS} @${server} ${words}`);
  }

  async expectRecord(name: string, words: string, expected: string): Promise<void> {
    await retry(async () => expect(await this.dig(name, words), `${words} in ${name}`).to.equal(expected));
  }

  async address(name: string): Promise<string> {
    return /inet ([\d.]+)/.exec(await this.inNamespace(name, "ip -4 address show scope global"))?.[1] ?? "none";
  }
}

restAtFullLevel();

for (const runtime of [PODMAN_4, PODMAN_5, NERDCTL_RUNTIME]) {
  const programs = ["dig", "dnsmasq", "runc", "busybox", "dockerd", "podman", "jq", ...(runtime.needs.programs ?? [])];
  describePeer(`names of ${runtime.title} containers`, { ...runtime.needs, programs }, function () {
    this.bail(true);
    let hosts: BareHosts;
    let local: Containers;
    let remote: Containers;

    before(async () => {
      hosts = await bareHosts();
      const { a, b } = hosts;
      [local, remote] = [new Containers(a, runtime), new Containers(b, DOCKER)];
      await Promise.all([runtime.install(a), installSystemctl(a), prepareHost(b)]);
      await b.must(`dnsmasq --conf-file=/dev/null --user=root --no-resolv --no-hosts --local=/#/ --bind-interfaces \
        --listen-address=${b.address} --host-record=nas.lan.test,db.lan.test,${LAN_ADDRESS}`);
      for (const host of [a, b])
        await host.must(`rm /etc/resolv.conf; printf 'nameserver ${b.address}\\nsearch lan.test\\n' >/etc/resolv.conf`);
      const token = /dcosnet-[0-9a-f]+/.exec(await b.must("dcos-net init"))?.[0];
      await a.must(`dcos-net join ${b.address} --token ${token}`);
      for (const name of ["shop", "blog", "vault --internal"]) await b.must(`dcos-net network create ${name}`);
      for (const overlay of ["dcos", "shop", "blog", "vault"])
        await Promise.all([local.declare(overlay), remote.declare(overlay)]);
      await Promise.all([
        remote.serve("shop_db", "--network shop --label dcos.task=store --expose 80 --label VIP_0=/store:80", "db"),
        remote.serve("blog_db", "--network blog", "db"),
        local.serve("shop_web", "--network shop", "web"),
        local.serve("blog_web", "--network blog", "web"),
      ]);
    });
    after(() => hosts?.stop());

    it("resolve in both directions, within each network", async () => {
      for (const project of ["shop", "blog"]) {
        await local.expectAnswer(`${project}_web`, "db", `${project}_db`);
        await remote.expectAnswer(`${project}_db`, "web", `${project}_web`);
      }
      await local.expectAnswer("shop_web", "db.dns.podman", "shop_db");
      expect(await remote.fetch("shop_db", "shop_web")).to.equal("shop_web");
      expect(await remote.dig("shop_db", "blog_web")).to.equal("");
      expect(await local.dig("shop_web", "blog_db")).to.equal("");
    });

    it("resolve over UDP and TCP, even after another client's failed query is cached", async () => {
      const address = await remote.address("shop_db");
      expect(await hosts.a.must(`dig +short @${NODE_DNS} db`)).to.equal("");
      for (const words of ["db", "db +tcp", "db +nocookie", "db.shop"])
        expect(await local.dig("shop_web", words), words).to.equal(address);
      expect(await local.dig("blog_web", `-x ${await remote.address("blog_db")}`)).to.equal("blog_db.blog.");
      expect(await local.dig("shop_web", "nas.lan.test +tcp")).to.equal(LAN_ADDRESS);
    });

    it("resolve in a container's first query", async () => {
      for (let run = 0; run < 5; run++)
        expect(await local.runOnce("--network blog", "busybox wget -qO- http://db")).to.equal("blog_db");
    });

    it("include virtual IPs", async () => {
      await local.expectAnswer("blog_web", "store.docker.l4lb.thisdcos.directory", "shop_db");
    });

    it("do not open a closed network", async () => {
      expect(await local.fetch("blog_web", await remote.address("shop_db"), PROBE_SECONDS)).to.equal("");
    });

    it("work on an internal network, which has no default route", async () => {
      await Promise.all([remote.serve("safe", "--network vault"), local.serve("clerk", "--network vault")]);
      await local.expectAnswer("clerk", "safe", "safe");
      await local.expectAnswer("clerk", "store.docker.l4lb.thisdcos.directory", "shop_db");
      await remote.expectAnswer("safe", "clerk", "clerk");
      expect(await local.inNamespace("clerk", "ip route show default")).to.equal("");
    });

    it("cover all networks of a container", async () => {
      await remote.serve("open", "--network dcos");
      await local.serve("hub", "--network shop --network vault --network dcos");
      for (const name of ["shop_db", "safe", "open"]) {
        await local.expectAnswer("hub", name, name);
        await remote.expectAnswer(name, "hub", "hub");
      }
      await local.do("rm --force hub");
      await remote.expectRecord("open", "hub", "");
    });

    it("follow a restart and a stop", async () => {
      const before = await local.address("shop_web");
      await local.do("restart --time 0 shop_web");
      // Podman 5 allocates the addresses itself.
      if (runtime !== PODMAN_5) expect(await local.address("shop_web")).to.equal(before);
      await remote.expectAnswer("shop_db", "web", "shop_web");
      expect(await local.fetch("shop_web", "db")).to.equal("shop_db");
      await local.do("stop --time 0 shop_web");
      await remote.expectRecord("shop_db", "web", "");
      await local.do("start shop_web");
      await remote.expectRecord("shop_db", "web", await local.address("shop_web"));
    });

    if (runtime.program === "podman") {
      it("follow `network connect`, `disconnect` and `reload`", async () => {
        await local.serve("mover", "--network shop");
        await local.do("network connect --alias guest blog mover");
        await remote.expectAnswer("blog_db", "guest", "mover");
        expect(await remote.dig("shop_db", "guest")).to.equal("");
        await local.do("network disconnect shop mover");
        await remote.expectRecord("shop_db", "mover", "");
        await local.expectAnswer("mover", "db", "blog_db");
        await local.do("network reload mover");
        await remote.expectAnswer("blog_db", "guest", "mover");
        await local.expectAnswer("mover", "db", "blog_db");
      });
    }

    it("are withdrawn if a container disappears without a DEL call", async () => {
      await local.serve("lost", "--network shop");
      await remote.expectAnswer("shop_db", "lost", "lost");
      // The kernel removes the veth pair in the same way when it destroys the namespace.
      await local.inNamespace("lost", "ip link delete eth0");
      await remote.expectRecord("shop_db", "lost", "");
    });

    if (runtime === PODMAN_5) {
      it("have long names only on open networks", async () => {
        await local.serve("public", "--network dcos");
        await remote.expectAnswer("open", `public.${SEARCH_DOMAIN}`, "public");
        expect(await remote.dig("open", `shop-web.${SEARCH_DOMAIN} shop_web.${SEARCH_DOMAIN}`)).to.equal("");
      });

      it("leave an explicit DNS server alone on a network without DNS", async () => {
        await local.do("network create --driver dcos --disable-dns --opt overlay=shop plain");
        const text = await local.runOnce(`--network plain --dns ${hosts.b.address}`, "cat /etc/resolv.conf");
        expect(text.match(/^nameserver .*/gm)).to.deep.equal([`nameserver ${hosts.b.address}`]);
      });
    } else {
      it("leave an explicit DNS server alone", async () => {
        const text = await local.runOnce(`--network shop --dns ${hosts.b.address}`, "cat /etc/resolv.conf");
        expect(text.match(/^nameserver .*/gm)).to.deep.equal([`nameserver ${hosts.b.address}`]);
      });
    }

    it("do not let musl query the host's DNS servers", async () => {
      const text = await local.do("exec shop_web cat /etc/resolv.conf");
      expect([...new Set(text.match(/^nameserver .*/gm)?.slice(0, 3))]).to.deep.equal([`nameserver ${NODE_DNS}`]);
    });

    // Docker is installed on this host but not running, so the Docker source never reports.
    it("catch up with the changes made while the agent was stopped", async () => {
      if (runtime === PODMAN_5) {
        for (const network of ["left", "right"]) {
          await local.do(`network create --driver dcos ${network}`);
          await local.serve(`${network}_db`, `--network ${network}`, "db");
          await local.expectAnswer(`${network}_db`, "db", `${network}_db`);
        }
      }
      await hosts.a.must("systemctl stop dcos-net-agent");
      await local.serve("late", "--network shop");
      expect(await local.fetch("late", "db")).to.equal("shop_db");
      expect(await local.runOnce("--network dcos", "busybox wget -qO- http://open")).to.equal("open");
      for (const network of runtime === PODMAN_5 ? ["left", "right"] : [])
        expect(await local.runOnce(`--network ${network}`, "busybox wget -qO- http://db")).to.equal(`${network}_db`);
      await local.do("rm --force blog_web");
      expect(await local.fetch("shop_web", "db")).to.equal("shop_db");
      await hosts.a.must("systemctl start dcos-net-agent");
      await remote.expectAnswer("shop_db", "late", "late");
      await local.expectAnswer("late", "db", "shop_db");
      await remote.expectRecord("blog_db", "web", "");
    });

    it("leave no files after `leave`", async () => {
      await local.do(`rm --force $(${runtime.program} ps --all --quiet)`);
      expect(await hosts.a.must(`ls ${RECORDS}`)).to.equal("released\n");
      await hosts.a.must("dcos-net leave");
      expect((await hosts.a.type(`test -e ${RECORDS}`)).code).to.equal(1);
    });
  });
}

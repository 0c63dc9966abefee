import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { waitForStatus } from "../hosts/agent.ts";
import { buildDeb } from "../hosts/deb.ts";
import { MAX_UPTIME_MS } from "../hosts/host.ts";
import { QemuHost } from "../hosts/qemu-host.ts";
import { QEMU_NEEDS } from "../hosts/serial-shell.ts";
import { printsLogsOfFailures } from "../support/failure-logs.ts";
import { describePeer } from "../support/machine/needs.ts";
import { PROBE_SECONDS, REPLY_SECONDS, retry } from "../support/wait.ts";

const NODE = "192.168.7.11";
const NEIGHBOR = "192.168.7.12";
const VIP = "11.1.1.1:80";
const MODULES = ["bridge", "wireguard", "nf_tables", "nf_conntrack", "ip_vs"];
const SETTINGS = {
  cluster_secret_file: "/etc/dcos-net/secret",
  role: "master",
  overlay_subnets: "yes",
  advertise_address: NODE,
  task_dir: "/etc/dcos-net/tasks",
  l4lb: "ipvs",
};

/** Returns a command that fetches, from the HTTP server at `endpoint`, the client address that the server sees. */
function request(endpoint: string, namespace?: string): string {
  const enter = namespace === undefined ? "" : `ip netns exec ${namespace}`;
  return `${enter} timeout ${REPLY_SECONDS} busybox wget -qO- http://${endpoint}/cgi-bin/client`;
}

/** Runs a command in the neighbor's namespace, with its own dcos-net files. */
function onNeighbor(command: string): string {
  return `ip netns exec neighbor sh -ec '
    for directory in /etc/dcos-net /etc/cni /var/lib /run/dcos-net; do
      mkdir -p /run/neighbor$directory; mount --bind /run/neighbor$directory $directory
    done
    exec ${command}'`;
}

describePeer("Debian's stock kernel", QEMU_NEEDS, function () {
  this.timeout(MAX_UPTIME_MS);
  let vm: QemuHost;
  let modulesBeforeAgent: string[];

  const listModules = async () => (await vm.must("cut -d ' ' -f 1 /proc/modules")).split("\n");
  const serve = (namespace: string) => vm.must(`ip netns exec ${namespace} busybox httpd -p 0.0.0.0:80 -h /srv`);

  /** Attaches a new namespace to an overlay with the agent's CNI configuration, and returns its address. */
  async function addContainer(name: string, overlay = "dcos", onHost = (command: string) => command): Promise<string> {
    const { plugins, ...network } = JSON.parse(await vm.retry(onHost(`cat /etc/cni/net.d/${overlay}-net.conflist`)));
    await vm.write("/run/cni.json", JSON.stringify({ ...network, ...plugins[0] }));
    const { ips } = await vm.json<{ ips: [{ address: string }] }>(`
      ip netns add ${name}
      CNI_COMMAND=ADD CNI_CONTAINERID=${name} CNI_NETNS=/run/netns/${name} CNI_IFNAME=eth0 CNI_PATH=/opt/cni/bin \
        ${onHost(`/opt/cni/bin/${plugins[0].type}`)} </run/cni.json`);
    return ips[0].address.replace(/\/.*/, "");
  }

  /** Starts a server on port 8080 that answers with its name. */
  function serveGreeting(name: string, enter = `ip netns exec ${name}`): Promise<string> {
    return vm.must(`mkdir /srv/${name}; echo ${name} >/srv/${name}/index.html
      ${enter} busybox httpd -p 0.0.0.0:8080 -h /srv/${name}`);
  }

  /** Returns the server's greeting or the client's error. */
  async function fetchGreeting(client: string, endpoint: string): Promise<string> {
    const { stdout, stderr } = await vm.run(
      `ip netns exec ${client} timeout ${REPLY_SECONDS} busybox wget -qO- http://${endpoint}/`,
    );
    return (stdout + stderr).trim().replace(/.*: /, "");
  }

  before("boot and start the agent", async () => {
    const directory = mkdtempSync(join(tmpdir(), "deb-"));
    try {
      vm = await QemuHost.start(await buildDeb(directory));
    } finally {
      rmSync(directory, { recursive: true });
    }
    console.log(`      Linux ${await vm.must("uname -r")}`);
    await vm.write("/srv/cgi-bin/client", '#!/bin/sh\nprintf "Content-Type: text/plain\\r\\n\\r\\n$REMOTE_ADDR"\n');
    await vm.must(`
      chmod 755 /srv/cgi-bin/client
      ip netns add neighbor
      ip link add eth0 up type veth peer name eth0 netns neighbor
      ip address add ${NODE}/24 dev eth0
      ip -n neighbor address add ${NEIGHBOR}/24 dev eth0
      ip -n neighbor link set eth0 up`);
    await serve("neighbor");
    modulesBeforeAgent = await listModules();
    await vm.write("/etc/dcos-net/config.json", JSON.stringify(SETTINGS));
    await vm.must(`
      mkdir ${SETTINGS.task_dir}
      (umask 077; head -c 32 /dev/urandom | base64 >${SETTINGS.cluster_secret_file})
      setsid --fork dcos-net agent >/dev/console 2>&1`);
    // Waiting in the shell first is much cheaper than starting dcos-net repeatedly under emulation.
    await vm.must("until test -e /sys/class/net/dcos-wg; do sleep 1; done");
    await waitForStatus(vm, ({ healthy, agent }) => healthy && agent?.vips?.dataplane?.kind === "ipvs");
  });
  printsLogsOfFailures(() => ({ console: vm?.readConsole() ?? "" }));
  after(() => vm?.stop());

  it("loads the modules that the agent needs automatically", async () => {
    const loaded = (await listModules()).filter((name) => !modulesBeforeAgent.includes(name));
    expect(loaded).to.include.members(MODULES);
  });

  it("carries virtual IP traffic through IPVS together with the agent's nftables rules", async () => {
    const backend = await addContainer("backend");
    await addContainer("client");
    await serve("backend");
    const tasks = [{ name: "web", addresses: [backend], ports: [{ container: 80, vips: [VIP] }] }];
    await vm.write(`${SETTINGS.task_dir}/web.json`, JSON.stringify({ tasks }));
    await vm.retry(`ipvsadm --list --numeric --tcp-service ${VIP} | grep -F ${backend}:80`);

    // IPVS rewrites only the destination. The image has no iptables, so a rewritten source is the work of nftables.
    const gateway = await vm.must("ip -n backend -4 route show default | cut -d ' ' -f 3");
    const clients = [undefined, "client", "backend"];
    for (const client of clients) expect(await vm.retry(request(VIP, client)), client).to.equal(gateway);
    // The kernel sums the statistics of its CPUs only every two seconds.
    await vm.must("sleep 3");
    const connections = await vm.json<number>(`ipvsadm -Ln --stats -t ${VIP} | awk '$1 == "TCP" { print $3 }'`);
    expect(connections).to.be.at.least(clients.length);
    expect(await vm.retry(request(NEIGHBOR, "client")), "masquerading").to.equal(NODE);
  });

  it("carries traffic through an operator's own WireGuard link while the agent runs", async () => {
    await vm.must(`
      cd /run; umask 077; wg genkey >1.key; wg genkey >2.key
      configure() {
        own=$1 peer=$2 endpoint=$3; shift 3
        "$@" ip link add wg0 up type wireguard
        "$@" ip address add 10.99.0.$own/24 dev wg0
        "$@" wg set wg0 listen-port 51820 private-key $own.key \
          peer "$(wg pubkey <$peer.key)" endpoint $endpoint:51820 allowed-ips 10.99.0.$peer/32
      }
      configure 1 2 ${NEIGHBOR}
      configure 2 1 ${NODE} ip netns exec neighbor`);
    expect(await vm.retry(request("10.99.0.2"))).to.equal("10.99.0.1");
    const [, received, sent] = (await vm.must("wg show wg0 transfer")).split("\t");
    expect(Math.min(Number(received), Number(sent))).to.be.above(0);
  });

  describe("uplinks", () => {
    before(() => vm.must("ip -n neighbor link set lo up; ip -n neighbor address flush wg0 || true"));

    // Each link is stacked on the previous link. The bonding module creates bond0, so that name is taken.
    for (const [link, lower, commands] of [
      ["bond7", "eth0", ["add bond7 type bond", "set eth0 down", "set eth0 master bond7"]],
      ["vlan7", "bond7", ["add link bond7 name vlan7 type vlan id 7"]],
      ["br0", "vlan7", ["add br0 type bridge", "set vlan7 master br0"]],
    ] as const) {
      it(`lets init find the address of ${link}`, async () => {
        for (const [ip, address] of [
          ["ip", NODE],
          ["ip -n neighbor", NEIGHBOR],
        ]) {
          const create = commands.map((command) => `${ip} link ${command}`).join("; ");
          await vm.must(`${ip} address flush ${lower}; ${create}
            ${ip} link set ${link} up; ${ip} address add ${address}/24 dev ${link}`);
        }
        expect(await vm.json(onNeighbor("dcos-net init --dry-run --json"))).to.include({ address: NEIGHBOR });
      });
    }

    it("carries the overlay over a bridged VLAN on a bond", async () => {
      const { token } = await vm.json<{ token: string }>("dcos-net token create --json");
      await vm.retry(onNeighbor(`dcos-net join ${NODE} --token ${token}`));
      expect(await vm.retry(request("44.128.0.2"))).to.equal("44.128.0.1");
    });
  });

  // The neighbor is now a second node.
  describe("closed networks with IPVS", () => {
    const OVERLAYS = ["dcos", "front", "inner"];
    const CLIENTS = OVERLAYS.map((overlay) => `${overlay}-client`);
    const REFUSED = "No route to host";
    /** The servers' addresses by name. */
    const servers = new Map<string, string>();
    const vipOf = (server: string): string => `11.2.2.2:${[...servers.keys()].indexOf(server) + 1}`;

    /** Connects each client to each server. Returns the server's greeting or the client's error for each pair. */
    async function probe(endpointOf: (server: string) => string): Promise<Record<string, string>> {
      const results: Record<string, string> = {};
      for (const client of CLIENTS) {
        for (const server of servers.keys()) {
          results[`${client} to ${server}`] = await fetchGreeting(client, endpointOf(server));
        }
      }
      return results;
    }

    function listExpected(isAllowed: (overlay: string, server: string) => boolean): Record<string, string> {
      const pairs = OVERLAYS.flatMap((overlay) => [...servers.keys()].map((server) => [overlay, server] as const));
      return Object.fromEntries(
        pairs.map(([overlay, to]) => [`${overlay}-client to ${to}`, isAllowed(overlay, to) ? to : REFUSED]),
      );
    }

    before(async () => {
      await vm.must("dcos-net network create front; dcos-net network create inner --internal");
      for (const overlay of OVERLAYS) {
        await addContainer(`${overlay}-client`, overlay);
        servers.set(`${overlay}-local`, await addContainer(`${overlay}-local`, overlay));
        servers.set(`${overlay}-remote`, await addContainer(`${overlay}-remote`, overlay, onNeighbor));
      }
      // A container on an internal network has no default route. With one, only the node's rules can stop it.
      await vm.must(`gateway=$(ip -4 -brief address show m-inner | awk '{ print $3 }')
        ip -n inner-client route add default via \${gateway%/*}`);
      servers.set("host-local", NODE).set("host-remote", NEIGHBOR);
      for (const name of servers.keys()) {
        const enter = name === "host-local" ? "" : `ip netns exec ${name === "host-remote" ? "neighbor" : name}`;
        await serveGreeting(name, enter);
      }
      const tasks = [...servers].map(([name, address]) => ({
        name,
        addresses: [address],
        ports: [{ container: 8080, vips: [vipOf(name)] }],
      }));
      await vm.write(`${SETTINGS.task_dir}/closed.json`, JSON.stringify({ tasks }));
      for (const name of servers.keys()) await vm.retry(`timeout ${PROBE_SECONDS} busybox wget -qO- ${vipOf(name)}`);
    });

    // Docker loads br_netfilter, which changes the hooks that bridged packets pass.
    for (const command of ["true", "modprobe br_netfilter"]) {
      describe(command === "true" ? "without br_netfilter" : "with br_netfilter", () => {
        before(() => vm.must(command));

        it("connects all networks through virtual IPs", async () => {
          const expected = listExpected(() => true);
          expect(await probe(vipOf)).to.deep.equal(expected);
        });

        it("refuses direct connections between networks, and from an internal network to hosts", async () => {
          const expected = listExpected(
            (overlay, server) => server.startsWith(overlay) || (server.startsWith("host") && overlay !== "inner"),
          );
          expect(await probe((server) => `${servers.get(server)}:8080`)).to.deep.equal(expected);
        });
      });
    }
  });

  // Before Linux 6.9, the agent cannot own its tables, and restores them after a flush instead.
  describe("an isolated network", () => {
    const addresses = new Map<string, string>();
    const CONNECTIONS = [
      ["vault-client", "vault-local", "vault-local"],
      ["vault-client", "vault-remote", "vault-remote"],
      ["vault-client", "outside", "Connection refused"],
      ["outside", "vault-local", "Connection refused"],
      ["outside", "vault-remote", "Connection refused"],
    ] as const;

    async function expectIsolation(): Promise<void> {
      for (const [client, server, result] of CONNECTIONS) {
        expect(await fetchGreeting(client, `${addresses.get(server)}:8080`), `${client} to ${server}`).to.equal(result);
      }
    }

    /** Returns true if a container's ping from another address of its subnet arrives at a neighbor. */
    async function canForge(client: string, server: string): Promise<boolean> {
      const address = addresses.get(server) ?? "";
      const forged = address.replace(/\d+$/, (last) => String(Number(last) + 20));
      const countPings = () =>
        vm.json<number>(`ip netns exec ${server} nstat -asz IcmpInEchos | awk '/IcmpInEchos/ { print $2 }'`);
      const before = await countPings();
      // The genuine ping follows the forged one on the same link.
      await vm.must(`
        ip -n ${client} address replace ${forged}/32 dev eth0
        ip netns exec ${client} busybox ping -c 1 -W ${REPLY_SECONDS} ${address}
        ip netns exec ${client} busybox ping -c 1 -W ${PROBE_SECONDS} -I ${forged} ${address} || true
        ip netns exec ${client} busybox ping -c 1 -W ${REPLY_SECONDS} ${address}`);
      const arrived = (await countPings()) - before;
      expect(arrived).to.be.oneOf([2, 3]);
      return arrived === 3;
    }

    before(async () => {
      await vm.must("dcos-net network create vault --isolated");
      for (const name of ["vault-client", "vault-local"]) addresses.set(name, await addContainer(name, "vault"));
      addresses.set("vault-remote", await addContainer("vault-remote", "vault", onNeighbor));
      addresses.set("outside", await addContainer("outside"));
      await addContainer("outside-client");
      for (const name of addresses.keys()) await serveGreeting(name);
    });

    it("connects only its own containers", () => retry(expectIsolation));

    it("binds addresses to ports, unlike an open network", async () => {
      expect(await canForge("outside-client", "outside")).to.equal(true);
      expect(await canForge("vault-client", "vault-local")).to.equal(false);
    });

    it("is restored after a ruleset flush on both nodes", async () => {
      await vm.must("nft flush ruleset; ip netns exec neighbor nft flush ruleset");
      await retry(expectIsolation);
      await retry(async () => expect(await canForge("vault-client", "vault-local")).to.equal(false));
    });
  });
});

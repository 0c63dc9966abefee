import { join } from "node:path";
import * as packet from "dns-packet";
import { listenTcp } from "../../../dns/tcp.ts";
import { inNetns, openNetns } from "../../../kernel/netns/netns.ts";
import { EXECUTABLE } from "../lab/lab.ts";
import { Machine } from "../machine/machine.ts";
import { retry } from "../wait.ts";
import { a, answerTo, soa } from "./upstream.ts";

export const RESOLVED_TREE = join(import.meta.dir, "../../../.cache/resolved");

/** The LAN's resolvers. All but `public` know corp.example, and `tcpOnly` ignores UDP. */
export const SERVERS = {
  public: "192.168.7.1",
  site: "192.168.7.2",
  tcpOnly: "192.168.7.3",
  linkLocal: "fe80::53",
} as const;
export const ADDRESSES = { internal: "10.0.0.7", external: "203.0.113.7" } as const;
/** The response time for a name that starts with `slow`. */
const SLOW_MS = 2500;

const CLIENT_SOURCE = `
#include <arpa/inet.h>
#include <netdb.h>
#include <stdio.h>

int main(int count, char **words) {
  struct addrinfo *found;
  int error = getaddrinfo(words[count - 1], 0, 0, &found);
  puts(error == EAI_NONAME ? "denied" : error ? "failed" : inet_ntoa(((struct sockaddr_in *)found->ai_addr)->sin_addr));
}`;

/** Shell functions for the scripts of a test. */
const FUNCTIONS = `
conf() { printf '%s\\n' "$@" >/etc/resolv.new; mv /etc/resolv.new /etc/resolv.conf; }
silence() { ip netns exec lan nft "add table ip lan; add chain ip lan in { type filter hook input priority 0; }; add rule ip lan in ip daddr $1 drop"; }
repair() { ip netns exec lan nft delete table ip lan; }
relay() { dnsmasq --conf-file=/dev/null --no-hosts --user=root --bind-interfaces --listen-address="$@"; }
unpacked() { LD_LIBRARY_PATH=$(echo ${RESOLVED_TREE}/usr/lib/*/systemd) "$@"; }
resolvectl() { unpacked ${RESOLVED_TREE}/usr/bin/resolvectl "$@"; }
resolved() {
  mkdir -p /etc/systemd /run/dbus /run/systemd/netif/links
  rm -rf /etc/systemd/resolved.conf.d
  printf '%s\\n' [Resolve] FallbackDNS= LLMNR=no MulticastDNS=no DNSSEC=no "$@" >/etc/systemd/resolved.conf
  grep -q ^systemd-resolve: /etc/passwd || echo systemd-resolve:x:977:977::/:/bin/false >>/etc/passwd
  echo '<busconfig><type>system</type><listen>unix:path=/run/dbus/system_bus_socket</listen>
    <policy context="default">
    <allow user="*"/><allow own="*"/><allow send_destination="*"/><allow receive_sender="*"/>
    </policy></busconfig>' >/run/bus.conf
  dbus-daemon --config-file=/run/bus.conf --fork
  ln -sf /run/systemd/resolve/stub-resolv.conf /etc/resolv.conf
  unpacked setsid -f ${RESOLVED_TREE}/usr/lib/systemd/systemd-resolved &>/run/resolved.log
  until [ -s /etc/resolv.conf ] && resolvectl dns; do sleep 0.05; done
}`;

/** `vpn0` is a second link to the LAN. */
const NETWORK = `
rm -rf /etc/dcos-net /var/lib/dcos-net; echo 'hosts: dns' >/etc/nsswitch.conf
# The machine's resolv.conf may be a link to a file outside the overlay.
conf; echo nameserver 198.51.100.1 >/run/node.conf
ip netns add lan; ip -n lan link set lo up
ip link add eth0 up type veth peer name lan0 netns lan; ip link add vpn0 up type veth peer name lan1 netns lan
ip -n lan link set lan0 up; ip -n lan link set lan1 up
for last in 1 2 3; do ip -n lan address add 192.168.7.$last/24 dev lan0; done
ip -n lan address add fe80::53/64 dev lan0 nodad; ip -n lan address add 10.8.0.1/24 dev lan1
ip address add 192.168.7.11/24 dev eth0; ip address add fe80::11/64 dev eth0 nodad; ip address add 10.8.0.11/24 dev vpn0
ip route add default via 192.168.7.1`;
export const VPN_SERVER = "10.8.0.1";

/** Builds the programs `glibc` and `musl`, which print a name's address, `denied` or `failed`. */
export async function buildClients(directory: string): Promise<void> {
  const source = Buffer.from(CLIENT_SOURCE);
  await Bun.$`gcc -x c -o ${directory}/glibc - <${source}`;
  await Bun.$`musl-gcc -static -x c -o ${directory}/musl - <${source}`;
}

/** A host on a private LAN whose resolvers run in the test process. */
export class ResolverHost {
  /** The names that the public resolver has received. */
  readonly publicNames: string[] = [];
  readonly machine: Machine;
  readonly #stops: (() => void)[] = [];

  private constructor(machine: Machine) {
    this.machine = machine;
  }

  static async start(): Promise<ResolverHost> {
    const host = new ResolverHost(await Machine.start("/nonexistent", [], false));
    await host.run(NETWORK);
    const lan = openNetns(host.machine.path("/run/netns/lan"));
    if (lan === undefined) throw new Error("the LAN's namespace is missing");
    host.#stops.push(() => lan.close());
    for (const address of [SERVERS.public, SERVERS.site, `${SERVERS.linkLocal}%lan0`, VPN_SERVER]) {
      // Bun resolves a client's zone ID in the current namespace, so a reply must be sent from the LAN's.
      const data = async (socket: Bun.udp.Socket<"buffer">, query: Uint8Array, port: number, client: string) => {
        const reply = await host.#answer(address, query);
        const to = client.includes(":") ? `${client.replace(/%.*/, "")}%lan0` : client;
        if (!socket.closed) inNetns(lan, () => socket.send(reply, port, to));
      };
      const socket = await inNetns(lan, () =>
        Bun.udpSocket({ hostname: address, port: 53, socket: { data, error() {} } }),
      );
      host.#stops.push(() => socket.close());
    }
    host.#stops.push(
      inNetns(lan, () => listenTcp(SERVERS.tcpOnly, 53, (query) => host.#answer(SERVERS.tcpOnly, query))).stop,
    );
    return host;
  }

  run(script: string): Promise<string> {
    return this.machine.script(`${FUNCTIONS}\n${script}`);
  }

  async install(settings: object): Promise<void> {
    await this.machine.write(
      "/etc/dcos-net/config.json",
      JSON.stringify({ docker: "off", docker_tasks: "off", ...settings }),
    );
    await this.machine.must([EXECUTABLE, "init", "--advertise-addr", "192.168.7.11"]);
    await retry(() => this.machine.must(["dig", "@198.51.100.1", "ready.spartan"]));
  }

  /** With `usesNode`, the client has the resolv.conf of a container that was started with `--dns 198.51.100.1`. */
  async lookUp(client: string, name: string, usesNode = false): Promise<string> {
    const prefix = [
      "unshare",
      "--mount",
      "sh",
      "-c",
      'mount --bind /run/node.conf /etc/resolv.conf && exec "$@"',
      "sh",
    ];
    return (await this.machine.must([...(usesNode ? prefix : []), client, name])).trim();
  }

  async stop(): Promise<void> {
    for (const stop of this.#stops.reverse()) stop();
    await this.machine.stop();
  }

  async #answer(server: string, query: Uint8Array): Promise<Uint8Array> {
    const { questions: [question] = [], additionals: received = [] } = packet.decode(Buffer.from(query));
    // Without an OPT record in the response, systemd-resolved repeats the query, and a slow name takes twice as long.
    const additionals = received.flatMap((record) => (record.type === "OPT" ? { ...record, options: [] } : []));
    const name = question?.name.toLowerCase() ?? "";
    const isPublic = server === SERVERS.public;
    if (isPublic) this.publicNames.push(name);
    else if (name.startsWith("slow")) await Bun.sleep(SLOW_MS);
    const isInternal = !isPublic && name.endsWith(".corp.example");
    const exists = isInternal || name.startsWith("www.");
    if (exists && question?.type === "A")
      return answerTo(query, { answers: [a(name, isInternal ? ADDRESSES.internal : ADDRESSES.external)], additionals });
    const authorities = [soa("example", 3600, 3600)];
    return answerTo(query, { rcode: exists ? "NOERROR" : "NXDOMAIN", authorities, additionals });
  }
}

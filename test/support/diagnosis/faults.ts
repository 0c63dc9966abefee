import { expect } from "chai";
import { terminateDnsProcess } from "../../../dns/agent/process/registration.ts";
import { CANARY_NAME } from "../../../firewall/agent-ports.ts";
import { waitForDnsProcess } from "../dns/lab-dns-process.ts";
import type { ClusterLab } from "../lab/cluster.ts";
import { eventually } from "../lab/lab.ts";
import { HANG_MS, retry } from "../wait.ts";
import { Remedies } from "./remedies.ts";
import { SERVICE_FAULTS } from "./service-faults.ts";

/** Runs the remedy's command that starts with `prefix`, with values for its placeholders. Returns the output. */
export type RunPrinted = (prefix: string, values?: Readonly<Record<string, string>>) => Promise<string>;

/** A fault to inject into a three-host lab, with the expected diagnosis and a way to apply the suggested fix. */
export interface Fault {
  readonly name: string;
  /** The kind of the finding. Omitted for a fault that only a trace reports. */
  readonly kind?: string;
  /** The host on which to inject the fault. The diagnosis also runs there unless `seenOn` is set. */
  readonly on: number;
  /** Shell commands or a function that inject the fault. */
  readonly breaks: string | ((lab: ClusterLab) => Promise<unknown>);
  readonly seenOn?: number;
  /** Returns the trace target. If omitted, `status` must report the fault. */
  readonly traced?: (lab: ClusterLab) => Promise<string>;
  readonly cause: RegExp;
  /** If set, `status` must report the node as not healthy. */
  readonly isFailing?: true;
  /** Applies a suggested fix that is more than its first command, such as changing a listen address. */
  readonly fix?: (lab: ClusterLab, remedy: string, runPrinted: RunPrinted) => Promise<unknown>;
  /** Shell commands that clean up after the fix. */
  readonly after?: string;
  readonly cleanUp?: (lab: ClusterLab) => Promise<unknown>;
  /** Runs in `make test`. The other faults run only in `make test-full`. */
  readonly isQuick?: true;
}

const chain = (hook: string, rule: string): string => `nft -f - <<'RULES'
table inet other {
  chain ${hook} {
    type filter hook ${hook} priority filter
    ${rule}
  }
}
RULES`;
/** Runs the suggested trace from host 2 to a container on host 1, and then the command that the trace suggests. */
const followsTrace: NonNullable<Fault["fix"]> = async (lab, _, runPrinted) => {
  await lab.labs.ok("lab", "run", "--node", "1", "--name", "far", "--", "dcos-net", "lab", "serve");
  const values = { "ADDRESS:PORT": `${await lab.addressOf("far")}:80 || true` };
  const findCommand = async () => /^suggested fix: .*`(nft .*)`/m.exec(await runPrinted("dcos-net trace", values))?.[1];
  await lab.onHost(2, "bash", "-ec", (await eventually(HANG_MS, findCommand, Boolean)) ?? "false");
  await lab.labs.ok("lab", "stop", "--name", "far");
};
const NO_TABLE = "nft delete table inet other";
/** Creates a link that resembles a VPN interface. */
const VPN = "ip link add tun0 type veth peer name tun1 && ip link set tun0 up";

/** A DNS server that either resolves every name or returns NXDOMAIN after a delay. */
const RESOLVER = `
import socket, sys, time
slow = float(sys.argv[1])
server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
server.bind(("0.0.0.0", 53))
while True:
  query, client = server.recvfrom(512)
  time.sleep(slow)
  question = query[12:query.index(0, 12) + 5]
  head = query[:2] + (b"\\x81\\x83\\0\\1\\0\\0" if slow else b"\\x81\\x80\\0\\1\\0\\1") + b"\\0\\0\\0\\0"
  answer = b"" if slow else b"\\xc0\\x0c\\0\\1\\0\\1\\0\\0\\0\\x3c\\0\\4\\x0a\\0\\0\\1"
  server.sendto(head + question + answer, client)
`;

/** Configures {@link RESOLVER} as the upstream of host 3. */
const queryWithTimeout = (seconds: string) => async (lab: ClusterLab) => {
  const command = ["--", "python3", "-c", RESOLVER, seconds];
  await lab.labs.ok("lab", "run", "--node", "3", "--name", "resolver", ...command);
  await restarted(3, `DCOS_NET_DNS_UPSTREAMS=${await lab.addressOf("resolver")}`)(lab);
};
const queryDeadUpstream = async (lab: ClusterLab) => {
  await restarted(3)(lab);
  await lab.labs.ok("lab", "stop", "--name", "resolver");
};

/** Starts a container on host 2 with a custom command and a virtual IP. */
const serving =
  (name: string, ...command: string[]) =>
  (lab: ClusterLab) =>
    lab.labs.ok("lab", "run", "--node", "2", "--name", name, "--vip", `/${name}:80`, "--", ...command);
const httpd = (...options: string[]): string[] => ["python3", "-m", "http.server", ...options];

/** Restarts a container's server on the address in the suggested fix. */
const listensAsSuggested = (name: string) => async (lab: ClusterLab, remedy: string) => {
  const [, address = "", port = ""] = /listen on ([\d.]+):(\d+)/.exec(remedy) ?? [];
  await lab.labs.ok("lab", "stop", "--name", name);
  await serving(name, ...httpd("--bind", address, port))(lab);
};

const restarted =
  (host: number, ...variables: string[]) =>
  async (lab: ClusterLab) => {
    await lab.signal(host, "SIGKILL");
    await lab.start(host, ...variables);
  };

/** A task whose container cannot be inspected. */
const FAR = { addresses: ["10.77.0.1"], ports: [{ container: 80, vips: ["/far:80"] }] };

/** Starts a program that binds a socket and never responds. */
const holding = (lab: ClusterLab, host: number, socket: string) =>
  lab.onHost(
    host,
    "sh",
    "-c",
    `python3 -c 'import os,socket,time; ${socket}; os.fork() or (os.setsid(), time.sleep(1e6))' holder >/dev/null 2>&1 </dev/null`,
  );
const END_HOLDER = "pkill --ns $$ --nslist net -f ' holder$'";

export const FAULTS: readonly Fault[] = [
  {
    name: "another program's rule drops tunnel traffic",
    kind: "elsewhere",
    on: 2,
    breaks: chain("input", "udp dport 64000 drop"),
    seenOn: 1,
    cause: /^n2: firewall: rule `udp dport 64000 drop` of chain input/,
    after: NO_TABLE,
    isQuick: true,
  },
  {
    name: "a FORWARD rule drops container traffic",
    kind: "dropped",
    on: 1,
    breaks: "iptables -A FORWARD -j DROP",
    cause: /^firewall: rule `.*drop` of chain FORWARD .* drops container traffic between nodes/,
    after: "iptables -F FORWARD",
  },
  {
    name: "a firewall drops gossip",
    kind: "dropped",
    on: 2,
    breaks: chain("input", "th dport 62501 drop"),
    cause: /^firewall: .* drops gossip on port 62501/,
    after: NO_TABLE,
  },
  {
    name: "the network has partial packet loss",
    kind: "tunnel-lossy",
    on: 2,
    breaks: chain("input", "udp dport 64000 numgen random mod 100 < 30 drop"),
    cause: /^tunnel to n\d: \d+ of the last \d+ probes were lost/,
    fix: followsTrace,
    after: NO_TABLE,
  },
  {
    name: "a default-deny chain accepts only some tunnel packets",
    kind: "tunnel-lossy",
    on: 2,
    breaks: chain(
      "input",
      "policy drop; udp dport != 64000 accept; meta l4proto != udp accept; numgen random mod 100 < 70 accept",
    ),
    cause: /^tunnel to n\d: \d+ of the last \d+ probes were lost/,
    fix: followsTrace,
    after: NO_TABLE,
  },
  {
    name: "another node's address is assigned to this host",
    kind: "node-address-local",
    on: 1,
    breaks: `${VPN} && ip address add 10.77.0.2/32 dev tun0`,
    cause: /^node n2: this host has the node's address as 10\.77\.0\.2\/32 on tun0/,
    isFailing: true,
    after: "ip link del tun0",
  },
  {
    name: "a VPN routing rule captures overlay traffic",
    kind: "detour",
    on: 1,
    breaks: `${VPN} && ip route add 9.0.0.0/8 dev tun0 table 52 && ip rule add priority 5270 lookup 52`,
    cause:
      /^9\.0\.0\.0\/8: packets for containers on n2, n3 are routed through tun0 .* because of policy routing rule 5270/,
    after: "ip rule del priority 5269; ip rule del priority 5270; ip link del tun0",
  },
  {
    name: "a VPN also captures the tunnel endpoints",
    kind: "detour",
    on: 1,
    breaks: `${VPN} && for to in 9.0.0.0/8 44.0.0.0/8; do ip route add $to dev tun0 table 52; done
      ip rule add priority 5270 lookup 52`,
    cause: /^9\.0\.0\.0\/8: packets for containers on n2, n3 are routed through tun0/,
    after: "for priority in 5269 5269 5270; do ip rule del priority $priority; done; ip link del tun0",
  },
  {
    name: "a VPN captures only the tunnel endpoints",
    kind: "detour",
    on: 1,
    breaks: `${VPN} && ip route add 44.0.0.0/8 dev tun0 table 52 && ip rule add priority 5270 lookup 52`,
    cause: /^44\.128\.0\.0\/20: packets for the tunnel endpoint of n2, n3 are routed through tun0/,
    after: "ip rule del priority 5269; ip rule del priority 5270; ip link del tun0",
  },
  {
    name: "a more specific route overrides the overlay route",
    kind: "detour",
    on: 1,
    breaks: `${VPN} && ip route add $(ip route | sed -n 's|^\\(9[0-9.]*\\)/24 via.*|\\1/25|p' | head -n 1) dev tun0`,
    cause: /are routed through tun0 instead of the tunnel, because of route/,
    after: "ip link del tun0",
  },
  {
    name: "a route captures the node's own subnet",
    kind: "unfinished",
    on: 1,
    breaks: `${VPN} && ip -4 route prepend $(ip -4 route show dev m-dcos proto kernel | cut -d ' ' -f 1) dev tun0`,
    cause: /the unmanaged route 9\.0\.\d\.0\/25 dev tun0 conflicts with an overlay route/,
    isFailing: true,
    fix: (lab) => lab.onHost(1, "ip", "link", "del", "tun0"),
    isQuick: true,
  },
  {
    name: "the link is down",
    kind: "link-dead",
    on: 2,
    breaks: "ip link set eth0 down",
    cause: /^link eth0: the interface is administratively down/,
  },
  {
    name: "the agent is suspended",
    kind: "agent-hung",
    on: 2,
    breaks: (lab) => lab.signal(2, "SIGSTOP"),
    cause: /^agent: process \d+ was stopped by a signal/,
    isQuick: true,
  },
  {
    name: "the agent has died",
    kind: "node-missing",
    on: 3,
    breaks: (lab) => lab.signal(3, "SIGKILL"),
    seenOn: 1,
    cause: /^node n3: the host is up, but its agent is not running/,
    fix: (_lab, _remedy, runPrinted) => runPrinted("systemctl"),
  },
  {
    name: "a node's clock is a day ahead",
    kind: "clock",
    on: 3,
    breaks: async (lab) => {
      await lab.signal(3, "SIGKILL");
      await lab.startWithClock(3);
      lab.moveClock(3, "+1d");
    },
    seenOn: 1,
    cause: /^clock of n3: the clock is 24 h ahead/,
    fix: async (lab) => lab.moveClock(3, "+0"),
  },
  {
    name: "two containers have the same address",
    on: 2,
    breaks: async (lab) => {
      for (const name of ["one", "other"])
        await lab.labs.ok("lab", "run", "--node", "2", "--name", name, "--", "sleep", "1d");
      await lab.inContainer("other", "ip", "address", "add", `${await lab.addressOf("one")}/25`, "dev", "eth0");
    },
    traced: (lab) => lab.addressOf("one").then((address) => `${address}:80`),
    cause: /containers one and other both have this address/,
  },
  {
    name: "a container takes the address of another",
    kind: "address-twice",
    on: 2,
    breaks: async (lab) => {
      for (const name of ["owner", "taker"]) await serving(name, ...httpd("80"))(lab);
      await lab.inContainer("taker", "ip", "address", "add", `${await lab.addressOf("owner")}/25`, "dev", "eth0");
    },
    cause: /containers owner and taker both have this address/,
  },
  {
    name: "another interface has the name of the canary's link",
    kind: "canary-detached",
    on: 3,
    breaks: async (lab) => {
      await lab.signal(3, "SIGTERM");
      await retry(() => lab.shell(3, `ip link property add dev lo altname ${CANARY_NAME}`));
      await lab.start(3);
    },
    cause: /^canary: this node does not verify its paths with traffic: /,
    fix: (lab) => lab.shell(3, `ip link property del dev lo altname ${CANARY_NAME}`),
  },
  {
    name: "a task listens on 127.0.0.1 only",
    on: 2,
    breaks: serving("inner", ...httpd("--bind", "127.0.0.1", "80")),
    traced: async () => "inner.lab",
    cause: /listens only on 127\.0\.0\.1:80/,
    fix: listensAsSuggested("inner"),
  },
  {
    name: "a task listens on another port",
    kind: "not-listening",
    on: 2,
    breaks: serving("shifted", ...httpd("8080")),
    cause: /^task shifted .* the container listens on port 8080, not on 80/,
    fix: listensAsSuggested("shifted"),
  },
  {
    name: "a task accepts connections and never responds",
    on: 2,
    breaks: serving("mute", "python3", "-c", "import socket,time\ns=socket.create_server(('',80))\ntime.sleep(1e6)"),
    traced: async () => "mute.lab",
    cause: /accepted the connection but did not respond/,
    fix: (lab) => listensAsSuggested("mute")(lab, "listen on 0.0.0.0:80"),
  },
  {
    name: "a full disk prevents writing leases",
    kind: "disk",
    on: 2,
    breaks: (lab) => {
      const directory = lab.path(2, "leases");
      return lab.onHost(
        ...([
          2,
          "sh",
          "-c",
          `mount -t tmpfs -o size=1m tmpfs ${directory} && head -c 2M /dev/zero >${directory}/large; true`,
        ] as const),
      );
    },
    cause: /leases: the disk is full/,
    fix: async (lab, _remedy, runPrinted) => {
      const found = await runPrinted("du");
      const [, path = ""] = /(\S+large)/.exec(found) ?? [];
      await lab.onHost(2, "rm", path);
      await lab.onHost(2, "umount", lab.path(2, "leases"));
    },
  },
  {
    name: "a file system is mounted read-only",
    kind: "disk",
    on: 2,
    breaks: (lab) => {
      const directory = lab.path(2, "leases");
      return lab.onHost(2, "sh", "-c", `mount -t tmpfs tmpfs ${directory} && mount -o remount,ro ${directory}`);
    },
    cause: /leases: the file system is mounted read-only/,
    fix: async (lab, _remedy, runPrinted) => {
      await runPrinted("mount");
      await lab.onHost(2, "umount", lab.path(2, "leases"));
    },
  },
  {
    name: "the agent runs out of file descriptors",
    kind: "descriptors",
    on: 2,
    breaks: async (lab) => {
      const { pid } = (await lab.node(2)).agent;
      // One sample could include the short-lived sockets of a round of probes.
      const samples = `for _ in $(seq 30); do ls /proc/${pid}/fd | wc -l; sleep 0.1; done`;
      const open = await lab.onHost(2, "sh", "-c", `${samples} | sort -n | head -n 1`);
      await lab.onHost(2, "prlimit", "--pid", String(pid), `--nofile=${Number(open) + 2}:`);
    },
    cause: /^agent: \d+ of \d+ file descriptors are in use/,
  },
  {
    name: "another program is bound to port 53",
    kind: "dns-address",
    on: 3,
    breaks: async (lab) => {
      await lab.signal(3, "SIGKILL");
      await terminateDnsProcess(await waitForDnsProcess(lab, 3, false));
      const listen = 'import socket,time; s=socket.socket(2,2); s.bind(("198.51.100.1",53)); time.sleep(1e6)';
      await lab.onHost(3, "sh", "-c", `setsid python3 -c '${listen}' >/dev/null 2>&1 </dev/null &`);
      await lab.start(3);
    },
    cause: /^DNS at 198\.51\.100\.1:53: python3 \(process \d+\) is using the port/,
  },
  {
    name: "the upstream is dead",
    kind: "upstreams-dead",
    on: 3,
    breaks: restarted(3, "DCOS_NET_DNS_UPSTREAMS=10.77.0.3:5398"),
    cause: /^DNS upstreams: all resolvers for external names are failing/,
    fix: restarted(3),
  },
  {
    name: "the upstream is slow",
    kind: "upstream",
    on: 3,
    breaks: queryWithTimeout("0.9"),
    cause: /^upstream 9\.[\d.]+:53: the resolver takes \d+ ms/,
    fix: queryDeadUpstream,
  },
  {
    name: "the upstream resolves nonexistent names",
    kind: "upstream",
    on: 3,
    breaks: queryWithTimeout("0"),
    cause: /^upstream 9\.[\d.]+:53: the resolver returns addresses for nonexistent names/,
    fix: queryDeadUpstream,
  },
  {
    name: "the tunnel's packets are lost in one direction",
    kind: "dropped",
    on: 2,
    breaks: chain("output", "udp dport 64000 drop"),
    cause: /^firewall: rule `udp dport 64000 drop` of chain output/,
    after: NO_TABLE,
  },
  {
    name: "the cable is unplugged",
    kind: "link-dead",
    on: 2,
    breaks: (lab) => lab.cable(2, "down"),
    cause: /^link eth0: no carrier/,
    fix: (lab) => lab.cable(2, "up"),
  },
  {
    name: "the switch drops a host's traffic",
    kind: "node-missing",
    on: 2,
    breaks: (lab) => lab.plug(2, false),
    seenOn: 1,
    cause: /^node n2: the host does not respond at 10\.77\.0\.2/,
    fix: (lab) => lab.plug(2, true),
  },
  {
    name: "resolv.conf lists only the node itself",
    kind: "upstreams-none",
    on: 3,
    breaks: async (lab) => {
      await Bun.write(lab.path(3, "resolv.conf"), "nameserver 198.51.100.1\n");
      await restarted(3, `DCOS_NET_DNS_RESOLV_CONF=${lab.path(3, "resolv.conf")}`)(lab);
      await lab.onHost(3, "ip", "route", "add", "default", "via", "10.77.0.1");
    },
    cause: /^DNS upstreams: no resolver is configured/,
    fix: async (lab) => {
      await queryWithTimeout("0.001")(lab);
      await lab.onHost(3, "ip", "route", "del", "default");
    },
  },
  {
    name: "a task listens on IPv6 only",
    on: 2,
    breaks: serving(
      "six",
      "python3",
      "-c",
      "import socket,time\ns=socket.create_server(('',80),family=10)\ntime.sleep(1e6)",
    ),
    traced: async (lab) => `${await lab.addressOf("six")}:80`,
    cause: /listens on port 80 for IPv6 only/,
    fix: listensAsSuggested("six"),
  },
  {
    name: "a task has no listening socket",
    on: 2,
    breaks: serving("deaf", "sleep", "1d"),
    traced: async () => "deaf.lab",
    cause: /is not listening on any tcp port/,
    fix: listensAsSuggested("deaf"),
  },
  {
    name: "all backends are unhealthy",
    kind: "vip-idle",
    on: 2,
    breaks: async (lab) => lab.setTask(2, "far", { ...FAR, health: "unhealthy" }),
    seenOn: 1,
    cause: /^.*far\.lab.*: the only task is unhealthy/,
    fix: async (lab) => lab.setTask(2, "far", { ...FAR, health: "healthy" }),
  },
  {
    name: "a drain was forgotten",
    kind: "vip-idle",
    on: 2,
    breaks: async (lab) => {
      lab.setTask(2, "far", FAR);
      await lab.onHost(2, "sh", "-c", "until dcos-net drain task far --force; do sleep 0.1; done");
    },
    cause: /the only task is drained by an operator/,
    fix: (lab) => lab.onHost(2, "sh", "-c", "dcos-net drain ls | grep far && dcos-net drain task far --off"),
  },
  {
    name: "a label specifies an invalid virtual IP address",
    kind: "vip-label",
    on: 2,
    breaks: async (lab) => lab.setTask(2, "far", { ...FAR, ports: [{ container: 80, vips: ["127.0.0.1:80"] }] }),
    cause: /^virtual IPs: .*127\.0\.0\.1:80/,
    fix: async (lab) => lab.setTask(2, "far", FAR),
  },
  {
    name: "a task file is truncated",
    kind: "source-failing",
    on: 2,
    breaks: (lab) => Bun.write(lab.path(2, "tasks/far.json"), '{"tasks": ['),
    cause: /^source file: .*far\.json.*line 1/,
    fix: async (lab) => lab.setTask(2, "far", FAR),
  },
  {
    name: "the Docker engine hangs",
    kind: "source-failing",
    on: 3,
    breaks: async (lab) => {
      const socket = lab.path(3, "d.sock");
      await holding(lab, 3, `s=socket.socket(1); s.bind("${socket}"); s.listen()`);
      await restarted(3, "DCOS_NET_DOCKER_TASKS=on", `DCOS_NET_DOCKER_SOCKET=${socket}`)(lab);
    },
    cause: /^source docker: /,
    // The lab has no Docker engine to restart.
    fix: restarted(3),
    after: END_HOLDER,
  },
  {
    name: "another program is bound to the API port",
    kind: "unfinished",
    on: 3,
    breaks: async (lab) => {
      await lab.signal(3, "SIGKILL");
      await holding(lab, 3, 's=socket.create_server(("127.0.0.1",62080))');
      await lab.start(3);
    },
    cause: /^agent: cannot open the HTTP API/,
    fix: (lab) => lab.onHost(3, "sh", "-c", END_HOLDER),
  },
  {
    name: "a route discards traffic to a node's containers",
    kind: "detour",
    on: 1,
    breaks: "ip route add blackhole $(ip route | sed -n 's|^\\(9[0-9.]*\\)/24 via.*|\\1/25|p' | head -n 1)",
    cause: /containers on n\d are rejected/,
    fix: (lab, remedy) => lab.onHost(1, "sh", "-c", `ip route del $(${/`(.*?)`/.exec(remedy)?.[1]})`),
  },
  {
    name: "a firewall's default policy drops forwarded traffic",
    kind: "dropped",
    on: 2,
    breaks: chain("forward", "policy drop"),
    cause: /^firewall: .*drops container traffic between nodes/,
    after: NO_TABLE,
  },
  {
    name: "another program repeatedly disables forwarding",
    kind: "changed-by-others",
    on: 2,
    breaks: "for i in 1 2 3 4; do sysctl -qw net.ipv4.ip_forward=0; sleep 4; done",
    cause: /^net\.ipv4\.ip_forward: another program changed this sysctl \d times/,
    // The program has already exited. The finding persists for two minutes.
    fix: async (lab) => {
      const printed = await Remedies.inLab(lab, 2).command("changed-by-others", "grep -rs");
      const entry =
        "mount -t tmpfs tmpfs /run; mkdir /run/sysctl.d; echo net.ipv4.ip_forward=0 >/run/sysctl.d/site.conf";
      // grep exits with status 2 if one of the directories does not exist.
      const found = await lab.onHost(2, "unshare", "--mount", "sh", "-c", `${entry}; ${printed} || true`);
      expect(found).to.include("/run/sysctl.d/site.conf:net.ipv4.ip_forward=0");
    },
  },
  ...SERVICE_FAULTS,
];

import { restAtFullLevel } from "../support/level.ts";
import { NODES_FILE, SECRET_FILE, SELF, TASK_DIR } from "./host.ts";
import type { Input, Model } from "./model.ts";
import { dig, readFiles, readNetwork, readNftables } from "./observe.ts";
import { describeConvergence } from "./suite.ts";
import { startUpstream } from "./upstream.ts";

const TASKS = "file.containerip.dcos.thisdcos.directory";
const ALIAS = "registry.component.thisdcos.directory";
const QUERIES = [
  ...["fixed", "web", "shop", "db"].flatMap((task) => [`${task}.${TASKS} A`, `${task}.${TASKS} AAAA`]),
  `_web._tcp.${TASKS} SRV`,
  `_http._web._tcp.${TASKS} SRV`,
  "web.file.autoip.dcos.thisdcos.directory A",
  "-x 9.0.0.7",
  "-x 9.0.0.8",
  `${ALIAS} A`,
  "public.thisnode.thisdcos.directory A",
  "master.dcos.thisdcos.directory A",
  "www.example A",
  "www.corp.example A",
  "ready.spartan A +tcp",
];

function firstAddress({ dns_addresses: addresses = "198.51.100.1" }: Input): string {
  return String(addresses).replace(/,.*/, "");
}

function taskFile(task: unknown): object | undefined {
  return task === undefined ? undefined : { tasks: [task] };
}

const model: Model = {
  name: "DNS",
  settings: {
    dns: ["on"],
    role: ["master"],
    overlay_subnets: ["yes"],
    cluster_secret_file: [SECRET_FILE, undefined],
    dns_addresses: [undefined, "198.51.100.2", "198.51.100.9,fd01:d::9"],
    dns_device: ["spartan", "dns0"],
    dns_listen: [undefined, "127.0.0.1", SELF.address],
    dns_port: [53, 5300],
    dns_notrack: ["on", "off"],
    dns_resolv_conf: ["/etc/resolv.conf", undefined, "/etc/resolv.other"],
    dns_search: [undefined, "corp.example"],
    dns_upstreams: [undefined, "10.0.0.2:5353"],
    dns_forward_zones: [undefined, "corp.example=10.0.0.2:5353"],
    dns_aliases: [undefined, `${ALIAS}=fixed.${TASKS}`],
    dns_public_addresses: [undefined, "203.0.113.1"],
  },
  resources: {
    web: [
      { name: "web", addresses: ["9.0.0.7", "fd01:b::7"], ports: [{ name: "http", container: 80 }] },
      undefined,
      { name: "web", addresses: ["9.0.0.8"], ports: [{ container: 80, host: 31_000 }] },
      { name: "shop", addresses: ["9.0.0.7"] },
      { name: "web", addresses: ["9.0.0.7"], state: "terminal" },
    ],
    other: [
      undefined,
      { name: "db", addresses: ["9.0.0.9"] },
      { name: "web", addresses: ["9.0.0.10"], ports: [{ name: "http", container: 81 }] },
      { name: "web", addresses: ["9.0.0.10"], health: "unhealthy" },
    ],
  },
  disabled: { dns: "off" },
  invalidFiles: [
    { path: `${TASK_DIR}/fixed.json`, text: '{"tasks": [' },
    { path: `${TASK_DIR}/fixed.json`, text: '{"tasks": [{"name": "fixed", "addresses": ["9.0.0"]}]}' },
  ],
  invalidSettings: [{ dns_addresses: "198.51.100" }, { dns_forward_zones: "corp.example" }],
  documents: ({ web, other }) => ({
    [NODES_FILE]: { nodes: [SELF] },
    [`${TASK_DIR}/fixed.json`]: taskFile({ name: "fixed", addresses: ["9.0.0.2"] }),
    [`${TASK_DIR}/web.json`]: taskFile(web),
    [`${TASK_DIR}/other.json`]: taskFile(other),
  }),
  interference(input) {
    const { dns_device: device, dns_notrack: notrack, dns_resolv_conf: file, dns_port: port } = input;
    const fileCommands = [`echo 'nameserver 10.0.0.2' >${file}`, `echo 'nameserver 10.0.0.9' >>${file}`, `rm ${file}`];
    return [
      `ip link delete ${device}`,
      `ip link set ${device} down`,
      `ip link set ${device} down; ip link set ${device} name renamed`,
      `ip address flush dev ${device}`,
      `ip address add 192.0.2.9/32 dev ${device}`,
      `ip address add ${firstAddress(input)}/24 dev ${device}`,
      "nft 'add table inet dcos_dns; add chain inet dcos_dns stale'",
      ...(notrack === "on" ? ["nft flush ruleset", "nft insert rule inet dcos_dns answers drop"] : []),
      ...(file !== undefined && port === 53 ? fileCommands : []),
    ];
  },
  async setUp(host) {
    await host.shell("cp /etc/resolv.conf /etc/resolv.other");
    await startUpstream(host, 53, "192.0.2.1");
    await startUpstream(host, 5353, "192.0.2.2");
  },
  state: async (host) => [
    ...(await readNetwork(host)),
    ...(await readNftables(host)),
    ...(await readFiles(host, "/etc/resolv.*")),
  ],
  traffic: async (host, input) => [
    // A replaced DNS process that failed to exit shows up as a second set of sockets.
    ...(await host.shell(`ss -Hlntu 'sport = 53 or sport = 5300' | awk '{ print "socket", $1, $5 }'`)),
    ...(await dig(host, [`@${firstAddress(input)} -p ${input["dns_port"]}`, ...QUERIES])),
  ],
  required({ dns, dns_upstreams: upstreams, dns_port: port }) {
    if (dns === "off") return [/^\/etc\/resolv.conf:1:nameserver 10.0.0.2$/];
    return [
      new RegExp(`^socket udp .*:${port}$`),
      /^record fixed.* A 9.0.0.2$/,
      /^record ready.spartan/,
      upstreams === undefined ? /^record www.example. A 192.0.2.1$/ : /^record www.example. A 192.0.2.2$/,
    ];
  },
};

restAtFullLevel();

describeConvergence(model, {
  "releases the link, table and resolv.conf of previous settings": {
    steps: [
      { kind: "SIGTERM", set: { dns_device: "dns0", dns_notrack: "off", dns_resolv_conf: "/etc/resolv.other" } },
      { kind: "disable", set: { dns: "off", dns_device: "spartan", dns_resolv_conf: undefined } },
    ],
  },
});

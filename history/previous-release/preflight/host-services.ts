import { findPortHolder } from "../../../agent/host/port-holder.ts";
import { listListeningSockets } from "../../../agent/host/socket-table.ts";
import { readForeignRules } from "../../../diagnosis/firewall/read.ts";
import { evaluateRuleset } from "../../../diagnosis/firewall/verdict.ts";
import { firewalldMarkerDir, hasFirewalld, listFirewalldEntries } from "../../../firewall/host/firewalld.ts";
import { OWN_CHAINS } from "../../../firewall/host/iptables-chains.ts";
import type { ListeningSocket } from "../../../kernel/sockets/diag.ts";
import { contains, equalIp, FAMILIES, type Family, formatIp, type Ip, parsePrefix } from "../../../lib/address.ts";
import { memoWeak } from "../../../lib/collections/memo.ts";
import { isHostBackend, listBackendPorts, listNodeServices } from "../../../overlay/agent/host-firewall/services.ts";
import type { UpgradeCheck, UpgradeContext } from "./check.ts";
import { type HostFlow, LOCAL, readHostTraffic } from "./host-flows.ts";

// The previous release let its bridges and tunnels reach every port of the host, whatever the firewall's policy.

const LOOPBACK = ["127.0.0.0/8", "::1/128"].map(parsePrefix);
const CHANGE = "the host's firewall also applies to containers";
const REMEDY =
  "allow each port that containers need in the host's firewall, for the links d-* and m-*; with firewalld, add it to " +
  "the zone dcos-net after the upgrade";

export const HOST_SERVICE_CHECKS: readonly UpgradeCheck[] = [
  {
    name: "host services that containers use",
    change: CHANGE,
    stopsService: true,
    remedy: REMEDY,
    find: async (context) =>
      (await listClosing(context)).flatMap(({ name, usedFrom }) =>
        usedFrom.length === 0 ? [] : `${name}, used from ${usedFrom.join(", ")}`,
      ),
  },
  {
    name: "host services without a recent connection from a container",
    change: CHANGE,
    stopsService: false,
    remedy: REMEDY,
    find: async (context) => [
      ...new Set((await listClosing(context)).flatMap(({ name, usedFrom }) => (usedFrom.length === 0 ? name : []))),
    ],
  },
];

interface ClosingService {
  readonly name: string;
  /** The links from which containers have recently connected, and will be refused. */
  readonly usedFrom: readonly string[];
}

const listClosing = memoWeak(async (context: UpgradeContext): Promise<ClosingService[]> => {
  const { config, kernel } = context;
  if (config.host_firewall === "off") return [];
  const isBlocked = predictFirewall(context);
  if (isBlocked === undefined) return [];
  const { flows, links } = readHostTraffic(kernel);
  const hostAddresses = kernel.addresses().map(({ address }) => formatIp(address.ip));
  const tasks = [...(await context.view()).inventory.registrations.values()];
  const kept = [
    ...listNodeServices(config),
    ...tasks.flatMap(({ body }) => (isHostBackend(body, hostAddresses) ? listBackendPorts(body) : [])),
  ];
  return kernel.enter(listListeningSockets).flatMap((socket): ClosingService[] => {
    const { protocol, ip, port } = socket;
    if (LOOPBACK.some((range) => contains(range, ip))) return [];
    if (kept.some((service) => service.port === port && service.protocol === protocol)) return [];
    const program = findPortHolder(formatIp(ip), port)?.program;
    // The load balancers and the agent keep their access. Docker's proxy serves published ports.
    if (/^(?:haproxy|dcos-net|wireguard-go|docker)/.test(program ?? "")) return [];
    // The tunnels' sockets belong to the kernel.
    if (protocol === "udp" && program === undefined) return [];
    const used = flows.filter((flow) => isServedBy(flow, socket) && links[flow.family].own.includes(flow.from ?? ""));
    const blocked = used.filter(({ from = "", family, source }) => isBlocked(from, family, socket, source));
    const families = socket.isDual ? FAMILIES : [ip.family];
    const isClosing = families.some((family) => links[family].own.some((link) => isBlocked(link, family, socket)));
    if (blocked.length === 0 && !isClosing) return [];
    return [
      {
        name: `${port}/${protocol}${program === undefined ? "" : ` (${program})`}`,
        usedFrom: [...new Set(blocked.map(({ from = "" }) => from))],
      },
    ];
  });
});

function isServedBy(flow: HostFlow, { protocol, ip, port, isDual }: ListeningSocket): boolean {
  const isListening = ip.value === 0n ? isDual || ip.family === flow.family : equalIp(ip, flow.destination);
  return flow.to === LOCAL && flow.protocol === protocol && flow.destinationPort === port && isListening;
}

type Prediction = (link: string, family: Family, socket: ListeningSocket, source?: Ip) => boolean;

/** Evaluates the firewall without the agent's exceptions. Returns undefined if the agent has made none. */
function predictFirewall({ config, kernel, files }: UpgradeContext): Prediction | undefined {
  const entries = hasFirewalld(kernel) ? listFirewalldEntries(files, firewalldMarkerDir(config.state_dir)) : [];
  if (entries.some(({ kind }) => kind === "Interface")) return () => true;
  const { chains } = kernel.enter(readForeignRules);
  if (!chains.some(({ name }) => name === OWN_CHAINS.INPUT)) return undefined;
  const ruleset = {
    chains: chains.map((chain) => (chain.name === OWN_CHAINS.INPUT ? { ...chain, rules: [] } : chain)),
  };
  return (incoming, family, { protocol, ip, port }, source) => {
    const sample = kernel.addresses(incoming).find(({ address }) => address.ip.family === family)?.address.ip;
    const to = ip.value === 0n ? sample : ip;
    if (to === undefined) return false;
    const ends = { to: formatIp(to), ...(source && { from: formatIp(source) }) };
    return evaluateRuleset(ruleset, { hook: "input", incoming, protocol, port, ...ends }).dropper !== undefined;
  };
}

import { expect } from "chai";
import { DIRECT_TABLE } from "../../../../kernel/packet-path/identifiers.ts";
import { formatIp } from "../../../../lib/address.ts";
import type { DirectReport } from "../../../../overlay/direct/report.ts";
import type { VipContainer } from "../../l4lb/vip-lab.ts";
import type { ClusterLab } from "../../lab/cluster.ts";
import { REPLY_SECONDS, retry } from "../../wait.ts";
import { MARKED_PING_BYTES } from "../encryption/wire-tunnels.ts";

const MARKED_LENGTHS = `{ ${MARKED_PING_BYTES + 28}, ${MARKED_PING_BYTES + 48} }`;
const LINKS = ["eth0", "vtep1024", "dcos-wg"];
const COUNT_ARRIVALS = [
  "add table inet arrivals; delete table inet arrivals; add table inet arrivals",
  "add chain inet arrivals checks { type filter hook prerouting priority -400; }",
  ...LINKS.map(
    (link) =>
      `add rule inet arrivals checks iifname ${link} meta l4proto { icmp, icmpv6 } meta length ${MARKED_LENGTHS} counter`,
  ),
].join("; ");

export async function setDirectRouting(lab: ClusterLab, host: number, value: "on" | "off"): Promise<void> {
  await lab.reload(host, { direct_routing: value });
}

export async function readDirectReport(lab: ClusterLab, host: number): Promise<DirectReport | undefined> {
  return lab.agentStatus(host).directRouting;
}

/** Waits until the host reports the peer as direct for all ranges, or with the reason. */
export function expectDirectPeer(lab: ClusterLab, host: number, peer: number, reason?: string): Promise<void> {
  return retry(async () => {
    const groups = (await readDirectReport(lab, host))?.groups.filter(({ nodes }) => nodes.includes(`n${peer}`)) ?? [];
    const reasons = groups.map((group) => group.reason);
    if (reason === undefined) expect(reasons).to.deep.equal([undefined]);
    else expect(reasons.join()).to.include(reason);
  });
}

export async function expectDirect(lab: ClusterLab, a: number, b: number): Promise<void> {
  await retry(async () => {
    await expectDirectPeer(lab, a, b);
    await expectDirectPeer(lab, b, a);
  });
}

/** Pings, and returns the links on which the request and the reply arrived. */
export async function findLinks(
  lab: ClusterLab,
  from: Pick<VipContainer, "name" | "node">,
  node: number,
  address: string,
): Promise<string[]> {
  const hosts = [node, from.node];
  for (const host of hosts) await runInHostNetns(lab, host, "nft", COUNT_ARRIVALS);
  await lab.inContainer(from.name, "ping", "-c1", `-W${REPLY_SECONDS}`, `-s${MARKED_PING_BYTES}`, address);
  const listings = await Promise.all(hosts.map((host) => runInHostNetns(lab, host, "nft", "list table inet arrivals")));
  return listings.map((text) => Array.from(text.matchAll(/"(\S+)".*packets [1-9]/g), ([, link]) => link).join());
}

/** Retries, because a starved agent returns to the tunnel for a while. */
export function expectLinks(
  lab: ClusterLab,
  from: VipContainer,
  to: VipContainer,
  link: string,
  families = [4, 6],
): Promise<void> {
  return retry(async () => {
    for (const address of families.map((family) => (family === 4 ? to.address : findIpv6(to))))
      expect(await findLinks(lab, from, to.node, address), address).to.deep.equal([link, link]);
  });
}

/** Lists the rules, routes and links of direct routing. */
export async function listDirectObjects(lab: ClusterLab, host: number): Promise<string[]> {
  const script = "ip rule; ip -6 rule; ip route show table all; ip -brief link";
  const lines = (await runInHostNetns(lab, host, "sh", "-c", script)).split("\n");
  return lines.filter((line) => new RegExp(`(table|lookup) ${DIRECT_TABLE}|dcos-net-probe`).test(line));
}

/** Replaces the rules with which the underlay's switch drops frames. */
export async function filterUnderlay(lab: ClusterLab, ...matches: string[]): Promise<void> {
  const commands = [
    "add table bridge switch; delete table bridge switch; add table bridge switch",
    "add chain bridge switch checks { type filter hook forward priority 0; }",
    ...matches.map((match) => `add rule bridge switch checks ${match} drop`),
  ];
  await Bun.$`nsenter --net=${lab.labs.root}/lab/underlay nft ${commands.join("; ")}`;
}

/** Runs a program on a host, without the cost of starting the executable. */
export async function runInHostNetns(lab: ClusterLab, host: number, ...command: string[]): Promise<string> {
  return Bun.$`nsenter --net=${lab.path(host, "netns")} ${command}`.text();
}

export function findIpv6({ kernel }: Pick<VipContainer, "kernel">): string {
  const found = kernel.addresses("eth0").find(({ address, scope }) => address.ip.family === 6 && scope === "global");
  return found === undefined ? "no IPv6 address" : formatIp(found.address.ip);
}

import { expect } from "chai";
import { DIRECT_TABLE } from "../../kernel/object-keys.ts";
import { formatIp } from "../../lib/address.ts";
import type { DirectReport } from "../../overlay/direct/report.ts";
import { EncryptionCluster } from "./encryption-cluster.ts";
import type { VipContainer } from "./vip-lab.ts";
import { REPLY_SECONDS, retry } from "./wait.ts";
import { MARKED_PING_BYTES } from "./wire-tunnels.ts";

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

/** A lab with helpers that compare the reported state of direct routing with the packets on the underlay. */
export class DirectCluster extends EncryptionCluster {
  async turn(host: number, value: "on" | "off"): Promise<void> {
    this.cluster.configure(host, { ...this.cluster.config(host), direct_routing: value });
    await this.cluster.signal(host, "SIGHUP");
  }

  async report(host: number): Promise<DirectReport | undefined> {
    return (await this.status(host)).directRouting;
  }

  /** Waits until the host reports the peer as direct for all ranges, or with the reason. */
  expectPeer(host: number, peer: number, reason?: string): Promise<void> {
    return retry(async () => {
      const groups = (await this.report(host))?.groups.filter(({ nodes }) => nodes.includes(`n${peer}`)) ?? [];
      const reasons = groups.map((group) => group.reason);
      if (reason === undefined) expect(reasons).to.deep.equal([undefined]);
      else expect(reasons.join()).to.include(reason);
    });
  }

  async expectDirect(a: number, b: number): Promise<void> {
    await retry(async () => {
      await this.expectPeer(a, b);
      await this.expectPeer(b, a);
    });
  }

  /** Pings, and returns the links on which the request and the reply arrived. */
  async findLinks(from: Pick<VipContainer, "name" | "node">, node: number, address: string): Promise<string[]> {
    const hosts = [node, from.node];
    for (const host of hosts) await this.shell(host, "nft", COUNT_ARRIVALS);
    await this.cluster.inContainer(from.name, "ping", "-c1", `-W${REPLY_SECONDS}`, `-s${MARKED_PING_BYTES}`, address);
    const listings = await Promise.all(hosts.map((host) => this.shell(host, "nft", "list table inet arrivals")));
    return listings.map((text) => Array.from(text.matchAll(/"(\S+)".*packets [1-9]/g), ([, link]) => link).join());
  }

  /** Retries, because a starved agent returns to the tunnel for a while. */
  expectLinks(from: VipContainer, to: VipContainer, link: string, families = [4, 6]): Promise<void> {
    return retry(async () => {
      for (const address of families.map((family) => (family === 4 ? to.address : findIpv6(to))))
        expect(await this.findLinks(from, to.node, address), address).to.deep.equal([link, link]);
    });
  }

  /** Lists the rules, routes and links of direct routing. */
  async listObjects(host: number): Promise<string[]> {
    const script = "ip rule; ip -6 rule; ip route show table all; ip -brief link";
    const lines = (await this.shell(host, "sh", "-c", script)).split("\n");
    return lines.filter((line) => new RegExp(`(table|lookup) ${DIRECT_TABLE}|dcos-net-probe`).test(line));
  }

  /** Replaces the rules with which the underlay's switch drops frames. */
  async filterUnderlay(...matches: string[]): Promise<void> {
    const commands = [
      "add table bridge switch; delete table bridge switch; add table bridge switch",
      "add chain bridge switch checks { type filter hook forward priority 0; }",
      ...matches.map((match) => `add rule bridge switch checks ${match} drop`),
    ];
    await Bun.$`nsenter --net=${this.cluster.labs.root}/lab/underlay nft ${commands.join("; ")}`;
  }

  /** Runs a program on a host, without the cost of starting the executable. */
  async shell(host: number, ...command: string[]): Promise<string> {
    return Bun.$`nsenter --net=${this.cluster.path(host, "netns")} ${command}`.text();
  }
}

export function findIpv6({ kernel }: Pick<VipContainer, "kernel">): string {
  const found = kernel.addresses("eth0").find(({ address, scope }) => address.ip.family === 6 && scope === "global");
  return found === undefined ? "no IPv6 address" : formatIp(found.address.ip);
}

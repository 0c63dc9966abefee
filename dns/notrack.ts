import { formatIp, type Ip } from "../lib/address.ts";

/** The nftables table owned by the DNS server. */
export const NOTRACK_TABLE = "dcos_dns";

const DIRECTIONS = [
  { chain: "queries", address: "daddr", port: "dport" },
  { chain: "answers", address: "saddr", port: "sport" },
] as const;

/**
 * Returns the commands that create the table, which exempts the server's traffic from connection tracking. glibc
 * and musl send A and AAAA queries concurrently from one socket. With tracking, the packets race for one conntrack
 * entry, and the kernel drops the packet that loses the race. The resolver then waits five seconds before it retries.
 * The rules also keep queries from filling the conntrack table.
 */
export function buildNotrackCommands(addresses: readonly Ip[], port: number): string[] {
  const families = ([4, 6] as const).flatMap((family) => {
    const own = addresses.filter((ip) => ip.family === family).map(formatIp);
    return own.length === 0 ? [] : [{ family, own }];
  });
  return [
    `add table inet ${NOTRACK_TABLE}`,
    ...families.map(({ family, own }) => {
      const type = family === 4 ? "ipv4_addr" : "ipv6_addr";
      return `add set inet ${NOTRACK_TABLE} own${family} { type ${type} ; elements = { ${own.join(", ")} } ; }`;
    }),
    ...DIRECTIONS.flatMap(({ chain, address }) => [
      `add chain inet ${NOTRACK_TABLE} ${chain}`,
      ...families.map(({ family }) => {
        const isOwn = `${family === 4 ? "ip" : "ip6"} ${address} @own${family}`;
        return `add rule inet ${NOTRACK_TABLE} ${chain} ${isOwn} meta l4proto { tcp, udp } notrack`;
      }),
    ]),
    // The raw priority runs before connection tracking (-200).
    ...["prerouting", "output"].flatMap((hook) => [
      `add chain inet ${NOTRACK_TABLE} ${hook} { type filter hook ${hook} priority raw ; policy accept ; }`,
      // Every packet traverses this chain, so match the port before the more expensive set lookup.
      ...DIRECTIONS.map((side) => `add rule inet ${NOTRACK_TABLE} ${hook} th ${side.port} ${port} jump ${side.chain}`),
    ]),
  ];
}

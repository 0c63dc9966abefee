import type { LinkSpec, Operation } from "../../kernel/kernel.ts";
import { formatIp, formatPrefix } from "../../lib/address.ts";

/** Input for the batch modes of `ip` and `bridge`. */
export interface BatchText {
  readonly ip: string;
  /** Input for `ip -6 -batch`, because a batch line cannot select a rule's address family. */
  readonly ip6: string;
  readonly bridge: string;
}

/** Converts operations to iproute2 commands. Throws on operations that the overlay's initial sync does not use. */
export function batchText(operations: readonly Operation[]): BatchText {
  const ip: string[] = [];
  const ip6: string[] = [];
  const bridge: string[] = [];
  for (const operation of operations) {
    if (operation.do === "fdb.replace") {
      const { mac, dev, remote } = operation.entry;
      bridge.push(`fdb replace ${mac} dev ${dev} dst ${formatIp(remote)}`);
    } else {
      const lines = operation.do === "rule.add" && operation.rule.family === 6 ? ip6 : ip;
      lines.push(...ipLines(operation));
    }
  }
  const text = (lines: readonly string[]): string => lines.map((line) => `${line}\n`).join("");
  return { ip: text(ip), ip6: text(ip6), bridge: text(bridge) };
}

function ipLines(operation: Operation): string[] {
  switch (operation.do) {
    case "link.add":
      return linkLines(operation.link);
    case "link.set": {
      const { up, mtu, mac, ...others } = operation.set;
      if (Object.keys(others).length > 0) throw new Error(`no batch text for link.set ${Object.keys(others)}`);
      const changes = [mtu && `mtu ${mtu}`, mac && `address ${mac}`, up && "up"].filter(Boolean);
      return [`link set ${operation.dev} ${changes.join(" ")}`];
    }
    case "address.add": {
      const { dev, address, noDad } = operation.address;
      return [`address add ${formatPrefix(address)} dev ${dev}${noDad ? " nodad" : ""}`];
    }
    case "rule.add": {
      const { from, table, priority } = operation.rule;
      const priorityClause = priority === undefined ? "" : ` priority ${priority}`;
      return [`rule add from ${from === undefined ? "all" : formatPrefix(from)} lookup ${table}${priorityClause}`];
    }
    case "neighbor.replace": {
      const { ip, mac, dev } = operation.neighbor;
      return [`neighbor replace ${formatIp(ip)} lladdr ${mac} dev ${dev} nud permanent`];
    }
    case "route.add":
    case "route.replace": {
      const { dst, gateway, dev, table = 254, onlink, protocol = 3, unreachable, priority } = operation.route;
      if (unreachable)
        return [`route replace unreachable ${formatPrefix(dst)} metric ${priority} table ${table} proto ${protocol}`];
      const via = gateway === undefined ? "" : ` via ${formatIp(gateway)}`;
      const flags = onlink ? " onlink" : "";
      return [`route replace ${formatPrefix(dst)}${via} dev ${dev} table ${table} proto ${protocol}${flags}`];
    }
    default:
      throw new Error(`no batch text for ${operation.do}`);
  }
}

function linkLines(link: LinkSpec): string[] {
  const address = link.mac === undefined ? "" : ` address ${link.mac}`;
  const mtu = link.mtu === undefined ? "" : ` mtu ${link.mtu}`;
  const kind =
    link.kind === "vxlan"
      ? `vxlan id ${link.vni} dstport ${link.port} ${link.learning ? "learning" : "nolearning"}`
      : link.kind;
  const up = link.up ? [`link set ${link.name} up`] : [];
  return [`link add ${link.name}${address}${mtu} type ${kind}`, ...up];
}

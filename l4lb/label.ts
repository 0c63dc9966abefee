import { type Ip, tryParseIp } from "../lib/address.ts";
import { dcosFragment } from "../lib/dcos/label.ts";
import { VIP_ZONE } from "../lib/dcos/names.ts";
import { formatEndpoint } from "../lib/net/endpoint.ts";
import type { VipProtocol } from "./service.ts";

/** The host part of a VIP label: a literal address, or a name whose address comes from the pool. */
export type VipHost =
  | { readonly kind: "ip"; readonly ip: Ip }
  /** `name` is the DNS name without the zone: `<label>.<framework>`, such as `app.marathon`. */
  | { readonly kind: "name"; readonly name: string; readonly label: string; readonly framework: string };

/** The identity of a virtual IP. */
export interface Vip {
  readonly protocol: VipProtocol;
  readonly host: VipHost;
  /** 1 … 65535. */
  readonly port: number;
}

/** A label error, phrased to follow the label's value in a sentence. */
export interface LabelError {
  readonly problem: string;
}

/** The name and zone together must fit the DNS length limit (RFC 1035 section 2.3.4). */
const MAX_NAME = 253 - `.${VIP_ZONE}`.length;

/**
 * Parses a VIP label, `<name or address>:<port>`, splitting at the last colon. Brackets around IPv6 addresses are
 * optional. Any other host is a name, which is combined with the framework name for DNS. Within a framework, `/app:80`
 * and `app:80` have the same DNS name and are therefore one virtual IP.
 * DC/OS (dcos_l4lb_mesos_poller:key/3) treats them as two virtual IPs. It also treats brackets as part of a name.
 */
export function readVipLabel(value: string, framework: string): Omit<Vip, "protocol"> | LabelError {
  const colon = value.lastIndexOf(":");
  const digits = value.slice(colon + 1);
  const port = /^[1-9]\d{0,4}$/.test(digits) ? Number(digits) : 0;
  if (colon < 1) return { problem: "is not <name or address>:<port>, such as /app:80" };
  if (port < 1 || port > 65_535) return { problem: "has no port from 1 to 65535 after its last colon" };
  const host = parseHost(value.slice(0, colon), framework);
  return "problem" in host ? host : { host, port };
}

function parseHost(text: string, framework: string): VipHost | LabelError {
  const ip = tryParseIp(text.startsWith("[") && text.endsWith("]") ? text.slice(1, -1) : text);
  if (ip !== undefined)
    return isUsableAddress(ip) ? { kind: "ip", ip } : { problem: "is not a routable unicast address" };
  const [label, suffix] = [dcosFragment(text), dcosFragment(framework)];
  if (label === "") return { problem: "has no letter or digit in its name" };
  const name = suffix === "" ? label : `${label}.${suffix}`;
  if (name.length > MAX_NAME) return { problem: `would have a DNS name of more than ${MAX_NAME} characters` };
  return { kind: "name", name, label, framework: suffix };
}

/**
 * Rejects unspecified, loopback, link-local, multicast, broadcast and IPv4-mapped addresses. Using such an address as
 * a virtual IP would break the node.
 */
export function isUsableAddress({ family, value }: Ip): boolean {
  if (family === 6)
    return value > 1n && value >> 32n !== 0xffffn && value >> 118n !== 0x3fan && value >> 120n !== 0xffn;
  const first = Number(value >> 24n);
  return first !== 0 && first !== 127 && first < 224 && Number(value >> 16n) !== 0xa9fe;
}

/** Formats a virtual IP as a unique key: `tcp app.marathon:80`, `tcp ip 10.1.2.3:80`, `udp ip [fd01::1]:53`. */
export function formatVip({ protocol, host, port }: Vip): string {
  if (host.kind === "name") return `${protocol} ${host.name}:${port}`;
  return `${protocol} ip ${formatEndpoint({ ip: host.ip, port })}`;
}

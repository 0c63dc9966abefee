import { type Family, firstAddress, type Ip, lastAddress, parseIp } from "../../lib/address.ts";
import { memoWeak } from "../../lib/collections/memo.ts";
import type { PolicyProtocol, Subject } from "../model.ts";
import { addressKey, serviceKey } from "./keys.ts";
import type { NodeAddresses, Site, SiteNetwork } from "./site.ts";
import { HOST_PORT_TERM, listIdentityTerms } from "./terms.ts";

/** A workload with the keys that it contributes to sets. */
export interface Member {
  readonly workload: Subject;
  readonly isLocal: boolean;
  /** The terms under which selectors and sets find the workload. */
  readonly terms: readonly string[];
  /** The overlay that contains the workload's addresses. Policies are enforced only on overlays. */
  readonly network: SiteNetwork | undefined;
  readonly keys: Readonly<Record<Family, readonly string[]>>;
  /** Empty for a local workload, whose host ports are translated before the rules see them. */
  readonly hostPorts: readonly HostPort[];
}

/** A published port at one address of another node. */
export interface HostPort {
  readonly family: Family;
  /** `node address . protocol . host port`. */
  readonly key: string;
  readonly protocol: PolicyProtocol;
  readonly container: number;
  /** The container address to which the node forwards the port. */
  readonly address: string | undefined;
}

export function resolveMember(site: Site, workload: Subject, node: NodeAddresses | undefined): Member {
  const ips = workload.addresses.map(parseIp);
  const isLocal = workload.node === site.node;
  const keysOf = (family: Family) => ips.filter((ip) => ip.family === family).map(addressKey);
  const keys = { 4: keysOf(4), 6: keysOf(6) };
  const hostPorts = isLocal ? [] : listHostPorts(workload, ips, node?.own ?? []);
  return {
    workload,
    isLocal,
    terms: listIdentityTerms(workload).concat(hostPorts.length > 0 ? HOST_PORT_TERM : []),
    network: findNetwork(site, keys),
    keys,
    hostPorts,
  };
}

/** Returns true if the member's overlay is different in `site`. */
export function hasOtherNetwork(site: Site, { keys, network }: Member): boolean {
  const next = findNetwork(site, keys);
  return next?.name !== network?.name || next?.bridges.join() !== network?.bridges.join();
}

/** A new site is compared with every member, and keys compare much faster than numeric addresses. */
const listKeyRanges = memoWeak(({ networks }: Site) =>
  networks.flatMap((network) =>
    network.ranges.map((range) => ({
      network,
      family: range.ip.family,
      first: addressKey(firstAddress(range)),
      last: addressKey(lastAddress(range)),
    })),
  ),
);

function findNetwork(site: Site, keys: Member["keys"]): SiteNetwork | undefined {
  return listKeyRanges(site).find(({ family, first, last }) => keys[family].some((key) => key >= first && key <= last))
    ?.network;
}

function listHostPorts({ ports, addresses }: Subject, ips: readonly Ip[], nodeIps: readonly Ip[]): HostPort[] {
  return ports.flatMap(({ protocol, host, container }) =>
    host === undefined
      ? []
      : nodeIps.map((ip) => ({
          family: ip.family,
          key: serviceKey(ip, protocol, host),
          protocol,
          container,
          address: addresses[ips.findIndex(({ family }) => family === ip.family)],
        })),
  );
}

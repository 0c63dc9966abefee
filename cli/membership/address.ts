import type { Config } from "../../agent/config/config.ts";
import { isGuestBridge, selectOwnAddresses, usableAddresses } from "../../cluster/membership/own-address.ts";
import { isNamedSeed, parseSeeds } from "../../cluster/membership/seeds.ts";
import { isValidPublicAddress } from "../../cluster/nat/support.ts";
import { addressCriteria } from "../../cluster/prepare.ts";
import type { Kernel, LinkAddress } from "../../kernel/kernel.ts";
import { contains, equalIp, formatIp, tryParseIp } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { listNodes } from "./nodes.ts";

/**
 * Returns the address to advertise: `named`, or else the host's only uplink address, preferring IPv4. Throws a NetError
 * if `named` is not local or the choice is ambiguous. `command` is quoted in the suggested fix.
 */
export function selectAdvertiseAddress(kernel: Kernel, named: string | undefined, command: string): string {
  const all = usableAddresses(kernel);
  if (named !== undefined) {
    const ip = tryParseIp(named);
    if (ip !== undefined && all.some(({ address }) => equalIp(address.ip, ip))) return formatIp(ip);
    throw selectionError(all, command, `${named.slice(0, 60)} is not a local address; `);
  }
  const uplinks = all.filter(({ dev }) => !isGuestBridge(kernel, dev));
  const v4 = uplinks.filter(({ address }) => address.ip.family === 4);
  const candidates = v4.length > 0 ? v4 : uplinks;
  const [first, ...others] = candidates;
  if (first === undefined)
    throw selectionError(all, command, "no address is on an interface that other hosts can reach; ");
  if (others.length > 0) throw selectionError(candidates, command, "several addresses qualify; ");
  return formatIp(first.address.ip);
}

/** Returns `named` in canonical form if it can only be a public address: a hostname, or an address of no local link. */
export function findPublicAddress(kernel: Kernel, named: string | undefined): string | undefined {
  if (named === undefined || !isValidPublicAddress(named)) return undefined;
  const ip = tryParseIp(named);
  if (ip === undefined) return named.toLowerCase() === "localhost" ? undefined : named;
  const isLocal =
    ip.value === 0n ||
    kernel.addresses().some(({ address, dev }) => equalIp(address.ip, ip) || (dev === "lo" && contains(address, ip)));
  return isLocal ? undefined : formatIp(ip);
}

function selectionError(choices: readonly LinkAddress[], command: string, reason: string): NetError {
  const listed = choices.map(({ address, dev }) => `${formatIp(address.ip)} (${dev})`).join(", ");
  const [first] = choices;
  return new NetError("invalid", {
    tried: "choose an address to advertise",
    reason: `${reason}this host has ${listed || "no address"}`,
    remedy:
      first === undefined
        ? "assign an address to this host"
        : `specify the address that other hosts can reach: ${command} ${formatIp(first.address.ip)}`,
  });
}

/** Returns the address of a host that is already a cluster member, whether or not its agent is running. */
export async function findAdvertisedAddress(kernel: Kernel, config: Config): Promise<string> {
  const nodes = config.advertise_address === "" ? await listNodes(config) : undefined;
  const current = nodes?.find(({ self }) => self === true)?.addresses[0];
  const seeds = parseSeeds(config.join, config.gossip_port).filter((seed) => !isNamedSeed(seed));
  return current ?? formatIp((await selectOwnAddresses(kernel, addressCriteria(config, seeds))).address);
}

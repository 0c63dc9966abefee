import { networkInterfaces } from "node:os";

/** Returns this host's IP addresses in canonical form, excluding loopback and IPv6 link-local addresses. */
export function listHostAddresses(): string[] {
  const all = Object.values(networkInterfaces()).flatMap((each) => each ?? []);
  return all.filter(({ internal, address }) => !internal && !address.startsWith("fe80:")).map(({ address }) => address);
}

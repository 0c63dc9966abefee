import type { Mac } from "../kernel/kernel.ts";

/**
 * Builds a locally administered unicast address (IEEE 802) from 40 hash bits. A hash is used instead of random numbers
 * because the addresses only need to be distinct, and generating random numbers would add 0.1 ms to the start of each
 * plugin process.
 */
function deriveMac(first: number, seed: string): Mac {
  const digits = Bun.hash.wyhash(seed).toString(16).padStart(16, "0");
  let text = first.toString(16).padStart(2, "0");
  for (let at = 0; at < 10; at += 2) text += `:${digits.slice(at, at + 2)}`;
  return text;
}

/**
 * Derives a host-side veth's MAC address from its name. The address identifies the link even if the process was killed
 * before setting the alias. The address starts with a high byte (`fe`) so that the bridge does not adopt it: by
 * default, a bridge uses the lowest MAC address of its ports.
 */
export function hostMac(linkName: string): Mac {
  return deriveMac(0xfe, linkName);
}

/** Derives a container's MAC address. For uniqueness, `seed` must include the container, its host and the time. */
export function containerMac(seed: string): Mac {
  return deriveMac(0x02, seed);
}

import { memoUntilChange, memoWeak } from "../lib/collections/memo.ts";
import type { Kernel, Link, LinkAddress } from "./kernel.ts";

// A container's start makes a dozen checks look at the links. They share one dump for each `Kernel.revision`.
// A repair of changes that the kernel does not announce needs `Kernel.links` and `Kernel.addresses` instead.

const linksOf = memoWeak((kernel: Kernel) => memoUntilChange(kernel, () => kernel.links()));
const addressesOf = memoWeak((kernel: Kernel) => memoUntilChange(kernel, () => kernel.addresses()));

export function currentLinks(kernel: Kernel): readonly Link[] {
  return linksOf(kernel)();
}

export function currentAddresses(kernel: Kernel): readonly LinkAddress[] {
  return addressesOf(kernel)();
}

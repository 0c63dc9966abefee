import { compareIp, contains, firstAddress, type Ip, lastAddress, type Prefix } from "./address.ts";

/** Consecutive addresses, including both ends. */
export interface AddressRun {
  readonly first: Ip;
  readonly last: Ip;
}

/** Returns the parts of `block` that remain without the addresses in `excluded`, in ascending order. */
export function splitAround(block: Prefix, excluded: readonly Ip[]): AddressRun[] {
  const { family } = block.ip;
  const ends = excluded.filter((ip) => contains(block, ip)).sort(compareIp);
  const runs: AddressRun[] = [];
  let next = firstAddress(block).value;
  for (const end of [...ends.map(({ value }) => value), lastAddress(block).value + 1n]) {
    if (next < end) runs.push({ first: { family, value: next }, last: { family, value: end - 1n } });
    next = end + 1n;
  }
  return runs;
}

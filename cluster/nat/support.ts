import type { NodeNat } from "../../facts/kinds/node.ts";
import { tryParseIp } from "../../lib/address.ts";
import { isHostname } from "../membership/seeds.ts";

export interface NatSettings {
  readonly behind_nat: "yes" | "no";
  readonly public_address: string;
}

/** Returns the `nat` field of this node's fact, or undefined if the node is not behind NAT. */
export function describeOwnNat({ behind_nat, public_address }: NatSettings): NodeNat | undefined {
  if (public_address !== "") return { publicAddress: public_address };
  return behind_nat === "yes" ? {} : undefined;
}

/** Returns true for a node that other networks cannot connect to. */
export function isMasqueraded(nat: NodeNat | undefined): boolean {
  return nat !== undefined && nat.publicAddress === undefined;
}

export function isValidPublicAddress(text: string): boolean {
  return tryParseIp(text) !== undefined || isHostname(text);
}

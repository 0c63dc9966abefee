import { fromCString } from "../../lib/bytes.ts";
import { forEachAttribute, MessageWriter, readAttributes } from "../attribute.ts";
import { NETLINK_NETFILTER, Netlink, NLM_F_REQUEST } from "../netlink.ts";
import { familyNumber } from "../nft/dump.ts";

/** Constants from linux/netfilter/nf_tables.h. */
const GETCHAIN = (10 << 8) | 4;
const CHAIN_HOOK = 4;
const HOOK_DEVICE = 3;
const HOOK_DEVICES = 4;
const MAX_DEVICES = 8;

/**
 * Lists the devices of the current namespace that have a chain of their own. Their ingress chains run before the
 * prerouting hook, so a trace must mark packets there too.
 */
export function listFilteredDevices(): string[] {
  const socket = Netlink.open(NETLINK_NETFILTER);
  const devices = new Set<string>();
  try {
    for (const family of ["netdev", "inet"]) {
      const message = new MessageWriter(GETCHAIN, NLM_F_REQUEST).u8(familyNumber(family)).u8(0).u16(0).finish();
      socket.dump({ message, tried: () => `list the chains of family ${family}` }, ({ payload }) => {
        const hook = readAttributes(readAttributes(payload, 4).get(CHAIN_HOOK) ?? new Uint8Array());
        const single = hook.get(HOOK_DEVICE);
        if (single !== undefined) devices.add(fromCString(single));
        forEachAttribute(hook.get(HOOK_DEVICES) ?? new Uint8Array(), 0, (_, name) => devices.add(fromCString(name)));
      });
    }
    return [...devices].slice(0, MAX_DEVICES);
  } finally {
    socket.close();
  }
}

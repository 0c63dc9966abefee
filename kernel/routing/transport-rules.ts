import { FAMILIES, ipFromBytes, type Prefix } from "../../lib/address.ts";
import { readAttributes, readU8 } from "../netlink/attribute.ts";
import { NETLINK_ROUTE, Netlink } from "../netlink/netlink.ts";
import { encodeRuleDump, FIB_RULE_HEADER_LENGTH, FRA_DST, FRA_IP_PROTO, FRA_SRC } from "./rule.ts";

const [DST_LENGTH_AT, SRC_LENGTH_AT, TOS_AT] = [1, 2, 3];

/**
 * Lists the current namespace's routing rules that can treat the packets between two addresses differently, as the
 * prefixes that both addresses must match. The selectors from FRA_IP_PROTO on are ports, DSCP and flow labels.
 */
export function listTransportRules(): (readonly [to: Prefix, from: Prefix])[] {
  using socket = Netlink.open(NETLINK_ROUTE);
  return FAMILIES.flatMap((family) =>
    socket.dump({ message: encodeRuleDump(family), tried: () => "list the routing rules" }, ({ payload }) => {
      const attributes = readAttributes(payload, FIB_RULE_HEADER_LENGTH);
      if (readU8(payload, TOS_AT) === 0 && attributes.keys().every((type) => type < FRA_IP_PROTO)) return undefined;
      const readPrefix = (type: number, lengthAt: number): Prefix => {
        const bytes = attributes.get(type);
        return {
          ip: bytes === undefined ? { family, value: 0n } : ipFromBytes(bytes),
          length: readU8(payload, lengthAt),
        };
      };
      return [readPrefix(FRA_DST, DST_LENGTH_AT), readPrefix(FRA_SRC, SRC_LENGTH_AT)] as const;
    }),
  );
}

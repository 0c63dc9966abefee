import { encodePacket, PACKET_VERSION } from "../../gossip/codec.ts";
import recorded from "./gossip-packets.json" with { type: "json" };
import { MESSAGES, SENDER } from "./gossip-packets.ts";

/**
 * Records each message in the newest wire format version. Run `bun test/golden/record-gossip.ts` once before releasing
 * that version. Existing recordings must never change.
 */

const bytes = MESSAGES.map((message) => {
  return encodePacket({ sender: SENDER, messages: [message] }).toHex();
});
const all = { ...recorded, [PACKET_VERSION]: bytes };
await Bun.write(new URL("gossip-packets.json", import.meta.url), `${JSON.stringify(all, null, 2)}\n`);

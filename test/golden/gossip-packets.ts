import { memberRecord } from "../../gossip/member.ts";
import type { Message } from "../../gossip/message.ts";
import { BUCKETS } from "../../gossip/names.ts";

export const SENDER = memberRecord("node-1", "10.0.0.1:62501", 1_800_000_000_001, 3, "alive");

const position = { owner: "node-2", generation: 1_800_000_000_002, version: 300, base: 7 };

/**
 * One message of each type, with single-byte and multi-byte values. gossip-packets.json holds their released encodings
 * by wire format version. Run `bun test/golden/record-gossip.ts` to add a version.
 */
export const MESSAGES: readonly Message[] = [
  { type: "ping", sequence: 5, target: "node-2", root: { a: 1, b: 0xfedc_ba98 } },
  { type: "ack", sequence: 300, root: { a: 0x0123_4567, b: 0 } },
  { type: "ping-request", sequence: 6, target: "node-3", address: "[fd00::3]:62501" },
  { type: "nack", sequence: 7 },
  { type: "member", record: memberRecord("node-2", "10.0.0.2:62501", 1_800_000_000_002, 0, "suspect"), by: "node-3" },
  { type: "member", record: memberRecord("node-4", "10.0.0.4:62501", 9, 130, "forgotten"), by: "" },
  {
    type: "delta",
    delta: {
      owner: "node-2",
      generation: 1_800_000_000_002,
      from: 7,
      to: 300,
      latest: 301,
      floor: 2,
      entries: [
        { key: "task/ä", version: 9, value: Uint8Array.of(0, 255, 7) },
        { key: "gone", version: 290, value: undefined },
      ],
    },
  },
  { type: "news", position },
  { type: "buckets", hashes: Uint32Array.from({ length: BUCKETS }, (_, index) => index * 0x0101_0101) },
  {
    type: "digest",
    cover: [{ bucket: 127, part: 2, parts: 300 }],
    entries: [
      {
        record: memberRecord("node-5", "10.0.0.5:62501", 11, 12, "dead"),
        absentSeconds: 259_000,
        generation: 11,
        version: 13,
      },
    ],
    reply: true,
  },
  { type: "request", wants: [position] },
  { type: "end", more: true },
  // Since version 2.
  { type: "claim", since: 1_800_000_000_003 },
];

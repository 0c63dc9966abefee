import { EchoSocket } from "../../kernel/echo.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { equalIp, type Ip } from "../../lib/address.ts";

export const SMALL_PING_BYTES = 84;
const SMALL = { bytes: SMALL_PING_BYTES, count: 20 } as const;
const LARGE_COUNT = 5;
const GAP_MS = 10;
/** How long to wait for replies after the last request. */
const REPLY_TIMEOUT_MS = 1000;
const POLL_INTERVAL_MS = 20;
const ANY: Ip = { family: 4, value: 0n };

export interface PingResult {
  readonly sent: number;
  readonly answered: number;
  /** The results for packets as large as the outgoing link's MTU. */
  readonly full: { readonly bytes: number; readonly sent: number; readonly answered: number };
  /** The median round-trip time, or undefined if no reply arrived. */
  readonly delayMs: number | undefined;
}

/** Sends one ping for a capture, and waits as long as a reply can take. */
export async function pingOnce(kernel: Kernel, to: Ip, identifier: number, bytes: number): Promise<void> {
  const socket = kernel.enter(() => EchoSocket.open(ANY));
  try {
    socket.send(to, identifier, new Uint8Array(0), bytes);
    await Bun.sleep(REPLY_TIMEOUT_MS);
  } finally {
    socket.close();
  }
}

/** Pings an address from the namespace of `kernel`, with small packets and with unfragmentable full-size packets. */
export async function pingAll(kernel: Kernel, to: Ip, mtu: number): Promise<PingResult> {
  const socket = kernel.enter(() => EchoSocket.open(ANY));
  const identifier = Math.floor(Math.random() * 65_536);
  const delays: number[] = [];
  const answered = { small: 0, full: 0 };
  const readReplies = (): void => {
    for (const { type, from, identifier: id, content, at } of socket.receive()) {
      if (type !== "reply" || id !== identifier || !equalIp(from, to)) continue;
      const view = new DataView(content.buffer, content.byteOffset);
      if (view.getUint8(8) === 1) answered.full += 1;
      else answered.small += 1;
      delays.push(Math.max(0, at - view.getFloat64(0)));
    }
  };
  const send = (isFull: boolean): void => {
    const content = new DataView(new ArrayBuffer(9));
    content.setFloat64(0, performance.timeOrigin + performance.now());
    content.setUint8(8, isFull ? 1 : 0);
    socket.send(to, identifier, new Uint8Array(content.buffer), isFull ? mtu : SMALL.bytes);
  };
  try {
    for (let count = 0; count < SMALL.count + LARGE_COUNT; count++) {
      send(count >= SMALL.count);
      await Bun.sleep(GAP_MS);
      readReplies();
    }
    const end = performance.now() + REPLY_TIMEOUT_MS;
    while (answered.small + answered.full < SMALL.count + LARGE_COUNT && performance.now() < end) {
      await Bun.sleep(POLL_INTERVAL_MS);
      readReplies();
    }
  } finally {
    socket.close();
  }
  return {
    sent: SMALL.count,
    answered: answered.small,
    full: { bytes: mtu, sent: LARGE_COUNT, answered: answered.full },
    delayMs: delays.sort((a, b) => a - b)[Math.floor(delays.length / 2)],
  };
}

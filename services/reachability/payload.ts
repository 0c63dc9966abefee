/** The payload of a probe. The peer's kernel echoes it, and the peer's agent also reads it. */
export interface ProbePayload {
  /** A random number that the sender chooses at startup. */
  readonly session: number;
  /** Per-peer sequence number. Gaps indicate loss. */
  readonly sequence: number;
  /** IP packet size. */
  readonly bytes: number;
  /** The sender's wall clock, in Unix milliseconds. */
  readonly at: number;
}

/** "DNP" followed by the format version. */
const MAGIC = 0x444e5001;
const PAYLOAD_BYTES = 24;

export function encodeProbePayload({ session, sequence, bytes, at }: ProbePayload): Uint8Array {
  const view = new DataView(new ArrayBuffer(PAYLOAD_BYTES));
  view.setUint32(0, MAGIC);
  view.setUint32(4, session);
  view.setUint32(8, sequence);
  view.setUint32(12, bytes);
  view.setFloat64(16, at);
  return new Uint8Array(view.buffer);
}

/** Returns undefined for pings from other programs. */
export function decodeProbePayload(content: Uint8Array): ProbePayload | undefined {
  if (content.length < PAYLOAD_BYTES) return undefined;
  const view = new DataView(content.buffer, content.byteOffset, PAYLOAD_BYTES);
  if (view.getUint32(0) !== MAGIC) return undefined;
  const [session, sequence, bytes] = [view.getUint32(4), view.getUint32(8), view.getUint32(12)];
  return { session, sequence, bytes, at: view.getFloat64(16) };
}

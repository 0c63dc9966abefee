/** The payload of a probe. The peer's kernel echoes it, and the peer's agent also reads it. */
export interface ProbeWord {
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
const WORD_BYTES = 24;

export function encodeWord({ session, sequence, bytes, at }: ProbeWord): Uint8Array {
  const view = new DataView(new ArrayBuffer(WORD_BYTES));
  view.setUint32(0, MAGIC);
  view.setUint32(4, session);
  view.setUint32(8, sequence);
  view.setUint32(12, bytes);
  view.setFloat64(16, at);
  return new Uint8Array(view.buffer);
}

/** Returns undefined for pings from other programs. */
export function decodeWord(content: Uint8Array): ProbeWord | undefined {
  if (content.length < WORD_BYTES) return undefined;
  const view = new DataView(content.buffer, content.byteOffset, WORD_BYTES);
  if (view.getUint32(0) !== MAGIC) return undefined;
  const [session, sequence, bytes] = [view.getUint32(4), view.getUint32(8), view.getUint32(12)];
  return { session, sequence, bytes, at: view.getFloat64(16) };
}

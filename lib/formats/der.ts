// Encoders and a decoder for the subset of DER (X.690) used in certificates and certificate requests.

/** Encodes one tag-length-value element. */
export function der(tag: number, ...contents: readonly Uint8Array[]): Uint8Array {
  const content = Buffer.concat(contents);
  const { length } = content;
  if (length < 0x80) return Buffer.concat([Uint8Array.of(tag, length), content]);
  const digits = length.toString(16);
  const bytes = Uint8Array.fromHex(digits.padStart(digits.length + (digits.length % 2), "0"));
  return Buffer.concat([Uint8Array.of(tag, 0x80 | bytes.length), bytes, content]);
}

export function sequence(...parts: readonly Uint8Array[]): Uint8Array {
  return der(0x30, ...parts);
}

export function set(...parts: readonly Uint8Array[]): Uint8Array {
  return der(0x31, ...parts);
}

/** Encodes a non-negative integer from its big-endian bytes. */
export function integer(...bytes: readonly number[]): Uint8Array {
  return der(0x02, Uint8Array.of(...((bytes[0] ?? 0) >= 0x80 ? [0] : []), ...bytes));
}

export function octets(content: Uint8Array): Uint8Array {
  return der(0x04, content);
}

export function bits(content: Uint8Array): Uint8Array {
  return der(0x03, Uint8Array.of(0), content);
}

export function utf8(text: string): Uint8Array {
  return der(0x0c, new TextEncoder().encode(text));
}

/** Encodes an object identifier such as `2.5.29.17`. */
export function identifier(text: string): Uint8Array {
  const [first = 0, second = 0, ...rest] = text.split(".").map(Number);
  return der(0x06, Uint8Array.of(...[40 * first + second, ...rest].flatMap(base128)));
}

function base128(number: number): number[] {
  const bytes = [number & 0x7f];
  for (let rest = number >>> 7; rest > 0; rest >>>= 7) bytes.unshift(0x80 | (rest & 0x7f));
  return bytes;
}

/** Encodes Unix time in milliseconds as UTCTime, or as GeneralizedTime from 2050 onward. */
export function time(moment: number): Uint8Array {
  const text = new Date(moment).toISOString().replace(/[-:T]|\.\d+/g, "");
  const isShort = Number(text.slice(0, 4)) < 2050;
  return der(isShort ? 0x17 : 0x18, new TextEncoder().encode(isShort ? text.slice(2) : text));
}

/** A decoded tag-length-value element. */
export interface DerElement {
  readonly tag: number;
  readonly content: Uint8Array;
  /** The whole element, including its tag and length. */
  readonly bytes: Uint8Array;
}

/** Bounds the work for input that only resembles DER. */
const MAX_ELEMENTS = 1000;

/** Decodes consecutive elements, without their children. Stops at the first malformed or truncated element. */
export function readElements(bytes: Uint8Array = new Uint8Array()): DerElement[] {
  const elements: DerElement[] = [];
  for (let offset = 0; offset + 2 <= bytes.length && elements.length < MAX_ELEMENTS;) {
    const [tag = 0, first = 0] = bytes.subarray(offset, offset + 2);
    const start = offset + 2 + (first < 0x80 ? 0 : first & 0x7f);
    const length = first < 0x80 ? first : bytes.subarray(offset + 2, start).reduce((sum, byte) => sum * 256 + byte, 0);
    const end = start + length;
    // DER forbids the indefinite length, 0x80.
    if (first === 0x80 || end > bytes.length) break;
    elements.push({ tag, content: bytes.subarray(start, end), bytes: bytes.subarray(offset, end) });
    offset = end;
  }
  return elements;
}

/** Maximum label length (RFC 1035 section 2.3.4). */
export const LABEL_BYTES = 63;
/** Maximum length of a name in wire format, including the root label. */
const NAME_BYTES = 255;

/** Maximum compression pointers per name. A 255-byte name cannot need more. */
const MAX_POINTERS = 127;

const DOT = 0x2e;
const BACKSLASH = 0x5c;
const UPPER_A = 0x41;
const UPPER_Z = 0x5a;
const DIGIT_0 = 0x30;

/**
 * A lowercase domain name without the trailing dot. The root is the empty string. Within a label, dots, backslashes and
 * unprintable bytes are escaped as `\ddd` (RFC 1035 section 5.1), so splitting on dots always yields the labels.
 */
export type Name = string;

export interface ParsedName {
  readonly name: Name;
  /** Offset of the first byte after the name. */
  readonly end: number;
}

/**
 * Parses the name at `start`, or returns undefined if it is malformed. Compression pointers (RFC 1035 section 4.1.4)
 * must point backward.
 */
export function readName(message: Uint8Array, start: number): ParsedName | undefined {
  let text = 0;
  let length = 1;
  let end: number | undefined;
  let pointers = 0;
  for (let offset = start; ;) {
    const size = message[offset];
    if (size === undefined) return undefined;
    if (size === 0) return { name: TEXT.toString("latin1", 0, text), end: end ?? offset + 1 };
    if (size >= 0xc0) {
      const target = ((size & 0x3f) << 8) | (message[offset + 1] ?? 0);
      if (offset + 1 >= message.length || target >= offset || ++pointers > MAX_POINTERS) return undefined;
      end ??= offset + 2;
      offset = target;
      continue;
    }
    length += size + 1;
    if (size > LABEL_BYTES || length > NAME_BYTES || offset + size >= message.length) return undefined;
    if (text > 0) TEXT[text++] = DOT;
    text = writeLabelText(message, offset, text);
    offset += size + 1;
  }
}

/** Scratch buffer for decoding. String concatenation would allocate for every character. */
const TEXT = Buffer.alloc(4 * NAME_BYTES);

/** Appends the label at `offset` to the scratch buffer and returns the new text length. */
function writeLabelText(message: Uint8Array, offset: number, start: number): number {
  let text = start;
  const end = offset + (message[offset] ?? 0);
  for (let index = offset + 1; index <= end; index++) {
    const byte = message[index] ?? 0;
    if (byte > 0x20 && byte < 0x7f && byte !== DOT && byte !== BACKSLASH) {
      TEXT[text++] = byte >= UPPER_A && byte <= UPPER_Z ? byte + 0x20 : byte;
      continue;
    }
    TEXT[text++] = BACKSLASH;
    for (let unit = 100; unit >= 1; unit /= 10) TEXT[text++] = DIGIT_0 + (Math.trunc(byte / unit) % 10);
  }
  return text;
}

/**
 * Encodes a name without compression. Returns undefined if a label is empty or too long, or if the name exceeds 255
 * bytes or contains non-ASCII characters.
 */
export function encodeName(name: Name): Uint8Array | undefined {
  if (name === "") return new Uint8Array(1);
  if (name.length > NAME_BYTES * 4) return undefined;
  const bytes: number[] = [];
  for (const label of name.split(".")) {
    const content = encodeLabel(label);
    if (content === undefined) return undefined;
    bytes.push(content.length, ...content);
  }
  bytes.push(0);
  return bytes.length <= NAME_BYTES ? new Uint8Array(bytes) : undefined;
}

/**
 * Like {@link encodeName}, but writes to a buffer of at least 255 bytes. Returns the length, or 0 if the name is
 * invalid. Allocates only for names with escapes.
 */
export function writeName(name: Name, to: Uint8Array): number {
  let labelAt = 0;
  if (name === "") {
    to[0] = 0;
    return 1;
  }
  for (let index = 0; index < name.length; index++) {
    const code = name.charCodeAt(index);
    if (code === BACKSLASH) return writeEscaped(name, to);
    const length = index - labelAt;
    if (code === DOT) {
      if (length === 0) return 0;
      to[labelAt] = length;
      labelAt = index + 1;
    } else if (code > 0x7e || length === LABEL_BYTES || index + 3 > NAME_BYTES) return 0;
    else to[index + 1] = code;
  }
  const length = name.length - labelAt;
  if (length === 0) return 0;
  to[labelAt] = length;
  to[name.length + 1] = 0;
  return name.length + 2;
}

function writeEscaped(name: Name, to: Uint8Array): number {
  const bytes = encodeName(name);
  if (bytes === undefined) return 0;
  to.set(bytes);
  return bytes.length;
}

/** Returns true if the name can be encoded in wire format. */
export function isSendableName(name: Name): boolean {
  return (name.length < NAME_BYTES - 1 && PLAIN_NAME.test(name)) || writeName(name, scratch) > 0;
}

/** Matches most names, and takes a fraction of the time of encoding them. */
const PLAIN_NAME = /^[-\w]{1,63}(?:\.[-\w]{1,63})*$/;
const scratch = new Uint8Array(NAME_BYTES + 1);

/** Encodes one label. Returns undefined if it is empty, too long or not ASCII. */
function encodeLabel(label: string): number[] | undefined {
  const bytes: number[] = [];
  for (let index = 0; index < label.length; index++) {
    const escaped = label[index] === "\\" ? label.slice(index + 1, index + 4) : undefined;
    if (escaped !== undefined && !/^\d{3}$/.test(escaped)) return undefined;
    const byte = escaped === undefined ? label.charCodeAt(index) : Number(escaped);
    if (escaped !== undefined) index += 3;
    if (byte > (escaped === undefined ? 0x7e : 0xff)) return undefined;
    bytes.push(byte);
  }
  return bytes.length > 0 && bytes.length <= LABEL_BYTES ? bytes : undefined;
}

/** Normalizes the case and trailing dot of a user-supplied name. Returns undefined if it is invalid. */
export function parseName(text: string): Name | undefined {
  const name = (text.endsWith(".") ? text.slice(0, -1) : text).toLowerCase();
  return encodeName(name) === undefined ? undefined : name;
}

/** Removes the first label. The root is its own parent. */
export function parentName(name: Name): Name {
  const dot = name.indexOf(".");
  return dot < 0 ? "" : name.slice(dot + 1);
}

/** True when `name` is `zone` or below it. */
export function isUnder(name: Name, zone: Name): boolean {
  if (zone === "" || name === zone) return true;
  return name.length > zone.length && name.endsWith(zone) && name[name.length - zone.length - 1] === ".";
}

/** Replaces the suffix `from` with `to`. The name must end in `from`. */
export function replaceSuffix(name: Name, from: Name, to: Name): Name {
  return name.slice(0, name.length - from.length) + to;
}

const utf8 = new TextEncoder();
const decoder = new TextDecoder();

/** Encodes a NUL-terminated string for system calls and netlink attributes. */
export function cString(value: string): Uint8Array {
  return utf8.encode(`${value}\0`);
}

/** Decodes a string up to the first NUL byte, if any. */
export function fromCString(bytes: Uint8Array): string {
  const end = bytes.indexOf(0);
  return decoder.decode(end < 0 ? bytes : bytes.subarray(0, end));
}

export function equalBytes(a: Uint8Array, b: Uint8Array): boolean {
  return Buffer.compare(a, b) === 0;
}

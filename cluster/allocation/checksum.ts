/** Returns the CRC-32 (ISO 3309) of UTF-8 text as eight hex digits. Detects corruption, but not tampering. */
export function checksum(text: string): string {
  return Bun.hash.crc32(text).toString(16).padStart(8, "0");
}

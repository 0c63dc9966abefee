import { expect } from "chai";

/**
 * Visits the netlink attributes in `bytes` in order, passing each one's type path (such as `18/2/1`) and payload to the
 * callback. Validates lengths and padding.
 */
export function attributeLines(
  above: string,
  bytes: Uint8Array,
  describeAttribute: (path: string, payload: Uint8Array) => readonly string[],
): string[] {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const lines: string[] = [];
  for (let offset = 0; offset < bytes.length;) {
    const length = view.getUint16(offset, true);
    expect(length, "an attribute's length").to.be.within(4, bytes.length - offset);
    // The two highest bits are flags (NLA_F_NESTED, NLA_F_NET_BYTEORDER).
    const path = `${above}${view.getUint16(offset + 2, true) & 0x3fff}`;
    lines.push(...describeAttribute(path, bytes.subarray(offset + 4, offset + length)));
    offset += (length + 3) & ~3;
  }
  return lines;
}

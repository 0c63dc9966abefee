/** Encodes one RecordIO record. */
export function encodeRecord(content: Uint8Array): Uint8Array {
  return Buffer.concat([new TextEncoder().encode(`${content.length}\n`), content]);
}

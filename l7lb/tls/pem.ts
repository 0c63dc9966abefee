/** One object of a PEM file (RFC 7468). */
export interface PemBlock {
  /** The block type, such as `CERTIFICATE` or `EC PRIVATE KEY`. */
  readonly label: string;
  /** The block's text, with a trailing newline and no blank lines. */
  readonly text: string;
}

/** Returns the PEM blocks in order, ignoring any text between them. */
export function parsePemBlocks(text: string): PemBlock[] {
  const blocks: PemBlock[] = [];
  let openBlock: { readonly label: string; readonly lines: string[] } | undefined;
  for (const line of text.split("\n").map((each) => each.trim())) {
    const [, boundary, label = ""] = /^-----(BEGIN|END) ([A-Z0-9 ]{1,40})-----$/.exec(line) ?? [];
    if (boundary === "BEGIN") openBlock = { label, lines: [line] };
    else if (openBlock !== undefined && line !== "") openBlock.lines.push(line);
    if (boundary !== "END" || openBlock === undefined) continue;
    if (openBlock.label === label) blocks.push({ label, text: `${openBlock.lines.join("\n")}\n` });
    openBlock = undefined;
  }
  return blocks;
}

export function isCertificate({ label }: PemBlock): boolean {
  return /^(?:TRUSTED |X509 )?CERTIFICATE$/.test(label);
}

/** Encodes DER as a PEM block. */
export function encodePem(label: string, der: Uint8Array): string {
  const lines = der.toBase64().match(/.{1,64}/g) ?? [];
  return `-----BEGIN ${label}-----\n${lines.join("\n")}\n-----END ${label}-----\n`;
}

/** Splits PEM text into the certificate chain and the private key. */
export function splitPem(text: string): { readonly chain: string; readonly key: string } {
  const isKey = ({ label }: PemBlock): boolean => label.endsWith("PRIVATE KEY");
  const join = (blocks: readonly PemBlock[]): string => blocks.map((block) => block.text).join("");
  const blocks = parsePemBlocks(text);
  return { chain: join(blocks.filter((block) => !isKey(block))), key: join(blocks.filter(isKey)) };
}

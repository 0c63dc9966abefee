/** One object of a PEM file (RFC 7468). */
export interface PemBlock {
  /** The block type, such as `CERTIFICATE` or `EC PRIVATE KEY`. */
  readonly label: string;
  /** The block's text, with a trailing newline and no blank lines. */
  readonly text: string;
}

/** Returns the PEM blocks in order, ignoring any text between them. */
export function pemBlocks(text: string): PemBlock[] {
  const blocks: PemBlock[] = [];
  let begun: { readonly label: string; readonly lines: string[] } | undefined;
  for (const line of text.split("\n").map((each) => each.trim())) {
    const [, edge, label = ""] = /^-----(BEGIN|END) ([A-Z0-9 ]{1,40})-----$/.exec(line) ?? [];
    if (edge === "BEGIN") begun = { label, lines: [line] };
    else if (begun !== undefined && line !== "") begun.lines.push(line);
    if (edge !== "END" || begun === undefined) continue;
    if (begun.label === label) blocks.push({ label, text: `${begun.lines.join("\n")}\n` });
    begun = undefined;
  }
  return blocks;
}

export function isCertificate({ label }: PemBlock): boolean {
  return /^(?:TRUSTED |X509 )?CERTIFICATE$/.test(label);
}

/** Encodes DER as a PEM block. */
export function pemOf(label: string, der: Uint8Array): string {
  const lines = der.toBase64().match(/.{1,64}/g) ?? [];
  return `-----BEGIN ${label}-----\n${lines.join("\n")}\n-----END ${label}-----\n`;
}

/** Splits PEM text into the certificate chain and the private key. */
export function splitPem(text: string): { readonly chain: string; readonly key: string } {
  const isKey = ({ label }: PemBlock): boolean => label.endsWith("PRIVATE KEY");
  const join = (blocks: readonly PemBlock[]): string => blocks.map((block) => block.text).join("");
  const blocks = pemBlocks(text);
  return { chain: join(blocks.filter((block) => !isKey(block))), key: join(blocks.filter(isKey)) };
}

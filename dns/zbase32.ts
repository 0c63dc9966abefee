const ALPHABET = "ybndrfg8ejkmcpqxot1uwisza345h769";
const DIGEST = new Uint8Array(20);
const DIGEST_START = DIGEST.subarray(0, 4);

/** Encodes bytes as z-base-32 (O'Whielacronx, 2002), most significant bit first and zero-padded. */
export function zbase32(bytes: Uint8Array): string {
  let text = "";
  let bits = 0;
  let bitCount = 0;
  for (const byte of bytes) {
    bits = (bits << 8) | byte;
    for (bitCount += 8; bitCount >= 5; bitCount -= 5) text += ALPHABET[(bits >> (bitCount - 5)) & 31];
    bits &= (1 << bitCount) - 1;
  }
  return bitCount === 0 ? text : text + ALPHABET[(bits << (5 - bitCount)) & 31];
}

/** Returns the Mesos-DNS instance hash: the first five z-base-32 characters of the task ID's SHA-1. */
export function taskHash(taskId: string): string {
  Bun.SHA1.hash(taskId, DIGEST);
  return zbase32(DIGEST_START).slice(0, 5);
}

/** Returns the agent ID suffix used in Mesos-DNS instance names, such as `s12` for `…-S12`. */
export function agentSuffix(agentId: string): string {
  return agentId.slice(agentId.lastIndexOf("-") + 1).toLowerCase();
}

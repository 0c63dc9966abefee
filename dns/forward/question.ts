import { CLASS, EDNS_UDP_BYTES, FLAG, TYPE } from "../codes.ts";
import type { Query } from "../message.ts";
import { encodeName, type Name } from "../name.ts";

/** The query fields that are forwarded upstream. Together they form the cache key. */
export interface Question {
  readonly name: Name;
  readonly type: number;
  /** The DO bit: the client requests DNSSEC records (RFC 3225). */
  readonly dnssecOk: boolean;
  /** The CD bit: the client does its own validation (RFC 4035 section 3.2.2). */
  readonly checkingDisabled: boolean;
}

export function toQuestion({ name, type, flags, edns }: Query): Question {
  return { name, type, dnssecOk: edns?.dnssecOk === true, checkingDisabled: (flags & FLAG.CD) !== 0 };
}

export function questionKey({ name, type, dnssecOk, checkingDisabled }: Question): string {
  return `${name} ${type} ${packQuestionFlags(dnssecOk, checkingDisabled)}`;
}

/** Packs DO and CD into one number, which is also part of the shared table key. */
export function packQuestionFlags(dnssecOk: boolean, checkingDisabled: boolean): number {
  return (dnssecOk ? 1 : 0) | (checkingDisabled ? 2 : 0);
}

/** A question as it was sent to an upstream. */
export interface SentQuestion {
  readonly id: number;
  /** The question section, with the letter case as sent. */
  readonly question: Uint8Array;
  readonly message: Uint8Array;
}

/** Optional query features. A feature is disabled if the upstream does not support it. */
export interface QueryFeatures {
  readonly edns: boolean;
  readonly mixedCase: boolean;
}

/**
 * Encodes an upstream query for a valid name. The response must echo the random ID and letter case, which an off-path
 * attacker cannot guess (draft-vixie-dnsext-dns0x20). `random` must return cryptographically random numbers in [0, 1).
 */
export function writeQuestion(
  question: Question,
  { edns, mixedCase }: QueryFeatures,
  random: () => number,
): SentQuestion {
  const plain = encodeName(question.name) ?? new Uint8Array(1);
  const name = mixedCase ? mixCase(plain, random) : plain;
  const section = new Uint8Array([...name, question.type >> 8, question.type & 0xff, 0, CLASS.IN]);
  const opt = edns ? encodeOptRecord(question.dnssecOk) : [];
  const id = Math.floor(random() * 65_536);
  // Setting AD requests the DNSSEC validation result (RFC 6840 section 5.7).
  const flags = FLAG.RD | FLAG.AD | (question.checkingDisabled ? FLAG.CD : 0);
  const header = [id >> 8, id & 0xff, flags >> 8, flags & 0xff, 0, 1, 0, 0, 0, 0, 0, edns ? 1 : 0];
  return { id, question: section, message: new Uint8Array([...header, ...section, ...opt]) };
}

function mixCase(name: Uint8Array, random: () => number): Uint8Array {
  let bits = 0;
  let bitsLeft = 0;
  return name.map((byte) => {
    const letter = (byte | 0x20) >= 0x61 && (byte | 0x20) <= 0x7a;
    if (!letter) return byte;
    if (bitsLeft-- === 0) [bits, bitsLeft] = [Math.floor(random() * 2 ** 24), 23];
    bits >>>= 1;
    return (bits & 1) === 0 ? byte : byte ^ 0x20;
  });
}

function encodeOptRecord(dnssecOk: boolean): number[] {
  return [0, 0, TYPE.OPT, EDNS_UDP_BYTES >> 8, EDNS_UDP_BYTES & 0xff, 0, 0, dnssecOk ? 0x80 : 0, 0, 0, 0];
}

import { FLAG, RCODE, TYPE } from "../codes.ts";
import type { Answer } from "../forward/answer.ts";
import { packQuestionFlags, type Question } from "../forward/question.ts";
import { u16 } from "../message.ts";
import { encodeName } from "../name.ts";
import { ANSWER, ANSWER_ENTRY, ENTRY_WORDS, KEY_TAIL_BYTES, LIFETIME_BITS } from "./layout.ts";

/** Maximum size of a cached response body, in bytes. Workers serve only UDP, so they cannot send a larger body. */
const MAX_BODY = 1232;

/**
 * Builds the table key of a cached response from the name, type and flags. The type and flags follow the name, so this
 * key never equals the key of a local name, which consists of the name alone.
 */
export function encodeAnswerKey({ name, type, dnssecOk, checkingDisabled }: Question): Uint8Array | undefined {
  const bytes = encodeName(name);
  if (bytes === undefined) return undefined;
  const key = new Uint8Array(bytes.length + KEY_TAIL_BYTES);
  key.set(bytes);
  key.set([type >> 8, type & 0xff, packQuestionFlags(dnssecOk, checkingDisabled)], bytes.length);
  return key;
}

/** Encodes a cached response as a table entry. Returns undefined if only the main thread can serve it. */
export function encodeAnswer(
  key: Uint8Array,
  { type }: Question,
  { rcode, authenticated, answers, authority, additional, body, records, lifetime }: Answer,
  receivedAtSeconds: number,
): Uint8Array | undefined {
  if (type === TYPE.ANY || body.length > MAX_BODY || rcode > RCODE.REFUSED) return undefined;
  const at = ENTRY_WORDS * 4 + key.length;
  const entry = new Uint8Array(at + ANSWER.bytes + 2 * records.length + body.length);
  new Int32Array(entry.buffer, 0, ENTRY_WORDS).set([key.length | ANSWER_ENTRY, receivedAtSeconds, lifetime]);
  entry.set(key, ENTRY_WORDS * 4);
  const view = new DataView(entry.buffer, at);
  view.setUint16(ANSWER.flags, FLAG.QR | FLAG.RA | (authenticated ? FLAG.AD : 0) | rcode);
  view.setUint16(ANSWER.answers, answers);
  view.setUint16(ANSWER.authority, authority);
  view.setUint16(ANSWER.additional, additional);
  view.setUint16(ANSWER.body, body.length);
  view.setUint16(ANSWER.ttls, records.length);
  for (const [index, { ttlAt }] of records.entries()) view.setUint16(ANSWER.bytes + 2 * index, ttlAt);
  entry.set(body, at + ANSWER.bytes + 2 * records.length);
  return lifetime < 2 ** LIFETIME_BITS ? entry : undefined;
}

/** Returns the size of the entry data that follows the key. The key ends at `at`. */
export function answerBytes(bytes: Uint8Array, at: number): number {
  return ANSWER.bytes + 2 * u16(bytes, at + ANSWER.ttls) + u16(bytes, at + ANSWER.body);
}

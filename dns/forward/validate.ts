import { CLASS, FLAG, OPTION, RCODE, TYPE } from "../codes.ts";
import { HEADER_BYTES, readRecord, u16, type WireRecord } from "../message.ts";
import { readName } from "../name.ts";
import type { ExtendedError } from "../reply.ts";
import { type Answer, type AnswerRecord, computeLifetime } from "./answer.ts";
import type { SentQuestion } from "./question.ts";

/**
 * Classification of an upstream message:
 * - `answer`: a valid response.
 * - `truncated`: the full response requires TCP.
 * - `case`: the question's letter case differs.
 * - `unrelated`: the message does not match the query, and the real response may still arrive.
 * - `garbage`: the message matches the query but is malformed.
 */
export type ValidationResult =
  | { readonly verdict: "answer"; readonly answer: Answer }
  | { readonly verdict: "truncated" }
  | { readonly verdict: "case" }
  | { readonly verdict: "unrelated" }
  | { readonly verdict: "garbage" };

/** Bounds parsing time. No legitimate response has more records. */
const MAX_RECORDS = 6000;

/**
 * Validates a message received from the upstream's address and port (RFC 5452 section 9). The ID and question must
 * match the query. Over UDP, the letter case must match too.
 */
export function validateResponse(message: Uint8Array, sent: SentQuestion, overUdp: boolean): ValidationResult {
  if (message.length < HEADER_BYTES || u16(message, 0) !== sent.id) return UNRELATED_RESPONSE;
  const flags = u16(message, 2);
  if ((flags & FLAG.QR) === 0 || (flags & OPCODE) !== 0) return UNRELATED_RESPONSE;
  if (u16(message, 4) !== 1) return validateWithoutQuestion(message, flags);
  const comparison = compareQuestion(message, sent.question);
  if (comparison === "other") return UNRELATED_RESPONSE;
  if (overUdp && comparison === "case") return { verdict: "case" };
  if (overUdp && (flags & FLAG.TC) !== 0) return { verdict: "truncated" };
  const answer = readAnswer(message, HEADER_BYTES + sent.question.length);
  return answer === undefined ? GARBAGE : { verdict: "answer", answer };
}

const OPCODE = 0x7800;
const UNRELATED_RESPONSE: ValidationResult = { verdict: "unrelated" };
const GARBAGE: ValidationResult = { verdict: "garbage" };

/**
 * Validates a response that has no question section, which some servers send when they reject a query. Such a response
 * is easier to spoof, because only its port and ID can be checked, so it is accepted only as an error.
 */
function validateWithoutQuestion(message: Uint8Array, flags: number): ValidationResult {
  const rcode = flags & 0xf;
  if (u16(message, 4) !== 0 || (rcode !== RCODE.FORMERR && rcode !== RCODE.NOTIMP && rcode !== RCODE.REFUSED))
    return UNRELATED_RESPONSE;
  const emptyAnswer = { authenticated: false, answers: 0, authority: 0, additional: 0, body: EMPTY, records: [] };
  return { verdict: "answer", answer: { ...emptyAnswer, rcode, lifetime: 0, extendedError: undefined } };
}

const EMPTY = new Uint8Array(0);

/**
 * Compares the response's question with the question that was sent. A difference only in letter case is reported
 * separately: names are case-insensitive, but only an exact match proves that the sender saw the query.
 */
function compareQuestion(message: Uint8Array, question: Uint8Array): "same" | "case" | "other" {
  let comparison: "same" | "case" = "same";
  const nameEnd = question.length - 4;
  for (const [index, byte] of question.entries()) {
    const receivedByte = message[HEADER_BYTES + index];
    if (receivedByte === byte) continue;
    if (index >= nameEnd || receivedByte === undefined || lower(receivedByte) !== lower(byte)) return "other";
    comparison = "case";
  }
  return comparison;
}

/**
 * Parses the records of a response. Returns undefined unless every record is complete, has class IN and contains valid
 * names. The result omits the OPT record. It also omits all later records, because removing the OPT record would shift
 * their offsets.
 */
function readAnswer(source: Uint8Array, start: number): Answer | undefined {
  const message = source.slice();
  const answers = u16(message, 6);
  const authority = u16(message, 8);
  const total = answers + authority + u16(message, 10);
  if (total > MAX_RECORDS) return undefined;
  const records: (AnswerRecord & { readonly wire: WireRecord })[] = [];
  // Marks bytes that may be rewritten when relaying: the header and each record's fixed fields.
  const rewrittenBytes = new Uint8Array(message.length).fill(1, 0, HEADER_BYTES);
  let offset = start;
  let opt: WireRecord | undefined;
  for (let index = 0; index < total; index++) {
    const wire = readRecord(message, offset);
    if (wire === undefined || !survivesRewrite(message, offset, rewrittenBytes)) return undefined;
    rewrittenBytes.fill(1, wire.ttlAt - 4, wire.dataAt);
    if (wire.type === TYPE.OPT) {
      if (opt !== undefined || wire.name !== "" || index < answers + authority) return undefined;
      opt = wire;
    } else if (wire.class !== CLASS.IN || !hasValidData(message, wire, rewrittenBytes)) return undefined;
    else if (opt === undefined) {
      lowerOwner(message, offset);
      records.push({ wire, ttlAt: wire.ttlAt - start, end: wire.end - start });
    }
    offset = wire.end;
  }
  if (offset !== message.length) return undefined;
  const flags = u16(message, 2);
  const rcode = (flags & 0xf) | (opt === undefined ? 0 : (opt.ttl >>> 24) << 4);
  const wires = records.map(({ wire }) => wire);
  return {
    rcode,
    authenticated: (flags & FLAG.AD) !== 0,
    answers,
    authority,
    additional: records.length - answers - authority,
    body: message.slice(start, start + (records.at(-1)?.end ?? 0)),
    records: records.map(({ ttlAt, end }) => ({ ttlAt, end })),
    lifetime: computeLifetime({
      rcode,
      message,
      answers: wires.slice(0, answers),
      authority: wires.slice(answers, answers + authority),
    }),
    extendedError: opt === undefined ? undefined : readExtendedError(message, opt),
  };
}

/** Types whose data may contain compressed names (RFC 3597 section 4), with the byte counts around the names. */
const NAME_LAYOUTS: ReadonlyMap<number, { readonly before: number; readonly names: number; readonly after: number }> =
  new Map([
    [TYPE.NS, { before: 0, names: 1, after: 0 }],
    [TYPE.CNAME, { before: 0, names: 1, after: 0 }],
    [TYPE.PTR, { before: 0, names: 1, after: 0 }],
    [TYPE.MX, { before: 2, names: 1, after: 0 }],
    [TYPE.SRV, { before: 6, names: 1, after: 0 }],
    [TYPE.SOA, { before: 0, names: 2, after: 20 }],
  ]);

const ADDRESS_BYTES: ReadonlyMap<number, number> = new Map([
  [TYPE.A, 4],
  [TYPE.AAAA, 16],
]);

function hasValidData(message: Uint8Array, { type, dataAt, end }: WireRecord, rewrittenBytes: Uint8Array): boolean {
  const bytes = ADDRESS_BYTES.get(type);
  if (bytes !== undefined) return end - dataAt === bytes;
  const form = NAME_LAYOUTS.get(type);
  if (form === undefined) return true;
  let offset = dataAt + form.before;
  for (let index = 0; index < form.names; index++) {
    const read = readName(message, offset);
    if (read === undefined || !survivesRewrite(message, offset, rewrittenBytes)) return false;
    offset = read.end;
  }
  return offset + form.after === end;
}

/**
 * Checks that a parsed name includes no byte that is rewritten when the response is relayed. A compression pointer can
 * target any offset, including such a byte.
 */
function survivesRewrite(message: Uint8Array, start: number, rewrittenBytes: Uint8Array): boolean {
  for (let offset = start; ;) {
    const size = message[offset] ?? 0;
    const end = size >= 0xc0 ? offset + 1 : offset + size;
    for (let index = offset; index <= end; index++) if (rewrittenBytes[index] === 1) return false;
    if (size === 0) return true;
    offset = size >= 0xc0 ? u16(message, offset) & 0x3fff : end + 1;
  }
}

/** Lowercases an uncompressed owner name so that the randomized case does not reach clients. */
function lowerOwner(message: Uint8Array, start: number): void {
  for (let offset = start; ;) {
    const size = message[offset] ?? 0;
    if (size === 0 || size > 63) return;
    for (let index = offset + 1; index <= offset + size; index++) message[index] = lower(message[index] ?? 0);
    offset += size + 1;
  }
}

function readExtendedError(message: Uint8Array, { dataAt, end }: WireRecord): ExtendedError | undefined {
  for (let offset = dataAt; offset + 4 <= end; offset += 4 + u16(message, offset + 2)) {
    const [next, length] = [offset + 4, u16(message, offset + 2)];
    if (u16(message, offset) !== OPTION.EXTENDED_ERROR || length < 2 || next + length > end) continue;
    const text = new TextDecoder().decode(message.subarray(next + 2, next + length));
    return { code: u16(message, next), text };
  }
  return undefined;
}

function lower(byte: number): number {
  return byte >= 0x41 && byte <= 0x5a ? byte + 0x20 : byte;
}

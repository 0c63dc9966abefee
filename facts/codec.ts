import { NetError } from "../lib/error.ts";
import { interned, object, oneOf, type Parser, readField, ShapeError, text } from "../lib/formats/shape.ts";
import { FACT_KINDS, type Fact, KIND_BY_NAME, mapKinds } from "./fact.ts";
import { natural, nodeId, positive } from "./fields.ts";
import { LIMIT } from "./limit.ts";

const ENCODER = new TextEncoder();
const DECODER = new TextDecoder("utf-8", { fatal: true });

const head = {
  owner: interned(nodeId),
  key: text(LIMIT.key),
  version: positive,
  observedAt: natural,
};

const kindName = oneOf(...FACT_KINDS);
const PARSERS = mapKinds(
  ({ kind, body }) => object<Pick<Fact, keyof Fact>>({ kind: oneOf(kind), ...head, body }) as Parser<Fact>,
);

/** A fact in canonical form (fixed field order, canonical addresses, sorted sets) and its encoding. */
export interface EncodedFact {
  readonly fact: Fact;
  /** JSON (RFC 8259) in UTF-8: equal facts have equal bytes. */
  readonly bytes: Uint8Array;
}

/** Encodes a fact. Throws a NetError `invalid` if other nodes would reject it. */
export function encodeFact(fact: Fact): Uint8Array {
  return canonicalizeFact(fact).bytes;
}

/** Returns the fact as other nodes will decode it. Throws like {@link encodeFact}. */
export function canonicalizeFact(input: Fact): EncodedFact {
  const fact = validateFact(`publish the ${input.kind} fact`, input);
  const { maxBytes = LIMIT.factBytes } = KIND_BY_NAME[fact.kind];
  const bytes = ENCODER.encode(JSON.stringify(toWireForm(fact)));
  if (bytes.length > maxBytes)
    throw factTooLargeError(`publish the ${fact.kind} fact ${quoteKey(fact.key)}`, bytes.length, maxBytes);
  return { fact, bytes };
}

/** Returns the value whose JSON is the fact's encoding. Most facts are that value themselves. */
export function toWireForm(fact: Fact): Omit<Fact, "body"> & { readonly body: object } {
  const body = KIND_BY_NAME[fact.kind].toWire?.(fact.body) ?? fact.body;
  return body === fact.body ? fact : { ...fact, body };
}

/** Validates a fact that the API has returned. Throws like {@link decodeFact}. */
export function parseFact(value: unknown): Fact {
  return validateFact("read a fact of the agent", value);
}

/**
 * Decodes a fact from another node and validates its types, limits, addresses and key. Ignores unknown fields for
 * forward compatibility. Throws a NetError `invalid` that names the invalid field.
 */
export function decodeFact(bytes: Uint8Array): Fact {
  const tried = "decode a fact from another node";
  if (bytes.length > LIMIT.workloadBytes) throw factTooLargeError(tried, bytes.length, LIMIT.workloadBytes);
  const fact = validateFact(tried, parseJson(tried, bytes));
  const { maxBytes = LIMIT.factBytes } = KIND_BY_NAME[fact.kind];
  if (bytes.length > maxBytes) throw factTooLargeError(tried, bytes.length, maxBytes);
  return fact;
}

function parseJson(tried: string, bytes: Uint8Array): unknown {
  try {
    return JSON.parse(DECODER.decode(bytes));
  } catch (cause) {
    throw new NetError("invalid", { tried, reason: "the fact is not valid UTF-8 JSON", cause });
  }
}

function validateFact(tried: string, value: unknown): Fact {
  try {
    const fact = PARSERS[kindName(readField(value, "kind"), "kind")](value, "");
    const expectedKey = KIND_BY_NAME[fact.kind].keyOf(fact.body, fact.owner);
    if (fact.key !== expectedKey)
      throw new ShapeError("key", `is ${quoteKey(fact.key)}, but the content belongs to ${quoteKey(expectedKey)}`);
    return fact;
  } catch (cause) {
    if (!(cause instanceof ShapeError)) throw cause;
    throw new NetError("invalid", {
      tried,
      reason: cause.message,
      remedy: "run the same version on both nodes",
      cause,
    });
  }
}

function factTooLargeError(tried: string, bytes: number, limit: number): NetError {
  return new NetError("invalid", {
    tried,
    reason: `the fact has ${bytes} bytes, more than ${limit}`,
    remedy: "use fewer ports, labels or aliases",
  });
}

function quoteKey(key: string): string {
  return JSON.stringify(key.length > 80 ? `${key.slice(0, 80)}…` : key);
}

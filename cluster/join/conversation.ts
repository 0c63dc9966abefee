import * as v from "valibot";
import { NetError } from "../../lib/error.ts";
import { isObject } from "../../lib/object.ts";
import { jsonObject, validateJson } from "../../lib/schema.ts";
import type { TokenProblem } from "./tokens.ts";

// A host that wants to become a member opens a TCP connection to the gossip port of one, and says VISIT and its token's
// fingerprint. The member answers VISIT and a reason, in clear, or goes on with a sealed gossip stream whose key is the
// token's. In it come two messages, JSON each: the question and the answer.

/** Why a member doesn't listen to a host, as it stands on the wire. Only ever add at the end. */
export const REASONS = ["busy", "unknown", "expired", "revoked", "used"] as const satisfies readonly (
  | TokenProblem
  | "busy"
)[];
export type Reason = (typeof REASONS)[number];

/** What a host says of itself. */
export interface Question {
  readonly release: string;
  /** Public key for the answer. */
  readonly key: string;
  readonly name: string;
  /** Its node id, when it has one from before, or from the machine that it is a copy of. */
  readonly id?: string;
  /** It only wants to know what it would get; the secret isn't among that. */
  readonly trial: boolean;
}

/** What a member tells a host that joins. */
export interface Welcome {
  /** Id of the member. */
  readonly node: string;
  readonly release: string;
  /** Its wall clock, milliseconds since 1970. */
  readonly time: number;
  /** The cluster's secret, base64; empty for a trial. */
  readonly secret: string;
  /** Of the key that is made of the secret, as all packets carry it. */
  readonly fingerprint: string;
  /** Settings that are the same on all nodes. */
  readonly settings: Readonly<Record<string, string | number>>;
  /** Members to find the others through, each with its port. */
  readonly seeds: readonly string[];
  /** Addresses that the cluster needs for itself. */
  readonly ranges: readonly ClusterRange[];
}

export interface ClusterRange {
  /** What they are for: `overlay dcos`. */
  readonly what: string;
  readonly prefix: string;
}

/** The answer: sealed for the question's key alone, or a refusal that says what to do. */
export type Answer =
  | { readonly key: string; readonly sealed: string }
  | { readonly refusal: { readonly said: string; readonly remedy: string } };

const MAX_TEXT = 4096;
const MAX_ENTRIES = 1000;

const text = v.pipe(v.string(), v.maxLength(MAX_TEXT));
/** Text from the peer that reaches a terminal or a log. */
const printable = v.pipe(
  text,
  v.transform((value) => value.replace(/\p{Cc}/gu, "?")),
);

// Unknown fields are ignored, so that a newer release can add some.
const question = v.object({ release: text, key: text, name: printable, id: v.exactOptional(text), trial: v.boolean() });
const acceptance = v.object({ key: text, sealed: v.string() });
const rejection = v.object({ refusal: v.object({ said: printable, remedy: printable }) });
const answer = v.lazy((input) => (isObject(input) && "refusal" in input ? rejection : acceptance));
const welcome = v.object({
  node: printable,
  release: printable,
  time: v.number(),
  secret: text,
  fingerprint: text,
  settings: v.pipe(jsonObject, v.record(text, v.union([text, v.number()])), v.maxEntries(MAX_ENTRIES)),
  seeds: v.pipe(v.array(text), v.maxLength(MAX_ENTRIES)),
  ranges: v.pipe(v.array(v.object({ what: printable, prefix: text })), v.maxLength(MAX_ENTRIES)),
});

export function parseQuestion(content: Uint8Array): Question {
  return validateJson(question, content, malformed);
}

export function parseAnswer(content: Uint8Array): Answer {
  return validateJson(answer, content, malformed);
}

export function parseWelcome(content: string): Welcome {
  return validateJson(welcome, content, malformed);
}

function malformed(problem: string): NetError {
  return new NetError("unsupported", {
    tried: "read the peer's join message",
    said: `malformed message (${problem})`,
    remedy: "run the same release of dcos-net on both hosts",
  });
}

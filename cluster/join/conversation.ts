import { NetError } from "../../lib/error.ts";
import { isObject } from "../../lib/object.ts";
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

export function parseQuestion(content: Uint8Array): Question {
  const { release, key, name, id, trial } = objectIn(new TextDecoder().decode(content));
  if (!isText(release) || !isText(key) || !isText(name) || typeof trial !== "boolean") throw malformed();
  if (id !== undefined && !isText(id)) throw malformed();
  return { release, key, name: printable(name), trial, ...(id === undefined ? {} : { id }) };
}

export function parseAnswer(content: Uint8Array): Answer {
  const { key, sealed, refusal } = objectIn(new TextDecoder().decode(content));
  if (isText(key) && typeof sealed === "string") return { key, sealed };
  const { said, remedy } = objectOf(refusal);
  if (!isText(said) || !isText(remedy)) throw malformed();
  return { refusal: { said: printable(said), remedy: printable(remedy) } };
}

export function parseWelcome(text: string): Welcome {
  const { node, release, time, secret, fingerprint, settings, seeds, ranges } = objectIn(text);
  const values = Object.entries(objectOf(settings));
  if (!isText(node) || !isText(release) || typeof time !== "number" || !isText(secret)) throw malformed();
  if (!isText(fingerprint)) throw malformed();
  if (values.length > MAX_ENTRIES || !values.every(([, value]) => isText(value) || typeof value === "number")) {
    throw malformed();
  }
  if (!isList(seeds) || !seeds.every(isText) || !isList(ranges)) throw malformed();
  return {
    node: printable(node),
    release: printable(release),
    time,
    secret,
    fingerprint,
    seeds,
    settings: Object.fromEntries(values) as Welcome["settings"],
    ranges: ranges.map((range) => {
      const { what, prefix } = objectOf(range);
      if (!isText(what) || !isText(prefix)) throw malformed();
      return { what: printable(what), prefix };
    }),
  };
}

function objectIn(text: string): Readonly<Record<string, unknown>> {
  try {
    return objectOf(JSON.parse(text));
  } catch (error) {
    throw error instanceof NetError ? error : malformed();
  }
}

function objectOf(value: unknown): Readonly<Record<string, unknown>> {
  if (!isObject(value)) throw malformed();
  return value;
}

function isText(value: unknown): value is string {
  return typeof value === "string" && value.length <= MAX_TEXT;
}

function isList(value: unknown): value is readonly unknown[] {
  return Array.isArray(value) && value.length <= MAX_ENTRIES;
}

/** Text of another machine, fit for a terminal and a log. */
function printable(text: string): string {
  return text.replace(/\p{Cc}/gu, "?");
}

function malformed(): NetError {
  const remedy = "run the same release of dcos-net on both hosts";
  return new NetError("unsupported", { tried: "understand the other side", said: "its message is malformed", remedy });
}

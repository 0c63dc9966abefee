import { isObjectFact } from "../history/previous-release/peers.ts";
import { messageOf, NetError } from "../lib/error.ts";
import { decodeFact } from "./codec.ts";
import { type Fact, factName } from "./fact.ts";
import type { FactChange } from "./view.ts";

/** A gossip write under a `factName` key. An undefined value is a removal. */
export interface GossipedValue {
  readonly key: string;
  readonly value: Uint8Array | undefined;
}

/**
 * Converts one owner's gossip writes to view changes, in order. A fact that is invalid or names another owner is
 * reported to `onRefused`, and its previous value is removed. If `known` returns a fact for the bytes, that fact is
 * used without decoding.
 */
export function changesFromGossip(
  owner: string,
  values: readonly GossipedValue[],
  onRefused: (error: NetError) => void,
  known: (bytes: Uint8Array) => Fact | undefined = () => undefined,
): FactChange[] {
  return values.map(({ key, value }) => {
    try {
      if (value !== undefined && !isObjectFact(key))
        return { type: "put", fact: known(value) ?? decodeOwnedFact(owner, key, value) };
    } catch (error) {
      onRefused(rejectedFactError(owner, key, error));
    }
    return { type: "remove", owner, name: key };
  });
}

function decodeOwnedFact(owner: string, key: string, value: Uint8Array): Fact {
  const fact = decodeFact(value);
  const [tried, remedy] = [`accept the fact ${key} from ${owner}`, "check which host is using that node ID"];
  if (fact.owner !== owner)
    throw new NetError("invalid", { tried, reason: `the fact names a different owner, ${fact.owner}`, remedy });
  if (factName(fact) !== key)
    throw new NetError("invalid", { tried, reason: `the content belongs to the fact ${factName(fact)}`, remedy });
  return fact;
}

function rejectedFactError(owner: string, key: string, error: unknown): NetError {
  const tried = `accept the fact ${key.slice(0, 100)} from ${owner}`;
  return new NetError("invalid", { tried, reason: messageOf(error), cause: error });
}

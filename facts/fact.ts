import { envelopeKey } from "./envelope.ts";
import type { KindDefinition } from "./kind.ts";
import * as definitions from "./kinds.ts";

export type { FactHead } from "./kind.ts";
export type * from "./kinds.ts";

/** The field of a snapshot that holds one kind of fact. */
export type TableName = keyof typeof definitions;
export type FactsByTable = {
  readonly [T in TableName]: (typeof definitions)[T] extends KindDefinition<infer F> ? F : never;
};

/** The union of all kinds listed in kinds.ts. */
export type Fact = FactsByTable[TableName];
export type FactKind = Fact["kind"];
export type FactOf<K extends FactKind> = Extract<Fact, { readonly kind: K }>;

export interface RegisteredKind extends KindDefinition<Fact> {
  readonly table: TableName;
}

export const KINDS: readonly RegisteredKind[] = Object.entries<KindDefinition<Fact>>(definitions)
  .map(([table, definition]) => ({ ...definition, table: table as TableName }))
  .sort((a, b) => a.order - b.order);

export const FACT_KINDS: readonly FactKind[] = KINDS.map(({ kind }) => kind);
export const KIND_BY_NAME = mapKinds((definition) => definition);

/** Builds a record with one value for each kind. */
export function mapKinds<T>(create: (definition: RegisteredKind) => T): Readonly<Record<FactKind, T>> {
  return Object.fromEntries(KINDS.map((definition) => [definition.kind, create(definition)])) as Record<FactKind, T>;
}

/** Returns the fact's gossip key, which is unique among all facts of one owner. */
export function factName({ kind, key }: Pick<Fact, "kind" | "key">): string {
  return KIND_BY_NAME[kind].isWrapped ? `task/${envelopeKey(kind, key)}` : `${kind}/${key}`;
}

/** Returns a test for the names of facts of these kinds. An envelope counts as a task only if its kind is unknown. */
export function matchFactNames(kinds: readonly FactKind[], keyPrefix: string): (name: string) => boolean {
  return (name) => {
    const named = parseFactName(name);
    return kinds.some((kind) => kind === named?.kind && named.key.startsWith(keyPrefix));
  };
}

const WRAPPED_PREFIXES = KINDS.filter(({ isWrapped }) => isWrapped).map(({ kind }) => ({
  kind,
  prefix: factName({ kind, key: "" }),
}));

/** The inverse of `factName`. The kind may come from a newer release. */
export function parseFactName(name: string): { readonly kind: string; readonly key: string } | undefined {
  const wrapped = WRAPPED_PREFIXES.find(({ prefix }) => name.startsWith(prefix));
  if (wrapped !== undefined) return { kind: wrapped.kind, key: name.slice(wrapped.prefix.length) };
  const slash = name.indexOf("/");
  return slash < 0 ? undefined : { kind: name.slice(0, slash), key: name.slice(slash + 1) };
}

/** A fact that reports the addresses of a container. */
export type WorkloadFact = FactOf<"task" | "endpoint" | "local-endpoint" | "attachment">;

/** The kinds that together hold the adapters' container reports. */
export const CONTAINER_KINDS = ["endpoint", "local-endpoint"] as const;

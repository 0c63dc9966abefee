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
  return `${kind}/${key}`;
}

/** The inverse of `factName`. The kind may come from a newer release. */
export function parseFactName(name: string): { readonly kind: string; readonly key: string } | undefined {
  const slash = name.indexOf("/");
  return slash < 0 ? undefined : { kind: name.slice(0, slash), key: name.slice(slash + 1) };
}

export function isNameOfKind(name: string, kinds: readonly FactKind[]): boolean {
  return kinds.some((kind) => name.startsWith(`${kind}/`));
}

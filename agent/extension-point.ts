/** A value that a feature contributes to an extension point. */
export interface Extension {
  readonly point: object;
  readonly value: unknown;
}

export type Contributors = readonly { readonly extensions?: readonly Extension[] }[];

/** Lets features contribute to code that must not import them. Unlike a `StateSlot`, it needs no running agent. */
export class ExtensionPoint<Value> {
  /** Returns an entry for a feature's `extensions`. */
  add(value: Value): Extension {
    return { point: this, value };
  }

  /** Lists the contributions of all features, including disabled ones. */
  list(features: Contributors): Value[] {
    const all = features.flatMap(({ extensions }) => extensions ?? []);
    return all.filter(({ point }) => point === this).map(({ value }) => value as Value);
  }
}

/** The values that a running feature puts into slots. */
export type SlotValues = { readonly [slot: symbol]: () => unknown; readonly [name: string]: never };

/** A typed place in the agent's state that one feature fills, so that no shared type has to name the feature. */
export class StateSlot<Value> {
  readonly #key: symbol;

  constructor(name: string) {
    this.#key = Symbol(name);
  }

  /** Returns the `state` of a running feature. `read` must use memory only. */
  provide(read: () => Value | undefined): SlotValues {
    return { [this.#key]: read };
  }

  /** Returns undefined unless the feature is running. */
  read(state: object): Value | undefined {
    return Reflect.get(state, this.#key)?.();
  }

  /** Like `read`, for a feature that is always enabled. */
  get(state: object): Value {
    const value = this.read(state);
    if (value === undefined) throw new Error(`no running feature provides the state "${this.#key.description}"`);
    return value;
  }
}

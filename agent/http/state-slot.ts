/** A typed place in the agent's state that belongs to one feature, so that no shared type has to name the feature. */
export class StateSlot<Value> {
  readonly #key = Symbol();

  /** Returns the `state` of a running feature. */
  provide(value: Value): object {
    return { [this.#key]: value };
  }

  /** Returns undefined unless the feature is running. */
  read(state: object): Value | undefined {
    return Reflect.get(state, this.#key);
  }
}

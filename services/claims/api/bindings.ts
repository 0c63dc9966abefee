import { StateSlot } from "../../../agent/http/state-slot.ts";
import type { Receipt } from "../../../cluster/definition/changes/operator-change.ts";
import type { Binding } from "../../../lib/net/bindings.ts";

/** The response of `POST /v1/bindings`. */
export interface BindingChange extends Binding {
  /** The frameworks before the change. An empty list, here or in `frameworks`, means that there is no binding. */
  readonly before: readonly string[];
  /** A sentence for each running service that no longer gets the traffic of a claim. */
  readonly losses: readonly string[];
  /** The bindings of single paths on the target's hostname, which take precedence. */
  readonly paths: readonly Binding[];
  /** Names of the nodes that did not respond. They receive the change when they reconnect. */
  readonly pendingOn: readonly string[];
  /** Names of the other nodes of a static cluster, which do not receive the change. */
  readonly unsupportedOn: readonly string[];
  readonly receipt: Receipt;
}

export interface BindingsState {
  /** Sorted by target. */
  list(): Binding[];
  /** Validates and applies the body of `POST /v1/bindings`. Rejects with a NetError. */
  change(body: unknown): Promise<BindingChange>;
}

export const BINDINGS_STATE = new StateSlot<BindingsState>("bindings");

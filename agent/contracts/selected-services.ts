import { StateSlot } from "../http/state-slot.ts";

/** A value of the key `service` in the `tasks` of an enforced policy: `SERVICE` or `SERVICE.GROUP`. */
export interface SelectedService {
  readonly policy: string;
  readonly service: string;
}

/** A service that is renamed loses the protection of these policies. */
export const SELECTED_SERVICES = new StateSlot<readonly SelectedService[]>("selected services");

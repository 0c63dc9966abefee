import type { ComponentType } from "preact";
import type { Address } from "./address.ts";
import type { Frame } from "./api/shape.ts";
import type { Views } from "./api/shape-views.ts";
import type { Responses, Subscription } from "./stream.ts";

export interface ViewProps {
  readonly address: Address;
  readonly answers: Responses;
  readonly frame: Frame | undefined;
}

export interface View {
  readonly title: string;
  /** Returns the data to subscribe to while the view is visible. */
  readonly subscriptions: (address: Address) => readonly Subscription<keyof Views>[];
  readonly Body: ComponentType<ViewProps>;
}

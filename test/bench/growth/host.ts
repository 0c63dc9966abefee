import { hostSpec, serve } from "../host.ts";
import type { Size } from "./axes.ts";
import { MeasuredNode } from "./measured-node.ts";
import { type Cost, Survey } from "./survey.ts";

// The host process for growth.ts. Measures every operation in a cluster of one size.

export interface Spec {
  readonly executable: string;
  readonly size: Size;
  readonly seed: number;
}

const { executable, size, seed } = hostSpec<Spec>();

await serve<null, Cost[]>(() => {
  const node = new MeasuredNode(executable);
  return new Survey(node, size, seed).run().finally(() => node.stop());
});
process.exit(0);

import type { Kernel } from "../kernel/kernel.ts";
import { messageOf, NetError } from "../lib/error.ts";
import type { Dataplane, DataplaneKind, PrepareResult } from "./dataplane.ts";

/** Data plane factories in order of preference. */
export type DataplaneFactories = ReadonlyMap<DataplaneKind, (kernel: Kernel) => Dataplane>;

/** The data plane in use. */
export interface ChosenDataplane {
  readonly dataplane: Dataplane;
  /** A human-readable reason for the selection. */
  readonly reason: string;
}

/**
 * Opens the data plane selected by the `l4lb` setting, or the first supported data plane if the setting is `auto`. If
 * no data plane is available, throws a NetError that lists each failure.
 */
export function chooseDataplane(
  factories: DataplaneFactories,
  kernel: Kernel,
  wanted: "auto" | DataplaneKind,
  prepare = (dataplane: Dataplane): PrepareResult => dataplane.prepare(),
): ChosenDataplane {
  const skipped: string[] = [];
  for (const [kind, open] of factories) {
    if (wanted !== "auto" && wanted !== kind) continue;
    try {
      const { dataplane, missingFeatures } = prepareOrClose(open(kernel), prepare);
      const reason = wanted === "auto" ? "selected automatically" : "selected by the l4lb setting";
      const limitations = missingFeatures.map((feature) => `running without ${feature}`);
      return { dataplane, reason: [reason, ...limitations, ...skipped].join("; ") };
    } catch (error) {
      if (wanted !== "auto") throw error;
      skipped.push(`${kind} is unavailable: ${messageOf(error)}`);
    }
  }
  throw new NetError("unsupported", {
    tried: "find a data plane for virtual IPs",
    reason: skipped.join("; "),
    remedy: "run `dcos-net preflight`, or set l4lb to off",
  });
}

function prepareOrClose(
  dataplane: Dataplane,
  prepare: (dataplane: Dataplane) => PrepareResult,
): { readonly dataplane: Dataplane; readonly missingFeatures: readonly string[] } {
  try {
    const { missingFeatures = [] } = prepare(dataplane);
    return { dataplane, missingFeatures };
  } catch (error) {
    dataplane.close();
    throw error;
  }
}

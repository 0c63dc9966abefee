import { formatCount } from "../../agent/cli/output.ts";
import { formatRepairs, type Repair } from "../../agent/status/status-file.ts";
import type { VipState } from "../report.ts";

export interface VipStatus {
  /** The active data plane, if any. */
  readonly dataplane?: { readonly kind: string; readonly reason: string };
  /** The error message if the virtual IPs are out of sync. */
  readonly failure?: string;
  readonly services: number;
  /** The first few messages about invalid labels and conflicts. */
  readonly problems: readonly string[];
  readonly changes: number;
  readonly repairs: number;
  /** The last repairs, newest first. */
  readonly repaired: readonly Repair[];
}

const MAX_PROBLEMS = 20;

/** Builds the virtual IP section of the agent status. */
export function buildVipStatus(state: VipState): VipStatus {
  const vips = state.current();
  const failure = state.problem();
  const { changes, repairs } = vips?.metrics ?? { changes: 0, repairs: 0 };
  return {
    ...(vips === undefined ? {} : { dataplane: vips.dataplane }),
    ...(failure === undefined ? {} : { failure }),
    services: vips?.serviceCount ?? 0,
    problems: vips === undefined ? [] : [...vips.problems().take(MAX_PROBLEMS)],
    changes,
    repairs,
    repaired: (vips?.repairs ?? []).map(({ at, objects }) => ({ at: new Date(at).toISOString(), objects })),
  };
}

export function formatVipStatus({ dataplane, services, changes, repairs, repaired }: VipStatus, now: number): string[] {
  const dataplaneText = dataplane === undefined ? "not served" : `using ${dataplane.kind}: ${dataplane.reason}`;
  return [
    `virtual IPs     ${formatCount(services, "service")}, ${dataplaneText}`,
    `                since start ${formatCount(changes, "change")}, ${formatCount(repairs, "repair")}`,
    ...formatRepairs(repaired, now),
  ];
}

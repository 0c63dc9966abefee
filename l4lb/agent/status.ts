import type { VipStatus } from "../../agent/status/status-file.ts";
import type { VipState } from "../report.ts";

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

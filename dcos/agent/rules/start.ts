import type { FeatureContext, RunningFeature } from "../../../agent/feature.ts";
import { runSystemProgram } from "../../../agent/host/system-program.ts";
import { VIP_STATE } from "../../../l4lb/agent/state.ts";
import { startController } from "../../../lib/scheduling/controller.ts";
import { RESYNC_MS } from "../../../lib/scheduling/rest.ts";
import { DcosRules } from "./reconciler.ts";

const FIRST_RETRY_MS = 1000;

export async function startDcosRules(context: FeatureContext): Promise<RunningFeature> {
  const { clock, random, state } = context;
  const rules = new DcosRules({
    ...context,
    run: runSystemProgram,
    hasIpv6Vips: () =>
      Iterator.from(VIP_STATE.read(state)?.current()?.rows() ?? []).some(({ service }) => service.ip.family === 6),
  });
  // The data plane opens next. The rules do not delay startup, because iptables can wait for its lock.
  await rules.loadIpvs();
  const controller = startController(clock, {
    name: "rules",
    async run() {
      // Each failure is already a finding.
      if (!(await rules.reconcile())) throw new Error("the host rules are not in sync");
    },
    pace: RESYNC_MS,
    minGapMs: FIRST_RETRY_MS,
    // Jitter shortens a retry delay by up to half, and a lasting failure must not run programs more often.
    backoff: { first: FIRST_RETRY_MS, max: 2 * RESYNC_MS },
    random,
  });
  return { stop: () => controller.stop() };
}

import * as v from "valibot";
import type { FeatureContext, RunningFeature } from "../../agent/feature.ts";
import { createMesosCaller } from "../../inventory/adapters/mesos/create.ts";
import type { MesosFlags } from "../../inventory/adapters/mesos/flags.ts";
import { queryMesosJson } from "../../inventory/adapters/mesos/query.ts";
import { watchDirectory } from "../../inventory/adapters/watch-directory.ts";
import { profileOf } from "../../lib/dcos/profile.ts";
import { startController } from "../../lib/scheduling/controller.ts";
import { findWrongFlags } from "./check.ts";
import { type FlagsReply, requestFlags } from "./flags.ts";
import { syncLinks } from "./links.ts";
import { WRONG_FLAGS, type WrongFlag } from "./rules.ts";

/** The flags change only when Mesos restarts, but must be known before it starts the next task. */
const POLL_INTERVAL_MS = 2000;
const VERSION_RESPONSE = v.object({ get_version: v.object({ version_info: v.object({ version: v.string() }) }) });

export function startMesosSetup(context: FeatureContext): RunningFeature {
  const { config, files, clock, random, log, retries } = context;
  const caller = createMesosCaller(config, files, clock);
  const stop = new AbortController();
  // A migration sets up the Mesos agent of a DC/OS host itself.
  const isSetUpByGuide = !profileOf(config).hasDcosServices;
  let wrong: readonly WrongFlag[] = [];
  let announced: FlagsReply | undefined;

  const updateLinks = (): void => {
    if (isSetUpByGuide) void retries.attempt("link the CNI files for Mesos", () => syncLinks(context));
  };
  /** The last release of Apache Mesos is 1.11. */
  const isApacheMesos = async (): Promise<boolean> => {
    const server = { caller, base: new URL(config.mesos_agent).origin, signal: stop.signal };
    const response = v.safeParse(VERSION_RESPONSE, await queryMesosJson(server, "GET_VERSION").catch(() => undefined));
    return response.success && Bun.semver.satisfies(response.output.get_version.version_info.version, "<1.12");
  };
  const checkFlags = async (flags: MesosFlags): Promise<void> => {
    const found = findWrongFlags(flags, context);
    const isExempt = found.some(({ isClusterdOnly }) => isClusterdOnly) && (await isApacheMesos());
    const before = wrong;
    wrong = found.filter(({ isClusterdOnly }) => !(isExempt && isClusterdOnly));
    if (!Bun.deepEquals(before, wrong)) context.notifyStateChanged();
  };
  const poll = async (): Promise<void> => {
    updateLinks();
    const reply = await requestFlags(caller, config.mesos_agent, stop.signal);
    if (stop.signal.aborted) return;
    if (!Bun.deepEquals(reply, announced)) context.announce("mesosFlagsRead", reply);
    announced = reply;
    // The task source reports a Mesos agent that is down, and `mesos-flags-refused` reports a refusal.
    if (reply.flags === undefined) log.debug("cannot read the Mesos agent's flags", { problem: reply.problem });
    else if (isSetUpByGuide) await checkFlags(reply.flags);
  };

  if (isSetUpByGuide) {
    // Mesos does not start without the directory, so it must exist when `join` returns.
    updateLinks();
    files.makeDirectory(config.cni_dir);
    context.own(watchDirectory(config.cni_dir, updateLinks));
  }
  startController(clock, {
    name: "mesos-setup",
    run: poll,
    pace: POLL_INTERVAL_MS,
    minGapMs: 1000,
    random,
    finding: { retries, operation: "check the Mesos agent's flags" },
  });
  return { state: WRONG_FLAGS.provide(() => wrong), overlayApplied: updateLinks, stop: () => stop.abort() };
}

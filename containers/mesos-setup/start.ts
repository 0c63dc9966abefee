import * as v from "valibot";
import type { FeatureContext, RunningFeature } from "../../agent/feature.ts";
import { createMesosCaller } from "../../cluster/tasks/mesos-sources.ts";
import { fetchMesosFlags } from "../../inventory/adapters/mesos/flags.ts";
import { queryMesosJson } from "../../inventory/adapters/mesos/query.ts";
import { watchDirectory } from "../../inventory/adapters/watch-directory.ts";
import { messageOf } from "../../lib/error.ts";
import { startController } from "../../lib/scheduling/controller.ts";
import { findWrongFlags } from "./check.ts";
import { syncLinks } from "./links.ts";
import { WRONG_FLAGS, type WrongFlag } from "./rules.ts";

const INTERVAL_MS = 5000;
const VERSION_RESPONSE = v.object({ get_version: v.object({ version_info: v.object({ version: v.string() }) }) });

export function startMesosSetup(context: FeatureContext): RunningFeature {
  const { config, files, clock, random, log, retries } = context;
  const caller = createMesosCaller(config, files, clock);
  const stop = new AbortController();
  let wrong: readonly WrongFlag[] = [];

  const updateLinks = (): void => void retries.attempt("link the CNI files for Mesos", () => syncLinks(context));
  /** The last release of Apache Mesos is 1.11. */
  const isApacheMesos = async (): Promise<boolean> => {
    const server = { caller, base: new URL(config.mesos_agent).origin, signal: stop.signal };
    const response = v.safeParse(VERSION_RESPONSE, await queryMesosJson(server, "GET_VERSION").catch(() => undefined));
    return response.success && Bun.semver.satisfies(response.output.get_version.version_info.version, "<1.12");
  };
  const checkFlags = async (): Promise<void> => {
    const found = findWrongFlags(await fetchMesosFlags(caller, config.mesos_agent, stop.signal), context);
    const isExempt = found.some(({ isClusterdOnly }) => isClusterdOnly) && (await isApacheMesos());
    const before = wrong;
    wrong = found.filter(({ isClusterdOnly }) => !(isExempt && isClusterdOnly));
    if (!Bun.deepEquals(before, wrong)) context.notifyStateChanged();
  };

  // Mesos does not start without the directory, so it must exist when `join` returns.
  updateLinks();
  files.makeDirectory(config.cni_dir);
  context.own(watchDirectory(config.cni_dir, updateLinks));
  startController(clock, {
    name: "mesos-setup",
    async run() {
      updateLinks();
      // The task source reports a Mesos agent that is down, and `mesos-flags-refused` reports a refusal.
      await checkFlags().catch((error) => log.debug("Mesos flags not checked", { problem: messageOf(error) }));
    },
    pace: INTERVAL_MS,
    minGapMs: 1000,
    random,
  });
  return { state: WRONG_FLAGS.provide(() => wrong), overlayApplied: updateLinks, stop: () => stop.abort() };
}

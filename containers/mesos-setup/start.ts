import * as v from "valibot";
import type { FeatureContext, RunningFeature } from "../../agent/feature.ts";
import { listListeningSockets } from "../../agent/host/socket-table.ts";
import { createMesosCaller } from "../../inventory/adapters/mesos/create.ts";
import type { MesosFlags } from "../../inventory/adapters/mesos/flags.ts";
import { queryMesosJson } from "../../inventory/adapters/mesos/query.ts";
import { watchDirectory } from "../../inventory/adapters/watch-directory.ts";
import { formatIp } from "../../lib/address.ts";
import { DEFAULT_MESOS_AGENT_PORT } from "../../lib/dcos/mesos-agent-port.ts";
import { profileOf } from "../../lib/dcos/profile.ts";
import { formatHostPort } from "../../lib/net/endpoint.ts";
import { startController } from "../../lib/scheduling/controller.ts";
import { findWrongFlags } from "./check.ts";
import { type FlagsReply, requestFlags } from "./flags.ts";
import { syncLinks } from "./links.ts";
import { WRONG_FLAGS, type WrongFlag } from "./rules.ts";

/** The flags change only when Mesos restarts, but must be known before it starts the next task. */
const POLL_INTERVAL_MS = 2000;
/** Applies while `mesos_agent` is empty. */
const SEARCH_INTERVAL_MS = 10_000;
const VERSION_RESPONSE = v.object({ get_version: v.object({ version_info: v.object({ version: v.string() }) }) });

export function startMesosSetup(context: FeatureContext): RunningFeature {
  const { config, files, clock, random, log, retries } = context;
  // Any user can listen on the default port, so only a configured Mesos agent gets the token.
  const caller = createMesosCaller(
    { ...config, ...(config.mesos_agent === "" && { mesos_token_file: "" }) },
    files,
    clock,
  );
  const stop = new AbortController();
  // A migration sets up the Mesos agent of a DC/OS host itself.
  const isSetUpByGuide = !profileOf(config).hasDcosServices;
  let wrong: readonly WrongFlag[] = [];
  let announced: FlagsReply | undefined;

  const updateLinks = (): void => {
    if (isSetUpByGuide) void retries.attempt("link the CNI files for Mesos", () => syncLinks(context));
  };
  /** The last release of Apache Mesos is 1.11. */
  const isApacheMesos = async (url: string): Promise<boolean> => {
    const server = { caller, base: new URL(url).origin, signal: stop.signal };
    const response = v.safeParse(VERSION_RESPONSE, await queryMesosJson(server, "GET_VERSION").catch(() => undefined));
    return response.success && Bun.semver.satisfies(response.output.get_version.version_info.version, "<1.12");
  };
  const checkFlags = async (flags: MesosFlags, url: string): Promise<void> => {
    const found = findWrongFlags(flags, context);
    const isExempt = found.some(({ isClusterdOnly }) => isClusterdOnly) && (await isApacheMesos(url));
    const before = wrong;
    wrong = found.filter(({ isClusterdOnly }) => !(isExempt && isClusterdOnly));
    if (!Bun.deepEquals(before, wrong)) context.notifyStateChanged();
  };
  const poll = async (): Promise<void> => {
    updateLinks();
    const url = config.mesos_agent || (isSetUpByGuide ? findLocalMesosAgent(context) : undefined);
    // Without a Mesos agent, no flag is wrong.
    if (url === undefined) return checkFlags(new Map(), "");
    const reply = await requestFlags(caller, url, stop.signal);
    if (stop.signal.aborted) return;
    if (url === config.mesos_agent && !Bun.deepEquals(reply, announced)) context.announce("mesosFlagsRead", reply);
    announced = reply;
    // The task source reports a Mesos agent that is down, and `mesos-flags-refused` reports a refusal.
    if (reply.flags === undefined) log.debug("cannot read the Mesos agent's flags", { problem: reply.problem });
    else if (isSetUpByGuide) await checkFlags(reply.flags, url);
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
    pace: config.mesos_agent === "" ? SEARCH_INTERVAL_MS : POLL_INTERVAL_MS,
    minGapMs: 1000,
    random,
    finding: { retries, operation: "check the Mesos agent's flags" },
  });
  return { state: WRONG_FLAGS.provide(() => wrong), overlayApplied: updateLinks, stop: () => stop.abort() };
}

/** Returns the URL of a server that listens on the Mesos agent's default port. */
function findLocalMesosAgent({ kernel }: FeatureContext): string | undefined {
  const sockets = kernel.enter(listListeningSockets);
  const { ip } = sockets.find(({ protocol, port }) => protocol === "tcp" && port === DEFAULT_MESOS_AGENT_PORT) ?? {};
  return ip && `http://${formatHostPort(ip.value === 0n ? "127.0.0.1" : formatIp(ip), DEFAULT_MESOS_AGENT_PORT)}`;
}

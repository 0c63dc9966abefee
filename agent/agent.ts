import type { AgentEnvironment, Feature, StopReason } from "./feature.ts";
import { Lifecycle } from "./lifecycle.ts";
import { holdRunDir, recordPid } from "./run-dir.ts";

export interface Agent {
  reload(): Promise<void>;
  stop(reason: StopReason): Promise<void>;
}

/** Starts the agent. Throws a NetError if a setting is invalid or another agent uses the run directory. */
export async function startAgent(
  environment: AgentEnvironment,
  features: readonly Feature[],
  beforeReady?: () => void,
): Promise<Agent> {
  const { config, files, log, retries } = environment;
  // Take the lock first, so that a second agent cannot touch the sockets and resources of a running agent.
  const lock = holdRunDir(files, config.run_dir, process.pid, {
    tried: `start an agent in ${config.run_dir}`,
    remedy: "stop the running agent first, or choose a different run directory with --run-dir",
  });
  const lifecycle = new Lifecycle(features, environment);
  try {
    // The lock does without the PID file if the run directory is full.
    await retries.attempt("write the PID file", () => recordPid(files, config.run_dir, process.pid));
    await lifecycle.start(beforeReady);
  } catch (error) {
    lock.release();
    throw error;
  }
  return {
    reload() {
      log.info("told to reload");
      return lifecycle.reload();
    },
    async stop(reason) {
      await lifecycle.stop(reason);
      lock.release();
      log.info("agent stopped");
    },
  };
}

/** Runs the agent until it receives SIGTERM, SIGINT or SIGUSR1. */
export async function runAgent(environment: AgentEnvironment, features: readonly Feature[]): Promise<void> {
  const started = Promise.withResolvers<Agent>();
  const stopRequested = Promise.withResolvers<StopReason>();
  // Without a handler, SIGHUP would kill the process during startup.
  process.on("SIGHUP", () => void started.promise.then((agent) => agent.reload()));
  // The stop signals kill an agent that is still waiting for the network. Once its status is visible, it stops cleanly.
  const agent = await startAgent(environment, features, () => {
    process.once("SIGTERM", () => stopRequested.resolve("restart"));
    process.once("SIGINT", () => stopRequested.resolve("restart"));
    process.once("SIGUSR1", () => stopRequested.resolve("leave"));
  });
  started.resolve(agent);
  await agent.stop(await stopRequested.promise);
}

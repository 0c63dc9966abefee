import { dockerSource } from "../facts/sources/docker.ts";
import { dockerEngine } from "../facts/sources/docker-engine.ts";
import { fileSource } from "../facts/sources/file.ts";
import { watchDirectory } from "../facts/sources/file-watch.ts";
import type { Source } from "../facts/sources/source.ts";
import { mesosAgentSource, mesosMasterSource } from "./mesos-sources.ts";
import { type SourceOptions, TaskSources, type TaskSourcesOptions } from "./task-sources.ts";

/** Timeout for Docker Engine API requests. */
const DOCKER_LIMIT_MS = 10_000;

/** Task source factories. Each returns undefined if its source is disabled. */
const SOURCES: readonly ((options: SourceOptions) => Source | undefined)[] = [
  ({ config, agent, files, clock, random }) =>
    config.task_dir === ""
      ? undefined
      : fileSource({ directory: config.task_dir, agent, files, watch: watchDirectory, clock, random }),
  ({ config, agent, clock, random }) =>
    config.docker_tasks === "on"
      ? dockerSource({ engine: dockerEngine(config.docker_socket, DOCKER_LIMIT_MS), agent, clock, random })
      : undefined,
  mesosAgentSource,
  mesosMasterSource,
];

/** Creates the enabled task sources. Throws a NetError `invalid` for invalid settings. */
export function taskSources(
  options: Omit<SourceOptions, "hearsMaster"> & Omit<TaskSourcesOptions, "sources">,
): TaskSources {
  const hearsMaster = (): boolean => options.member.view.hasLiveMaster();
  return new TaskSources({ ...options, sources: SOURCES.flatMap((make) => make({ ...options, hearsMaster }) ?? []) });
}

import { createDockerDetector } from "../../lib/clients/docker-presence.ts";
import { profileOf } from "../../lib/dcos/profile.ts";
import { recordDirectory } from "../../lib/host/container-records.ts";
import { CniSource } from "../adapters/cni/source.ts";
import { createDockerEngine } from "../adapters/docker/engine.ts";
import type { PreviousReports } from "../adapters/docker/labels.ts";
import { DockerSource } from "../adapters/docker/source.ts";
import { PODMAN_FRAMEWORK } from "../adapters/file/podman-files.ts";
import { FileSource } from "../adapters/file/source.ts";
import { createMesosAgentSource, createMesosMasterSource } from "../adapters/mesos/create.ts";
import { NomadSource } from "../adapters/nomad/source.ts";
import { LabeledSource } from "../adapters/podman/labeled-source.ts";
import { describePodmanSocket } from "../adapters/podman/socket.ts";
import { PodmanSource } from "../adapters/podman/source.ts";
import type { Source } from "../adapters/source.ts";
import { watchDirectory } from "../adapters/watch-directory.ts";
import { findSource } from "../task.ts";
import { type SourceOptions, TaskSources, type TaskSourcesOptions } from "./sources.ts";

/** Timeout for Docker Engine API requests. */
const DOCKER_TIMEOUT_MS = 10_000;

/** The CNI source passes records to the Nomad source, and the Docker source reads its allocations. */
type FactoryOptions = SourceOptions & { readonly nomad: NomadSource; readonly reported: PreviousReports };

/** Task source factories. Each returns undefined if its source is disabled. */
const SOURCES: readonly ((options: FactoryOptions) => Source | undefined)[] = [
  ({ config, agent, bootId, files, clock, random, reported }) =>
    config.task_dir === ""
      ? undefined
      : new FileSource({
          directory: config.task_dir,
          previous: reported.tasks.filter(
            (task) => findSource(task) === "file" && task.framework.name !== PODMAN_FRAMEWORK,
          ),
          agent,
          bootId,
          files,
          watch: watchDirectory,
          clock,
          random,
        }),
  ({
    config,
    agent,
    files,
    overlays,
    findLocalPorts,
    foreignProjects,
    clock,
    random,
    hasMasterStream,
    nomad,
    reported,
  }) =>
    config.docker_tasks === "on"
      ? new DockerSource({
          engine: createDockerEngine(config.docker_socket, DOCKER_TIMEOUT_MS, reported),
          isInstalled: createDockerDetector(config.docker_socket),
          files,
          agent,
          overlays,
          findLocalPorts,
          foreignProjects,
          allocations: nomad,
          hasEndpoints: profileOf(config).containers,
          followsMesos: () => config.mesos_agent !== "" || hasMasterStream(),
          clock,
          random,
        })
      : undefined,
  ({ config, files, clock, random, nomad }) =>
    !profileOf(config).containers
      ? undefined
      : new CniSource({
          directory: recordDirectory(config.run_dir),
          files,
          watch: watchDirectory,
          onAllocations: (records) => nomad.setRecords(records),
          clock,
          random,
        }),
  ({ nomad }) => nomad,
  createMesosAgentSource,
  createMesosMasterSource,
];

/** Creates the enabled task sources. Throws a NetError `invalid` for invalid settings. */
export function createTaskSources(
  options: Omit<SourceOptions, "hasMasterStream"> & Omit<TaskSourcesOptions, "sources">,
): TaskSources {
  const assumesRouted = options.config.task_reach === "declared";
  // In the DC/OS mode, the backends must be those of the hosts that still run the DC/OS daemon.
  const prefersOverlays = !assumesRouted && !profileOf(options.config).matchesDaemon;
  options.member.view.setReach({ assumesRouted, prefersOverlays });
  const hasMasterStream = (): boolean => options.member.view.hasLiveMaster();
  const { member, previousBoot } = options;
  // No allocation or container outlives a reboot.
  const listOwn = () => member.view.ownedBy(member.id, "workload").map(({ body }) => body);
  const listPrevious = () => (previousBoot ? [] : listOwn().flatMap(({ tasks }) => tasks));
  const nomad = new NomadSource({ ...options, listPrevious });
  if (!profileOf(options.config).containers) nomad.setRecords([]);
  const containers = listOwn().flatMap(({ container }) => container ?? []);
  const reported = {
    tasks: [...listPrevious(), ...(previousBoot?.reports.tasks ?? [])],
    containers: [...containers, ...(previousBoot?.reports.containers ?? [])],
  };
  const sources = SOURCES.flatMap((make) => make({ ...options, hasMasterStream, nomad, reported }) ?? []);
  const { config } = options;
  if (config.docker_tasks === "off" || !profileOf(config).containers) return new TaskSources({ ...options, sources });
  const podman = new PodmanSource({
    ...options,
    engine: createDockerEngine(config.podman_socket, DOCKER_TIMEOUT_MS, reported),
    socket: describePodmanSocket(config.podman_socket, config.docker_socket),
    previous: { tasks: listPrevious(), containers: previousBoot ? [] : containers },
  });
  const addLabels = (source: Source): Source =>
    source instanceof FileSource || source instanceof CniSource ? new LabeledSource(source, podman) : source;
  return new TaskSources({ ...options, sources: [podman, ...sources.map(addLabels)] });
}

import { accessSync, constants, existsSync, realpathSync, statfsSync, statSync } from "node:fs";
import { basename, dirname } from "node:path";
import { followLink } from "../../agent/host/operator-file.ts";
import { listBoundSockets } from "../../agent/host/socket-table.ts";
import { findAgent } from "../../agent/run-dir.ts";
import { OWN_PLUGINS } from "../../containers/cni-install.ts";
import { messageOf } from "../../lib/error.ts";
import type { Files } from "../../lib/storage/files.ts";
import { AGENT_UNIT, DCOS_UNIT, UNIT_DIRECTORY } from "../host/migration.ts";
import { PUBLISHER_API_PORT, PUBLISHER_UNIT } from "../host/publisher.ts";
import { INSTALLED_EXECUTABLE } from "./executable.ts";
import type { PlanIssue } from "./mode.ts";
import { AGENT_PATHS, hasOverlay } from "./settings.ts";
import type { MigrationHost, Survey } from "./survey.ts";
import { isSwitched } from "./switch.ts";
import {
  canReplaceDaemon,
  DROP_IN_NAME,
  findDaemonCommand,
  leavesPublisherPort,
  MODULES_FILE,
  readDaemonDefinition,
} from "./unit-files.ts";

type PlanHost = Pick<MigrationHost, "files" | "units" | "configFile" | "plugins">;

/** Space for the journal, the settings and the unit files. */
const SMALL_FILES_BYTES = 1 << 20;

/** Describes the changes that the steps make. */
export function describeChanges(found: Survey, host: PlanHost): string[] {
  const { mode, config } = found;
  const files = [
    host.configFile,
    ...(storesOverlays(found) ? [AGENT_PATHS.network] : []),
    ...(mode === "full" && config.l4lb === "ipvs" ? [MODULES_FILE] : []),
  ];
  const keepsUnit = `keep the preparation steps of ${DCOS_UNIT}, but run them without the DC/OS daemon`;
  return [
    ...(mode === "dcos" ? [`install this executable as ${INSTALLED_EXECUTABLE}`] : []),
    `write ${files.join(", ")}`,
    ...(storesOverlays(found) ? ["import any missing DC/OS allocations into the overlay store"] : []),
    ...(hasPlugins(found) ? [`install ${OWN_PLUGINS.join(", ")} into ${host.plugins}`] : []),
    ...(found.journal?.isOutdated ? ["start the DC/OS watchdog and resolv.conf generator again"] : []),
    ...(mode === "dcos"
      ? [`run the agent in ${DCOS_UNIT} in place of the DC/OS daemon`]
      : [
          canReplaceDaemon(host) ? keepsUnit : `stop ${DCOS_UNIT}, and prevent it from starting`,
          `start ${AGENT_UNIT}`,
        ]),
    ...(hasPublisher(found, host) ? [`run the DC/OS daemon in ${PUBLISHER_UNIT}, for unmigrated hosts`] : []),
  ];
}

/** Lists the shortcomings that the host will have after the steps. */
export function findStepLimits(found: Survey, host: PlanHost): PlanIssue[] {
  const limits: PlanIssue[] = [];
  if (found.mode === "full" && !canReplaceDaemon(host)) {
    limits.push({
      what: `the definition of ${DCOS_UNIT} is unreadable, so the unit stays stopped and DC/OS reports it as unhealthy`,
      remedy: `make sure that \`systemctl cat ${DCOS_UNIT}\` shows its ExecStart line`,
    });
  }
  if (found.config.dcos_publisher === "on" && !hasPublisher(found, host)) {
    const reason = leavesPublisherPort(found.config)
      ? `the command of ${DCOS_UNIT} is unknown`
      : `the agent's gossip_port ${found.config.gossip_port} is the DC/OS daemon's port`;
    limits.push({
      what: `this host gets no publisher, because ${reason}; unmigrated hosts will not discover its tasks`,
      remedy: "migrate the remaining hosts in quick succession, and the leading Mesos master last",
    });
  }
  return limits;
}

/** Lists the conditions under which a step would fail. */
export function findStepObstacles(found: Survey, host: PlanHost): PlanIssue[] {
  return [...checkUnits(found, host), ...checkPaths(found, host), ...checkPorts(found, host)];
}

function storesOverlays({ node }: Survey): boolean {
  return node.role === "master" && hasOverlay(node);
}

function hasPlugins({ mode, node }: Survey): boolean {
  return mode === "full" && node.role === "agent";
}

function hasPublisher({ config }: Survey, { units }: PlanHost): boolean {
  return leavesPublisherPort(config) && findDaemonCommand(readDaemonDefinition(units)) !== undefined;
}

function* checkUnits(found: Survey, host: PlanHost): Generator<PlanIssue> {
  const { units, files } = host;
  const needed = [DCOS_UNIT, ...(found.mode === "full" ? [AGENT_UNIT] : [])];
  for (const unit of [...needed, ...(hasPublisher(found, host) ? [PUBLISHER_UNIT] : [])]) {
    if (units.isMasked(unit)) yield { what: `${unit} is masked`, remedy: `run \`systemctl unmask ${unit}\`` };
    else if (needed.includes(unit) && !units.exists(unit)) {
      const remedy = unit === AGENT_UNIT ? "install dcos-net with its systemd unit" : "repair the DC/OS installation";
      yield { what: `${unit} is not installed`, remedy };
    }
  }
  const override = readDaemonDefinition(units).find(
    ({ key, file }) => key === "ExecStart" && file.endsWith(".conf") && basename(file) > DROP_IN_NAME,
  );
  if (override !== undefined) {
    yield {
      what: `${override.file} would override the command that the migration sets`,
      remedy: `rename the file so that it sorts before ${DROP_IN_NAME}`,
    };
  }
  const agent = isSwitched(files) ? undefined : findAgent(files, found.config.run_dir);
  if (agent !== undefined && found.journal === undefined && !units.isActive(AGENT_UNIT))
    yield { what: `an agent is already running as process ${agent}`, remedy: "stop that agent" };
}

function* checkPaths(found: Survey, host: PlanHost): Generator<PlanIssue> {
  const { mode, config } = found;
  if (!/^[\w./+@:-]+$/.test(host.configFile + config.state_dir)) {
    yield {
      what: `a systemd unit cannot refer to ${host.configFile} or ${config.state_dir}`,
      remedy: "use paths without spaces and special characters",
    };
  }
  for (const program of ["/usr/bin/env", "/bin/sh", "/bin/sleep"].filter((path) => !existsSync(path)))
    yield { what: `${program} does not exist`, remedy: "install the program" };
  const programs = [
    ...(mode === "dcos" ? [dirname(INSTALLED_EXECUTABLE)] : []),
    ...(hasPlugins(found) ? [host.plugins] : []),
  ];
  const directories = new Set([
    ...programs,
    ...[dirname(followLink(host.configFile)), config.state_dir, config.run_dir, UNIT_DIRECTORY],
    ...(storesOverlays(found) ? [dirname(AGENT_PATHS.network)] : []),
    ...(hasPlugins(found) ? [config.cni_dir] : []),
    ...(mode === "full" && config.l4lb === "ipvs" ? [dirname(MODULES_FILE)] : []),
  ]);
  for (const directory of directories) {
    const problem = findDirectoryProblem(host.files, directory, programs.includes(directory));
    if (problem !== undefined) yield problem;
  }
}

/** Checks that files can be created in a directory, which need not exist yet. */
export function findDirectoryProblem(files: Files, directory: string, holdsProgram: boolean): PlanIssue | undefined {
  let existing = directory;
  while (!existsSync(existing)) existing = dirname(existing);
  try {
    if (!statSync(existing).isDirectory()) throw new Error(`${existing} is not a directory`);
    accessSync(existing, constants.W_OK);
  } catch (error) {
    return { what: `cannot write to ${directory} (${messageOf(error)})`, remedy: "make the directory writable" };
  }
  const { bfree, bsize, blocks, ffree, files: inodes } = statfsSync(existing);
  const needed = SMALL_FILES_BYTES + (holdsProgram ? statSync(process.execPath).size : 0);
  // Some file systems have no limits, and report a total of zero.
  if ((blocks > 0 && bfree * bsize < needed) || (inodes > 0 && ffree === 0)) {
    const remedy = `free at least ${Math.ceil(needed / 2 ** 20)} MiB and some inodes`;
    return { what: `the file system of ${directory} is full`, remedy };
  }
  if (holdsProgram && readMountOptions(files, realpathSync(existing)).includes("noexec"))
    return { what: `the file system of ${directory} is mounted with noexec`, remedy: "remount it with exec" };
  return undefined;
}

/** Returns the options of the last mount that covers the path (proc_pid_mountinfo(5)). */
function readMountOptions(files: Files, path: string): string[] {
  const mounts = new TextDecoder()
    .decode(files.read("/proc/self/mountinfo"))
    .split("\n")
    .map((line) => line.split(" "))
    .filter(([, , , , point]) => point === "/" || (point !== undefined && `${path}/`.startsWith(`${point}/`)));
  return (
    mounts
      .toSorted((a, b) => (a[4]?.length ?? 0) - (b[4]?.length ?? 0))
      .at(-1)?.[5]
      ?.split(",") ?? []
  );
}

function* checkPorts(found: Survey, host: PlanHost): Generator<PlanIssue> {
  const { config } = found;
  // After the switch, the agent and the publisher use these ports. A leftover agent is stopped before the switch.
  if (isSwitched(host.files) || findAgent(host.files, config.run_dir) !== undefined) return;
  const ports = [
    ...(leavesPublisherPort(config) ? [["tcp", config.gossip_port, "gossip"] as const] : []),
    ["udp", config.gossip_port, "gossip"] as const,
    ...(hasPublisher(found, host) ? [["tcp", PUBLISHER_API_PORT, "the publisher's API"] as const] : []),
  ];
  for (const [protocol, port, purpose] of ports) {
    if (!listBoundSockets(host.files, protocol).some((row) => row.port === port)) continue;
    yield {
      what: `${protocol.toUpperCase()} port ${port} is in use, but is needed for ${purpose}`,
      remedy: `find the program with \`ss -lnp --${protocol} sport = ${port}\`, and stop it`,
    };
  }
}

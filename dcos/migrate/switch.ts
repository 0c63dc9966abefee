import { identifyProcess, isAlive, terminateProcesses } from "../../agent/host/process.ts";
import { executable } from "../../agent/host/self.ts";
import { findAgent } from "../../agent/run-dir.ts";
import { dcosNodeId } from "../../cluster/allocation/dcos-id.ts";
import { HELD_UNITS } from "../../history/migrations/dcos-journal.ts";
import { systemClock } from "../../lib/clock.ts";
import { pollUntil } from "../../lib/scheduling/poll.ts";
import type { Files } from "../../lib/storage/files.ts";
import { AGENT_UNIT, DCOS_UNIT, UNIT_DIRECTORY } from "../host/migration.ts";
import { PUBLISHER_UNIT, PUBLISHER_UNIT_FILE, publisherOffPath } from "../host/publisher.ts";
import { findConvertedDaemon, prepareConversion, prepareReversal, removeConversion } from "./daemon-conversion.ts";
import { handOverDns } from "./dns-handover.ts";
import { INSTALLED_EXECUTABLE } from "./executable.ts";
import { readIpvsSysctls } from "./ipvs-sysctls.ts";
import { releaseNetwork, removeAgentResources } from "./release.ts";
import {
  fetchListedVips,
  type InheritedService,
  listInheritedServices,
  pruneInheritedServices,
} from "./stale-backends.ts";
import type { Report, StepContext, UndoContext } from "./step.ts";
import {
  CONVERTED_PID_FILE,
  canReplaceDaemon,
  dropInPath,
  findDaemonCommand,
  findPackagedExecutable,
  leavesPublisherPort,
  MODULES_FILE,
  readDaemonDefinition,
  renderAgentDropIn,
  renderIdleDropIn,
  renderModules,
  renderOrderingDropIn,
  renderPublisherUnit,
  renderRefusingDropIn,
} from "./unit-files.ts";
import type { Units } from "./units.ts";

/** The DC/OS unit that kills the main process of the DC/OS unit if DNS queries fail twice, a minute apart. */
const WATCHDOG = "dcos-net-watchdog.service";
const LEAVE_TIMEOUT_MS = 20_000;
const KILL_GRACE_MS = 5000;
const POLL_INTERVAL_MS = 20;
const UNIT_POLL_MS = 1000;
/** The DC/OS unit restarts after 5 s, and then runs its preparation steps. */
const MAX_FAILED_POLLS = 12;

/** Returns the drop-in that prevents a unit from starting while the journal exists. */
function holdPath(unit: string): string {
  return `${UNIT_DIRECTORY}/${unit}.d/dcos-net-migrated.conf`;
}

export function isUnitFile(path: string): boolean {
  return path.startsWith(`${UNIT_DIRECTORY}/`) || path === MODULES_FILE;
}

/** Returns true if the DC/OS unit no longer starts the DC/OS daemon. */
export function isSwitched(files: Files): boolean {
  return [dropInPath(DCOS_UNIT), holdPath(DCOS_UNIT)].some((path) => files.stat(path) !== undefined);
}

/** Returns the content of each file that the switch writes, by path. */
export function planUnitFiles({ host, config, journal }: UndoContext): Map<string, string> {
  const { units, configFile } = host;
  const planned = new Map<string, string>();
  const publisher = planPublisher({ host, config });
  if (publisher !== undefined) planned.set(PUBLISHER_UNIT_FILE, publisher);
  if (journal.mode === "dcos") {
    planned.set(dropInPath(AGENT_UNIT), renderRefusingDropIn());
    return planned.set(dropInPath(DCOS_UNIT), renderAgentDropIn({ executable: INSTALLED_EXECUTABLE, configFile }));
  }
  if (config.l4lb === "ipvs") planned.set(MODULES_FILE, renderModules());
  planned.set(dropInPath(AGENT_UNIT), renderOrderingDropIn(configFile));
  if (!canReplaceDaemon(host))
    return planned.set(holdPath(DCOS_UNIT), `[Unit]\nConditionPathExists=!${journal.path}\n`);
  const invocation = { executable: findPackagedExecutable(units) ?? executable(), configFile };
  return planned.set(dropInPath(DCOS_UNIT), renderIdleDropIn(invocation));
}

/** Returns the publisher's unit file, or undefined if this host cannot have a publisher. */
export function planPublisher({ host, config }: Omit<UndoContext, "journal">): string | undefined {
  const definition = readDaemonDefinition(host.units);
  const command = findDaemonCommand(definition);
  if (command === undefined || !leavesPublisherPort(config)) return undefined;
  return renderPublisherUnit(definition, command, config.state_dir);
}

export function hasOutdatedUnitFiles(context: UndoContext): boolean {
  const read = (path: string): string => new TextDecoder().decode(context.host.files.read(path));
  return [...planUnitFiles(context)].some(([path, text]) => read(path) !== text);
}

/** Starts the watchdog and the resolv.conf generator on a host whose journal was converted. */
export async function releaseWatchers({ host: { files, units }, journal }: UndoContext): Promise<void> {
  for (const unit of HELD_UNITS) files.remove(holdPath(unit));
  journal.removeDirectories();
  await units.reload();
  for (const unit of HELD_UNITS) if (units.exists(unit) && !units.isMasked(unit)) await units.control("start", unit);
}

/** Replaces the DC/OS daemon with the agent. If the agent is already running, restarts it. */
export async function switchToAgent(context: StepContext, report: Report): Promise<void> {
  const { host, config, journal } = context;
  const { files, units } = host;
  const isFull = journal.mode === "full";
  const planned = planUnitFiles(context);
  const isHeld = planned.has(holdPath(DCOS_UNIT));
  const isAgentRunning = findAgent(files, config.run_dir) !== undefined;
  const wasAgentEnabled = isFull ? (journal.notes.wasAgentEnabled ?? units.isEnabled(AGENT_UNIT)) : undefined;
  const sysctls = journal.notes.sysctls ?? readIpvsSysctls(host.kernel, !isFull);
  await journal.note({ switched: true, wasAgentEnabled, sysctls });
  const hasPublisher = planned.has(PUBLISHER_UNIT_FILE);
  if (!hasPublisher && files.stat(PUBLISHER_UNIT_FILE) !== undefined) await removePublisher(context, report);
  const previousPublisher = new TextDecoder().decode(files.read(PUBLISHER_UNIT_FILE));
  // Enable the agent first, so that a host that reboots now has a DNS server.
  if (isFull) await units.control("enable", AGENT_UNIT);
  for (const [path, text] of planned) await journal.replace(path, text, 0o644);
  if (!isHeld) files.remove(holdPath(DCOS_UNIT));
  // An interrupted `undo` may have left a drop-in that starts the daemon.
  removeConversion(files);
  const conversion = hasPublisher && config.dcos_publisher === "on" ? prepareConversion(host) : undefined;
  await units.reload();
  await resetWatchdog(context);
  const stopDaemon = async (): Promise<void> => {
    if (isHeld) return units.stop(DCOS_UNIT);
    // The daemon must not shut down gracefully: DC/OS never lets it, and its kernel state must stay. If this command is
    // killed now, systemd restarts the unit with the new command.
    // With the drop-in, systemd leaves the daemon's other processes running. Only a converted daemon must survive.
    const target = files.stat(CONVERTED_PID_FILE) === undefined ? "all" : "main";
    if (conversion === undefined) await units.kill(DCOS_UNIT, target);
    await units.control("restart", DCOS_UNIT, "--no-block");
  };
  const startPublisher = async (): Promise<void> => {
    const hasChanged = previousPublisher !== "" && previousPublisher !== planned.get(PUBLISHER_UNIT_FILE);
    if (hasPublisher) await units.control(hasChanged ? "restart" : "start", PUBLISHER_UNIT, "--no-block");
  };
  if (isAgentRunning) {
    // The DNS process answers while the agent restarts.
    if (isFull) await stopDaemon();
    await units.control("restart", isFull ? AGENT_UNIT : DCOS_UNIT);
    await startPublisher();
  } else {
    await handOverDns(files, config, "agent", async () => {
      await stopDaemon();
      if (isFull) await units.control("start", AGENT_UNIT, "--no-block");
      await startPublisher();
      await conversion?.finished();
    });
  }
  if (removeConversion(files)) await units.reload();
}

/** Replaces the agent with the DC/OS daemon. */
export async function switchToDaemon(context: UndoContext, report: Report): Promise<void> {
  const { host, config, journal } = context;
  const { files, units } = host;
  const isFull = journal.mode === "full";
  const converted = findConvertedDaemon(files);
  const restoreUnits = async (): Promise<void> => {
    // Without this file, stopping the publisher's unit does not kill the converted daemon.
    files.remove(CONVERTED_PID_FILE);
    await removePublisher(context, report);
    await journal.restore(() => false, report, isUnitFile);
    files.remove(holdPath(DCOS_UNIT));
    removeConversion(files);
    if (converted !== undefined) prepareReversal(host, converted);
    await units.reload();
    if (journal.notes.wasAgentEnabled === false && units.exists(AGENT_UNIT)) await units.control("disable", AGENT_UNIT);
  };
  if (files.stat(publisherOffPath(config.state_dir)) !== undefined) {
    report("warning: the publishers are off, so the DC/OS daemon will get no updates about other hosts' tasks");
    report("to start the publishers, run `dcos-net migrate finish --undo` on a migrated host");
  }
  const wasAgentDown = isSwitched(files) && findAgent(files, config.run_dir) === undefined;
  await resetWatchdog(context);
  /** The services that have not been pruned yet. */
  let inherited: InheritedService[] = [];
  const prune = (isConverged: boolean): Promise<void> => {
    const fetchVips = () => fetchListedVips(config);
    const options = { kernel: host.kernel, address: config.advertise_address, fetchVips, isConverged, report };
    return pruneInheritedServices(inherited.splice(0), options);
  };
  const startDaemon = async (): Promise<void> => {
    // From here on, any restart of the DC/OS unit starts the daemon, even if this command is killed.
    await restoreUnits();
    await stopAgent(context);
    if (isFull) await units.stop(AGENT_UNIT);
    await releaseNetwork(context, wasAgentDown);
    inherited = listInheritedServices(host.kernel);
    await units.control("restart", DCOS_UNIT);
    if (converted !== undefined && isAlive(converted)) await prune(true);
    if (removeConversion(files)) await units.reload();
  };
  const isServed = await handOverDns(files, config, "daemon", startDaemon, watchForFailure(units, DCOS_UNIT));
  if (!isServed) report(`the DC/OS daemon does not answer DNS queries yet; see journalctl -u ${DCOS_UNIT}`);
  if (wasAgentDown) {
    const command = `dcos-net node forget ${dcosNodeId(config.advertise_address)}`;
    report(`the agent was not running and could not announce its departure; run \`${command}\` on a migrated host`);
  }
  await removeAgentResources(context, report);
  await prune(false);
  await journal.note({ switched: false });
}

/** Returns a function for frequent calls that returns true once the unit has been down for longer than a restart. */
function watchForFailure(units: Units, unit: string): () => boolean {
  let [nextCheck, failures] = [0, 0];
  return () => {
    if (performance.now() >= nextCheck) {
      failures = units.isActive(unit) ? 0 : failures + 1;
      nextCheck = performance.now() + UNIT_POLL_MS;
    }
    return failures >= MAX_FAILED_POLLS;
  };
}

async function removePublisher({ host, config, journal }: UndoContext, report: Report): Promise<void> {
  await host.units.stop(PUBLISHER_UNIT);
  await journal.restore(
    () => false,
    report,
    (path) => path === PUBLISHER_UNIT_FILE,
  );
  for (const path of [publisherOffPath(config.state_dir), CONVERTED_PID_FILE]) host.files.remove(path);
}

/** Makes the watchdog forget an earlier failed check, so that it cannot kill the next server while that one starts. */
async function resetWatchdog({ host: { units } }: UndoContext): Promise<void> {
  if (units.isActive(WATCHDOG)) await units.control("try-restart", WATCHDOG);
}

/** Stops the agent with SIGUSR1, so that it announces its departure and ends the DNS process. */
async function stopAgent({ host: { files }, config }: UndoContext): Promise<void> {
  const pid = findAgent(files, config.run_dir);
  const agent = pid === undefined ? undefined : identifyProcess(pid);
  if (agent === undefined) return;
  process.kill(agent.pid, "SIGUSR1");
  await pollUntil(systemClock, LEAVE_TIMEOUT_MS, () => !isAlive(agent), { fixedMs: POLL_INTERVAL_MS });
  await terminateProcesses(() => (isAlive(agent) ? [agent] : []), KILL_GRACE_MS);
}

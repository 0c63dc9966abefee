import { formatCount } from "../../agent/cli/output.ts";
import type { MigrationMode } from "../../agent/config/dcos.ts";
import type { Role } from "../../agent/config/node.ts";
import { formatIp, formatPrefix } from "../../lib/address.ts";
import type { KeyOutcome } from "./dcos-keys.ts";
import { MODE_NAMES, type PlanIssue } from "./mode.ts";
import { type GivenSettings, hasOverlay } from "./settings.ts";
import { describeChanges, findStepLimits, findStepObstacles } from "./step-plan.ts";
import { isComplete } from "./steps.ts";
import { findOwnRecord, type MigrationHost, type Survey } from "./survey.ts";

/** The effects of migrating this host. */
export interface MigrationPlan {
  readonly role: Role;
  readonly address: string;
  readonly mode: MigrationMode;
  /** Why the mode was chosen. */
  readonly modeReason: string;
  /** Resources that the agent adopts unchanged. */
  readonly keeps: readonly string[];
  readonly changes: readonly string[];
  /** Features that cannot be migrated, or not immediately. */
  readonly limits: readonly PlanIssue[];
  /** Problems that prevent the migration from starting. */
  readonly obstacles: readonly PlanIssue[];
  /** What becomes of each key in the DC/OS network configuration. */
  readonly configuration: readonly KeyOutcome[];
  readonly settings: GivenSettings;
  readonly stage: "not begun" | "begun" | "done";
}

export function planMigration(
  found: Survey,
  host: Pick<MigrationHost, "files" | "units" | "configFile" | "plugins">,
): MigrationPlan {
  const { node, mode, modeReason, keys, settings, journal } = found;
  const stage = journal === undefined ? "not begun" : isComplete(journal) ? "done" : "begun";
  return {
    role: node.role,
    address: node.address,
    mode,
    modeReason,
    keeps: listKeptResources(found),
    changes: stage === "done" ? [] : describeChanges(found, host),
    limits: [...listLimitations(found), ...[found.secretWarning ?? []].flat(), ...findStepLimits(found, host)],
    obstacles: [...obstacles(found, host), ...findStepObstacles(found, host)],
    configuration: keys,
    settings,
    stage,
  };
}

function listKeptResources(found: Survey): string[] {
  const { liveState, node, mode, allocations } = found;
  const record = findOwnRecord(found);
  const subnets = [...(record?.subnets ?? [])].flatMap(([name, { v4, v6 }]) =>
    [v4, v6].flatMap((subnet) => (subnet === undefined ? [] : `subnet ${formatPrefix(subnet)} of overlay ${name}`)),
  );
  const leases = Object.entries(liveState.leases).filter(([, number]) => number > 0);
  return [
    ...(record === undefined ? [] : [`tunnel endpoint ${formatIp(record.vtep.ip)}, ${record.vtep.mac}`]),
    ...subnets,
    ...liveState.links.map(({ name, addresses }) => `link ${name} with ${addresses.join(" and ") || "no address"}`),
    ...leases.map(
      ([network, number]) => `${formatCount(number, "container")} on network ${network}, with address and ports`,
    ),
    ...(liveState.virtualIps === 0
      ? []
      : [`${formatCount(liveState.virtualIps, "virtual IP")} in IPVS, with their connections`]),
    ...(record === undefined
      ? []
      : [`tunnels to ${formatCount(allocations.records.length - 1, "other node")}, migrated or not`]),
    ...(mode === "dcos" ? ["the bridges, Docker networks, CNI plugins and host ports that Mesos manages"] : []),
    ...(liveState.hostPorts === 0
      ? []
      : [`${formatCount(liveState.hostPorts, "host port")}, until their containers exit`]),
    ...(liveState.resolvers.length === 0
      ? []
      : [`resolv.conf with ${liveState.resolvers.join(", ")}, served by the dcos-net agent`]),
    "the DC/OS watchdog, resolv.conf generator and health checks",
    node.role === "master"
      ? "the daemon's HTTP routes for Admin Router, the DC/OS UI, Telegraf and diagnostics bundles"
      : "the daemon's HTTP routes for Telegraf and diagnostics bundles",
  ];
}

function listLimitations({ dockerNetworks, node, mode, masterError, config, keys, overridden }: Survey): PlanIssue[] {
  const found: PlanIssue[] = keys
    .filter(({ status }) => status === "lost")
    .map(({ key, file, detail }) => ({
      what: `${key} in ${file} is not carried over (${detail})`,
      remedy: "check that you do not depend on it",
    }));
  if (overridden.length > 0) {
    found.push({
      what: `your settings override the values derived from DC/OS for ${overridden.join(", ")}`,
      remedy: "remove a setting to follow the DC/OS configuration",
    });
  }
  if (mode === "full" && dockerNetworks.length > 0) {
    found.push({
      what: `Docker continues to manage network ${dockerNetworks.join(", ")} and its containers`,
      remedy: "no action is required; to use the dcos driver, enable the docker setting once the network is empty",
    });
  }
  if (masterError !== undefined) {
    found.push({
      what: `cannot determine whether a master has been migrated (${masterError})`,
      remedy: "verify that at least one master is migrated",
    });
  }
  if (node.tls && config.mesos_ca_file === "") {
    found.push({
      what: "Mesos uses TLS, but no CA certificates are configured",
      remedy: "set mesos_ca_file to the path of the CA bundle before you migrate",
    });
  }
  return found;
}

function obstacles(found: Survey, { files }: Pick<MigrationHost, "files">): PlanIssue[] {
  const { node, config } = found;
  const obstacles = [...found.obstacles];
  if (hasOverlay(node) && findOwnRecord(found) === undefined) {
    obstacles.push({
      what: `DC/OS has no allocation for node ${node.address}`,
      remedy: "wait for the host to register with Mesos, then rerun this command",
    });
  }
  if (files.stat(config.cluster_secret_file) === undefined) {
    obstacles.push({
      what: `${config.cluster_secret_file} does not exist`,
      remedy:
        "generate the secret once with `mkdir -p /etc/dcos-net; (umask 077; head -c 32 /dev/urandom | base64 " +
        `>${config.cluster_secret_file})\` and copy it to every host`,
    });
  }
  return obstacles;
}

/** Formats the plan for the terminal. */
export function formatPlan(plan: MigrationPlan): string[] {
  const formatIssues = (title: string, list: readonly PlanIssue[]) =>
    list.length === 0 ? [] : [title, ...list.map(({ what, remedy }) => `  ! ${what}: ${remedy}`)];
  return [
    `${plan.role} ${plan.address}, migration ${plan.stage}`,
    `${MODE_NAMES[plan.mode]}, because ${plan.modeReason}`,
    "unchanged:",
    ...plan.keeps.map((line) => `  ${line}`),
    ...(plan.changes.length === 0 ? [] : ["changes:", ...plan.changes.map((line) => `  ${line}`)]),
    ...formatConfiguration(plan.configuration),
    ...formatIssues("warnings:", plan.limits),
    ...formatIssues("blockers:", plan.obstacles),
    ...(plan.stage === "done" ? [] : [plan.obstacles.length === 0 ? "ready: dcos-net migrate apply" : "not ready"]),
  ];
}

/** Lists keys with the same outcome on one line. Keys that are not carried over appear among the warnings. */
function formatConfiguration(keys: readonly KeyOutcome[]): string[] {
  const groups = Map.groupBy(
    keys.filter(({ status }) => status !== "lost"),
    ({ status, detail }) => (status === "carried" ? `carried over to ${detail}` : detail),
  );
  const lines = [...groups].map(([outcome, group]) => `  ${group.map(({ key }) => key).join(", ")}: ${outcome}`);
  return lines.length === 0 ? [] : ["DC/OS configuration:", ...lines];
}

import { OWN_PLUGINS } from "../host/cni-install.ts";
import { formatCount } from "../host/output.ts";
import type { Role } from "../host/settings/node.ts";
import { formatIp, formatPrefix } from "../lib/address.ts";
import { isObject } from "../lib/object.ts";
import { AGENT_PATHS, type GivenSettings } from "./settings.ts";
import { AGENT_UNIT, DCOS_UNIT, isComplete, RESOLV_CONF_UNITS, WATCHDOG } from "./steps.ts";
import { findOwnRecord, type MigrationHost, type Survey } from "./survey.ts";

/** A blocker or limitation with its suggested fix. */
export interface PlanIssue {
  readonly what: string;
  readonly remedy: string;
}

/** The effects of migrating this host. */
export interface MigrationPlan {
  readonly role: Role;
  readonly address: string;
  /** Resources that the agent adopts unchanged. */
  readonly keeps: readonly string[];
  readonly changes: readonly string[];
  /** Features that cannot be migrated, or not immediately. */
  readonly limits: readonly PlanIssue[];
  /** Problems that prevent the migration from starting. */
  readonly obstacles: readonly PlanIssue[];
  readonly settings: GivenSettings;
  readonly stage: "not begun" | "begun" | "done";
}

export function planMigration(
  found: Survey,
  host: Pick<MigrationHost, "files" | "units" | "configFile" | "plugins" | "findUnmetRequirements">,
): MigrationPlan {
  const { node, settings, journal } = found;
  const stage = journal === undefined ? "not begun" : isComplete(journal) ? "done" : "begun";
  return {
    role: node.role,
    address: node.address,
    keeps: listKeptResources(found),
    changes: stage === "done" ? [] : listChanges(found, host),
    limits: listLimitations(found),
    obstacles: obstacles(found, host),
    settings,
    stage,
  };
}

function listKeptResources(found: Survey): string[] {
  const { liveState, node, allocations } = found;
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
    `tunnels to ${formatCount(Math.max(0, allocations.records.length - 1), "other node")}, migrated or not`,
    ...(liveState.hostPorts === 0
      ? []
      : [`${formatCount(liveState.hostPorts, "host port")}, until their containers exit`]),
    ...(liveState.resolvers.length === 0
      ? []
      : [`resolv.conf with ${liveState.resolvers.join(", ")}, served by the dcos-net agent`]),
    ...(node.role === "master"
      ? ["Admin Router's route from /net/ to 127.0.0.1:62080: the API has the same routes"]
      : []),
  ];
}

function listChanges(
  { node }: Survey,
  { configFile, plugins }: Pick<MigrationHost, "configFile" | "plugins">,
): string[] {
  const files = [
    configFile,
    ...(node.role === "master" ? [AGENT_PATHS.network] : []),
    ...(node.token ? [AGENT_PATHS.token] : []),
  ];
  return [
    `write ${files.join(", ")}`,
    ...(node.role === "master"
      ? ["import any missing DC/OS allocations into the overlay store"]
      : [`install ${OWN_PLUGINS.join(", ")} into ${plugins}`]),
    `stop ${[WATCHDOG, ...RESOLV_CONF_UNITS, DCOS_UNIT].join(", ")}, and prevent them from starting`,
    `start ${AGENT_UNIT}`,
  ];
}

function listLimitations({ liveState, dockerNetworks, node, awaited, settings }: Survey): PlanIssue[] {
  const found: PlanIssue[] = [
    {
      what: "unmigrated hosts do not discover tasks that start on migrated hosts",
      remedy: "migrate all hosts in quick succession, and do not start new services until you finish",
    },
  ];
  if (dockerNetworks.length > 0) {
    found.push({
      what: `Docker continues to manage network ${dockerNetworks.join(", ")} and its containers`,
      remedy: "no action is required; to use the dcos driver, enable the docker setting once the network is empty",
    });
  }
  if (liveState.legacyTables.length > 0) {
    found.push({
      what: `iptables-legacy has rules in ${liveState.legacyTables.join(", ")}, which are not removed with their containers`,
      remedy: "reboot to release the host ports of containers that started before the migration",
    });
  }
  if (typeof awaited === "string") {
    found.push({
      what: `cannot determine whether a master has been migrated (${awaited})`,
      remedy: "verify that at least one master is migrated",
    });
  }
  const expiry = node.token === undefined ? undefined : tokenExpiry(node.token);
  if (expiry !== undefined) {
    found.push({
      what: `this host's Mesos token expires at ${expiry} and is not renewed without the DC/OS daemon`,
      remedy: `write SERVICE_AUTH_TOKEN= followed by a new token to ${AGENT_PATHS.token} before the token expires`,
    });
  }
  if (node.tls && !settings.mesos_ca_file) {
    found.push({
      what: "Mesos uses TLS, but no CA certificates are configured",
      remedy: "set mesos_ca_file to the path of the CA bundle before you migrate",
    });
  }
  return found;
}

/** Returns a JSON Web Token's expiry (RFC 7519, claim `exp`), or undefined if it has none or is not a JWT. */
function tokenExpiry(token: string): string | undefined {
  try {
    const claims: unknown = JSON.parse(Buffer.from(token.split(".")[1] ?? "", "base64url").toString());
    const expiry = isObject(claims) ? claims["exp"] : undefined;
    return typeof expiry === "number" && expiry > 0 ? new Date(expiry * 1000).toISOString() : undefined;
  } catch {
    return undefined;
  }
}

function obstacles(
  found: Survey,
  { files, units, findUnmetRequirements }: Pick<MigrationHost, "files" | "units" | "findUnmetRequirements">,
): PlanIssue[] {
  const { node, config, journal } = found;
  // Skip the preflight checks once the migration has started, so that it can always be resumed.
  const obstacles: PlanIssue[] = journal === undefined ? [...findUnmetRequirements()] : [];
  if (findOwnRecord(found) === undefined) {
    obstacles.push({
      what: `DC/OS has no allocation for node ${node.address}`,
      remedy: "wait for the host to register with Mesos, or join it as a new host after the migration",
    });
  }
  if (found.awaited === false) {
    obstacles.push({
      what: "no migrated master is running",
      remedy: "migrate the masters first, and check `systemctl status dcos-net-agent` on each master",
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
  if (!units.exists(AGENT_UNIT)) {
    obstacles.push({ what: `${AGENT_UNIT} is not installed`, remedy: "install dcos-net with its systemd unit" });
  }
  return obstacles;
}

/** Formats the plan for the terminal. */
export function formatPlan(plan: MigrationPlan): string[] {
  const formatIssues = (title: string, list: readonly PlanIssue[]) =>
    list.length === 0 ? [] : [title, ...list.map(({ what, remedy }) => `  ! ${what}: ${remedy}`)];
  return [
    `${plan.role} ${plan.address}, migration ${plan.stage}`,
    "unchanged:",
    ...plan.keeps.map((line) => `  ${line}`),
    ...(plan.changes.length === 0 ? [] : ["changes:", ...plan.changes.map((line) => `  ${line}`)]),
    ...formatIssues("warnings:", plan.limits),
    ...formatIssues("blockers:", plan.obstacles),
    ...(plan.stage === "done" ? [] : [plan.obstacles.length === 0 ? "ready: dcos-net migrate apply" : "not ready"]),
  ];
}

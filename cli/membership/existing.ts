import type { Config } from "../../agent/config/config.ts";
import type { App } from "../../agent/feature.ts";
import { hasUnfinishedLeave } from "../../agent/host/membership-files.ts";
import { definitionPath, readDefinition } from "../../cluster/definition/file.ts";
import { identityKind } from "../../cluster/definition/kinds/identity.ts";
import { readSavedId } from "../../cluster/membership/identity.ts";
import { REMOVAL_NOTICE } from "../../cluster/trust/commands.ts";
import { readSecret } from "../../cluster/trust/secret.ts";
import { formatIp, tryParseIp } from "../../lib/address.ts";
import { profileOf } from "../../lib/dcos/profile.ts";
import { NetError } from "../../lib/error.ts";
import type { Files } from "../../lib/storage/files.ts";
import { findAdvertisedAddress, findPublicAddress } from "./address.ts";
import type { NewHost } from "./new-host.ts";
import { planSettings, readMembership, type SetupRecord } from "./settings-file.ts";
import type { SetupPlan } from "./start.ts";

/** The result of an earlier `init` or `join`, or of a manual setup. */
export interface ExistingSetup {
  readonly record: SetupRecord;
  /** The host, with the settings that apply once {@link remaining} is written. */
  readonly host: NewHost;
  /** Set if the earlier command was interrupted before it wrote the settings. */
  readonly remaining?: SetupPlan;
}

/** Returns undefined unless this host already has the secret of a cluster. */
export function findExistingSetup({ files }: App, host: NewHost): ExistingSetup | undefined {
  const { config, configFile } = host;
  rejectIfLeaving(files, config);
  rejectIfMigrated(config);
  const membership = readMembership(files, config);
  if (config.cluster_secret_file !== "") {
    // Report a missing secret now, instead of starting an agent that fails.
    readSecret(files, config.cluster_secret_file);
    rejectIfRemoved(files, config);
    const isFounder = membership?.settings.role === "master" || (config.role === "master" && config.join === "");
    return { host, record: membership?.setup ?? { command: isFounder ? "init" : "join", isComplete: true } };
  }
  if (membership?.setup?.isComplete !== false) return undefined;
  const { settings, setup: record } = membership;
  const planned = { ...config, ...settings } as Config;
  const required = [planned.cluster_secret_file, ...membership.files.filter((path) => path !== configFile)];
  if (required.some((path) => files.stat(path) === undefined)) return undefined;
  const remaining = { settings: planSettings(files, configFile, settings, {}), others: [], record };
  return { host: { ...host, config: planned }, record, remaining };
}

/** In the DC/OS mode, the agent runs in DC/OS's unit, which `init` and `join` do not manage. */
function rejectIfMigrated(config: Config): void {
  if (profileOf(config).service) return;
  throw new NetError("conflict", {
    tried: "set up this host",
    reason: "the host was migrated from DC/OS and already belongs to a cluster",
    remedy: "to start its agent, run `systemctl start dcos-net`; to roll back, run `dcos-net migrate undo`",
  });
}

/**
 * Throws a NetError if the state directory contains the definition of a previous cluster. The agent would otherwise
 * merge that cluster's allocations, settings and pools into the cluster that it joins.
 */
export function rejectLeftoverDefinition(files: Files, { state_dir: stateDir }: Config): void {
  if (files.stat(definitionPath(stateDir)) === undefined) return;
  throw new NetError("already-exists", {
    tried: "join the cluster",
    reason: `${stateDir} contains the definition of a previous cluster`,
    remedy: "remove the previous state with `dcos-net cleanup --state`, and then repeat the command",
  });
}

/**
 * Throws a NetError if this host was removed from its cluster. The host's containers use addresses that the cluster has
 * released, so the host must leave before it can be set up again.
 */
function rejectIfRemoved(files: Files, config: Config): void {
  if (!isRemoved(files, config, readSavedId(files, config.state_dir))) return;
  throw new NetError("permission", { tried: "resume this host's membership", ...REMOVAL_NOTICE });
}

/** Returns true if this host's copy of the cluster definition records that `node remove` has removed the node. */
export function isRemoved(files: Files, { state_dir: stateDir }: Config, node: string | undefined): boolean {
  return node !== undefined && readDefinition(files, stateDir).get(identityKind, node)?.state === "revoked";
}

/** An unfinished `leave` may have removed any part of the settings and the state. */
function rejectIfLeaving(files: Files, { state_dir: stateDir }: Config): void {
  if (!hasUnfinishedLeave(files, stateDir)) return;
  throw new NetError("conflict", {
    tried: "set up this host",
    reason: "an earlier `dcos-net leave` did not finish",
    remedy: "run `dcos-net leave` again, and then repeat the command",
  });
}

/** Throws a NetError if `--advertise-addr` differs from the address of the existing node. */
export async function checkSameAddress(
  { kernel }: App,
  { config }: NewHost,
  requested: string | undefined,
  tried: string,
): Promise<void> {
  if (requested === undefined || findPublicAddress(kernel, requested) === config.public_address) return;
  const current = await findAdvertisedAddress(kernel, config);
  const ip = tryParseIp(requested);
  if (ip !== undefined && formatIp(ip) === current) return;
  const remedy = "to change the address, run `dcos-net config set advertise_address ADDRESS`";
  throw alreadyMemberError(tried, `its address is ${current}, not ${requested.slice(0, 60)}`, remedy);
}

/** Reports how a repeated command differs from the existing setup. */
export function alreadyMemberError(
  tried: string,
  difference: string,
  remedy = "to replace the existing setup, run `dcos-net leave` first",
): NetError {
  return new NetError("already-exists", {
    tried,
    reason: `this host is already in a cluster, and ${difference}`,
    remedy,
  });
}

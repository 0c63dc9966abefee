import * as v from "valibot";
import { listResources } from "../../agent/cleanup/feature-resources.ts";
import { listTable } from "../../agent/cleanup/feature-tables.ts";
import { cleanUp, formatCleanupSteps } from "../../agent/cleanup/resource.ts";
import { statusPath } from "../../agent/status/status-file.ts";
import { DCOS_TUNNEL_MTU } from "../../cluster/networks/mtu.ts";
import { snapshotPath } from "../../cluster/state-paths.ts";
import { planCniFileChanges } from "../../cni/managed-files.ts";
import { tableResources } from "../../containers/cleanup/tables.ts";
import { dnsResources } from "../../dns/agent/resources.ts";
import { tailPath } from "../../gossip/snapshot-tail.ts";
import { LEFTOVER_MIGRATION_TABLE } from "../../history/migrations/leftover-tables.ts";
import type { Kernel, Operation } from "../../kernel/kernel.ts";
import { releaseVipsToDcos, vipResources } from "../../l4lb/agent/resources.ts";
import { formatPrefix } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { createJsonLog } from "../../lib/log.ts";
import { LOG_MESSAGES } from "../../lib/log-messages.ts";
import type { Files } from "../../lib/storage/files.ts";
import { ISOLATION_TABLE } from "../../overlay/isolation.ts";
import { isOwnLink } from "../../overlay/plan.ts";
import { releaseTunnel, restoreTunnel } from "../../overlay/release.ts";
import { vipSetResources } from "../agent/rules/resources.ts";
import { restoreIpvsSysctls } from "./ipvs-sysctls.ts";
import type { Journal } from "./journal.ts";
import type { LinkState } from "./live-state.ts";
import type { Report, UndoContext } from "./step.ts";

/** The DC/OS daemon adopts parts of these features' resources, so undo handles them individually. */
const SHARED_FEATURES = new Set(["dns", "l4lb", "overlay"]);

const overlayState = v.object({ network: v.object({ vtep_mtu: v.optional(v.number(), DCOS_TUNNEL_MTU) }) });

/** Returns the DNS addresses, CNI files, virtual IPs and links to DC/OS. Runs before the daemon starts. */
export async function releaseNetwork(context: UndoContext, hasStaleVips: boolean): Promise<void> {
  const {
    host: { kernel, files },
    config,
    journal,
  } = context;
  if (journal.mode === "full") await releaseCniFiles(files, config.cni_dir, journal);
  for (const { remove } of dnsResources({ config, kernel, files })) await remove();
  // The daemon adds to the IPVS table without reading it, so it would keep dead backends forever.
  if (hasStaleVips) {
    const services = vipResources({ config, kernel, files }).filter(({ dataplane }) => dataplane === "ipvs");
    for (const { remove } of [...services, ...vipSetResources({ config, kernel, files })]) await remove();
  }
  releaseVipsToDcos({ config, kernel, files });
  restoreIpvsSysctls(kernel, journal.notes.sysctls ?? {});
  if (journal.mode === "dcos") releaseTunnel(kernel);
  else {
    restoreTunnel(kernel, findTunnelMtu(journal.before.state));
    kernel.apply(planLinkRelease(kernel, journal.before.links));
  }
  // Without this file, `dcos-net status` no longer reports a failed agent.
  files.remove(statusPath(config.run_dir));
  files.remove(`${config.state_dir}/dcos-masters.json`);
  // After a later `apply`, the agent would publish and program the saved tasks, which may have ended long ago.
  discardSavedView(files, config.state_dir);
}

/**
 * Returns the MTU that the daemon gives its tunnel, from the `/overlay-master/state` response. Returns undefined if the
 * response is missing, because the daemon recreates a tunnel whose MTU differs from `vtep_mtu`.
 */
export function findTunnelMtu(state: unknown): number | undefined {
  const parsed = v.safeParse(overlayState, state);
  return parsed.success ? parsed.output.network.vtep_mtu : undefined;
}

/** Replaces the agent's CNI files with DC/OS's files atomically, because Mesos reads them for every new container. */
export async function releaseCniFiles(files: Files, directory: string, journal: Journal): Promise<void> {
  const listManaged = (): readonly string[] => planCniFileChanges(files, directory, new Map()).remove;
  for (const path of listManaged()) await journal.revert(path);
  for (const path of listManaged()) files.remove(path);
}

/**
 * Deletes the links that the agent created, unless containers are attached. Clears the ownership alias from the other
 * links, so that `dcos-net cleanup` does not delete links that DC/OS needs, and removes addresses that the agent added
 * to links without containers.
 */
function planLinkRelease(kernel: Kernel, before: readonly LinkState[]): Operation[] {
  const links = kernel.links();
  const addresses = kernel.addresses().filter(({ scope }) => scope !== "link");
  return links.filter(isOwnLink).flatMap(({ name, index }): Operation[] => {
    const original = before.find((link) => link.name === name);
    const clearAlias: Operation = { do: "link.set", dev: name, set: { alias: "" } };
    if (links.some(({ master }) => master === index)) return [clearAlias];
    if (original === undefined) return [{ do: "link.delete", dev: name }];
    const added = addresses.filter(
      ({ dev, address }) => dev === name && !original.addresses.includes(formatPrefix(address)),
    );
    const removals = added.map(({ dev, address }): Operation => ({ do: "address.delete", address: { dev, address } }));
    return [...removals, clearAlias];
  });
}

/**
 * Removes the agent's remaining resources, except for the IPVS services, which the DC/OS daemon adopts. Runs after the
 * daemon has started, so that traffic continues in between. Reports the resources that containers still use.
 */
export async function removeAgentResources({ host, config, journal }: UndoContext, report: Report): Promise<void> {
  const { kernel, files } = host;
  const agentHost = { config, kernel, files };
  const log = createJsonLog("migrate", "warn", () => new Date(), report, LOG_MESSAGES);
  // In the DC/OS mode, all Docker networks belong to Mesos.
  const isRemoved = (name: string): boolean =>
    !SHARED_FEATURES.has(name) && (journal.mode === "full" || name !== "docker");
  const features = host.features.filter(({ name }) => isRemoved(name));
  const resources = await listResources(features, agentHost, log);
  if (journal.mode === "full") {
    resources.push(
      ...vipResources(agentHost).filter(({ dataplane }) => dataplane !== "ipvs"),
      ...[ISOLATION_TABLE, LEFTOVER_MIGRATION_TABLE].flatMap((name) => listTable(agentHost, name)),
      ...tableResources(agentHost),
    );
  }
  const steps = await cleanUp(resources, { dryRun: false, force: false });
  for (const step of steps) if (step.did === "left") report(formatCleanupSteps([step]).join(""));
  const failed = steps.filter(({ did }) => did === "failed");
  if (failed.length === 0) return;
  const reason = formatCleanupSteps(failed).join("; ");
  throw new NetError("unavailable", { tried: "remove the agent's resources", reason, remedy: "fix the cause" });
}

/** Makes the next agent start without the tasks and nodes that the stopped agent knew. */
function discardSavedView(files: Files, stateDir: string): void {
  files.remove(snapshotPath(stateDir));
  files.remove(tailPath(snapshotPath(stateDir)));
}

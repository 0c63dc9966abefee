import { queryAgent } from "../../agent/cli/api-option.ts";
import { EXIT } from "../../agent/cli/app.ts";
import { UsageError } from "../../agent/cli/checked.ts";
import { show } from "../../agent/cli/output.ts";
import type { Config } from "../../agent/config/config.ts";
import type { App } from "../../agent/feature.ts";
import type { NodeEntry } from "../../agent/http/nodes.ts";
import { readStatus } from "../../agent/status/status-file.ts";
import { ADMIN_ROUTER } from "../../l7lb/admin-router.ts";
import { readAuthorities } from "../../l7lb/agent/acme.ts";
import { resolveDirectoryUrl } from "../../l7lb/agent/acme-settings.ts";
import { listInstalledNames } from "../../l7lb/agent/certificate-files.ts";
import { balancerResources } from "../../l7lb/agent/resources.ts";
import { isStandalone } from "../../l7lb/agent/standalone/lock.ts";
import { parseGroups } from "../../l7lb/marathon-lb/port.ts";
import type { PoolProblem } from "../../l7lb/report.ts";
import { systemClock } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import { pollUntil } from "../../lib/scheduling/poll.ts";
import type { RefusedClaim } from "../../services/claims/api/claims.ts";
import { changeNodeSettings, type NodeChange } from "../settings/change.ts";
import { checkFirewall, createClosedPortReader, isHttpsClosed } from "./firewall.ts";
import { formatPublication, formatWithdrawal, type Publication } from "./format.ts";
import { planHostname } from "./hostnames.ts";
import { type CertificateOptions, planSettings } from "./plan.ts";
import { requireFreePorts, requireHaproxy } from "./prerequisites.ts";
import { type Outcome, queryRequests, waitForHostnames } from "./wait.ts";

const DEFAULT_TIMEOUT_MS = 120_000;

export interface PublishOptions extends CertificateOptions {
  readonly off?: boolean;
  readonly timeout?: number;
  readonly dryRun?: boolean;
  readonly json?: boolean;
}

export async function publish(app: App, options: PublishOptions): Promise<void> {
  checkOptions(options);
  const settings = app.settings();
  if (settings.config.cluster_secret_file === "" && readStatus(app.files, settings.config.run_dir) === undefined) {
    const remedy = "run `dcos-net init` or `dcos-net join` first";
    throw new NetError("not-found", {
      tried: "enable the load balancer",
      reason: "this host is not in a cluster",
      remedy,
    });
  }
  const changes = planSettings(settings, options);
  const config: Config = { ...settings.config, ...changes };
  requireHaproxy(config.l7_haproxy);
  if (settings.config.l7 !== "on") requireFreePorts(config);
  const self = await querySelf(app);
  const acme = config.l7_acme === "" ? undefined : resolveDirectoryUrl(config.l7_acme);
  if (acme !== undefined && (changes.l7 ?? changes.l7_acme) !== undefined)
    app.out.note(`By enabling automatic certificates, you agree to the terms of service of ${new URL(acme).host}.`);
  // The file can have `l7` on although the agent has not been restarted since.
  const change = await changeNodeSettings(app, { l7: "on", ...changes }, options);
  requireApplied(change);
  const readClosedPorts = createClosedPortReader(app.kernel, config, self.private_ip);
  const node = { id: self.id, isHttpsClosed: isHttpsClosed(readClosedPorts, config) };
  const local = options.dryRun
    ? { hostnames: await planHostnames(app, config), problems: [] }
    : await waitForHostnames(app, config, node, options.timeout ?? DEFAULT_TIMEOUT_MS);
  const outcome = checkFirewall(local, readClosedPorts, config);
  const result: Publication = {
    enabled: true,
    ...describeChange(change),
    ...(acme !== undefined && { acme }),
    address: self.public_ips[0] ?? self.private_ip,
    hostnames: outcome.hostnames,
    problems: [...outcome.problems, ...(await listClaimProblems(app, config, outcome))],
  };
  show(app.out, options.json === true, result, (value) => formatPublication(value, config));
  const hasFailed = result.hostnames.some(({ state }) => state === "failed" || state === "pending");
  if (hasFailed || result.problems.some(({ isNote }) => isNote !== true)) app.exitCode = EXIT.bad;
}

export async function withdraw(app: App, options: PublishOptions): Promise<void> {
  const { config } = app.inspectSettings();
  const change = await changeNodeSettings(app, { l7: "off" }, options);
  requireApplied(change);
  const hasStopped = (): boolean => options.dryRun === true || !hasBalancer(app, config);
  if (!(await pollUntil(systemClock, options.timeout ?? DEFAULT_TIMEOUT_MS, hasStopped))) {
    const remedy = "run `dcos-net status` for the cause";
    throw new NetError("timeout", { tried: "disable the load balancer", reason: "HAProxy still runs", remedy });
  }
  show(app.out, options.json === true, { enabled: false, ...describeChange(change) }, formatWithdrawal);
}

function checkOptions({ acme, acmeCa, email }: PublishOptions): void {
  if (acme === false && (acmeCa ?? email) !== undefined) {
    const reason = "--no-acme cannot be combined with --email or --acme-ca";
    throw new UsageError("invalid", { tried: "enable the load balancer", reason });
  }
  try {
    if (acme) resolveDirectoryUrl(acme);
    if (acmeCa !== undefined) readAuthorities(acmeCa);
  } catch (error) {
    if (!(error instanceof NetError)) throw error;
    const { reason = error.message, remedy = "pass a PEM file with the certificates that verify the ACME server" } =
      error;
    throw new UsageError("invalid", { tried: "use the ACME server", reason, remedy });
  }
}

/** Returns true if the agent has an HAProxy that depends on `l7`. */
function hasBalancer({ files }: App, config: Config): boolean {
  return balancerResources({ config }).some(
    ({ pool }) => pool !== ADMIN_ROUTER && !isStandalone({ config, files }, pool),
  );
}

async function querySelf(app: App): Promise<NodeEntry> {
  const self = ((await queryAgent(app, {}, "/v1/nodes")) as readonly NodeEntry[]).find((node) => node.self);
  if (self !== undefined) return self;
  const remedy = "repeat this command when `dcos-net status` reports no problem";
  throw new NetError("unavailable", {
    tried: "enable the load balancer",
    reason: "the agent is still starting",
    remedy,
  });
}

function requireApplied({ pending, dryRun, file }: NodeChange): void {
  if (pending === undefined || dryRun) return;
  const reason = `${file} has the new settings, but the agent does not use them yet`;
  throw new NetError("unavailable", { tried: "apply the change", reason, remedy: pending.remedy });
}

function describeChange({ dryRun, changes }: NodeChange): Pick<NodeChange, "dryRun" | "changes"> {
  return { dryRun, changes: changes.filter(({ before, value }) => before !== value) };
}

async function planHostnames(app: App, config: Config): Promise<Publication["hostnames"]> {
  const installed = new Set(listInstalledNames(config));
  return (await queryRequests(app, config)).map(({ hostname }) => planHostname(hostname, installed, config));
}

/** Lists the refused claims that the outcome does not show yet, except those for other load balancers. */
async function listClaimProblems(app: App, config: Config, outcome: Outcome): Promise<PoolProblem[]> {
  const groups = parseGroups(config.l7_groups);
  const shown = [...outcome.problems, ...outcome.hostnames].flatMap(({ problem }) => problem ?? []);
  const claims = (await queryAgent(app, {}, "/v1/claims/refused")) as readonly RefusedClaim[];
  return claims
    .filter(({ scope }) => scope === undefined || groups.includes("*") || groups.includes(scope))
    .filter(({ cause, isImplicit }) => !isImplicit && !shown.some((problem) => problem.includes(cause)))
    .map(({ service, cause, detail, remedy }) => ({ object: service, problem: cause + detail, remedy }));
}

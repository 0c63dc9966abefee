import type { Config, Settings } from "../../../agent/config/config.ts";
import { NetError } from "../../../lib/error.ts";
import type { Files } from "../../../lib/storage/files.ts";
import { createMarathonApi } from "../../agent/marathon.ts";
import { loadLogin } from "../../agent/standalone/login.ts";
import type { MarathonLbOptions } from "../../agent/standalone/options.ts";
import { buildStandaloneConfig, loadStandaloneFiles } from "../../agent/standalone/prepare.ts";
import { type FoundDefinition, findDefinitions } from "../../check/definitions.ts";
import {
  type CheckReport,
  type CheckResult,
  type Finding,
  skip,
  splitFindings,
  summarize,
} from "../../check/report.ts";
import { readApps } from "../../marathon-lb/marathon-api.ts";
import { parseGroups } from "../../marathon-lb/port.ts";
import { checkApps, checkPod } from "./apps.ts";
import type { Inputs } from "./inputs.ts";
import { checkMarathonLbApp, findMarathonLbArguments } from "./marathon-lb-app.ts";
import { checkPool, findIgnoredPlacement, findPoolConflicts } from "./pools.ts";
import { openTarget, type Target } from "./target.ts";

export interface CheckRequest {
  readonly settings: Settings;
  readonly files: Files;
  /** A private temporary directory, which replaces `state_dir`. */
  readonly directory: string;
  readonly isStandalone: boolean;
  /** In agent mode, only the groups and the login apply. */
  readonly options: MarathonLbOptions;
  /** The URLs to read. If empty, Marathon is not contacted. */
  readonly marathon: readonly string[];
  readonly inputs: Inputs;
}

/** Runs the check. Writes only to the temporary directory. */
export async function runCheck(request: CheckRequest): Promise<CheckReport> {
  const { files, inputs, isStandalone } = request;
  const { findings: optionFindings, ...base } = isStandalone ? configureStandalone(request) : configureAgent(request);
  const definitions = [...inputs.definitions];
  // A file takes precedence, so that you can check a change before you deploy it.
  const given = new Set(definitions.map(({ id }) => id));
  definitions.push(...(await readMarathon(request, base.config)).filter(({ id }) => !given.has(id)));
  const { target, findings: certificateFindings } = await openTarget({ ...base, files });

  const isMarathonLb = ({ kind, value }: FoundDefinition) => kind === "app" && !!findMarathonLbArguments(value);
  const isApp = (each: FoundDefinition): boolean =>
    each.kind === "app" && !isMarathonLb(each) && each.id !== base.standalone?.ownApplication;
  const apps = await checkApps(definitions.filter(isApp), target);
  const results: CheckResult[] = [...apps.results];
  for (const definition of definitions.filter((each) => !isApp(each))) {
    if (isMarathonLb(definition)) results.push(await checkMarathonLbApp(definition, target));
    else if (definition.kind === "pod") results.push(checkPod(definition, target));
    else if (definition.kind === "pool") results.push(await checkPool(definition, target));
    else results.push(skip(definition, "FRAMEWORK_NAME identifies the application as the load balancer"));
  }
  const pools = isStandalone ? [] : definitions.filter(({ kind }) => kind === "pool");
  const assumptions = listAssumptions(request, target, apps.results);
  return {
    mode: isStandalone ? "standalone" : "agent",
    groups: parseGroups(base.config.l7_groups),
    haproxy: target.hasHaproxy ? base.config.l7_haproxy : null,
    settings: splitFindings([
      ...optionFindings,
      ...certificateFindings,
      ...apps.findings,
      ...findIgnoredPlacement(pools, target),
      ...assumptions,
      ...requireResult(results, isStandalone),
    ]),
    results: results.sort((a, b) => (a.id < b.id ? -1 : 1)),
    conflicts: [...apps.conflicts, ...findPoolConflicts(pools, apps.pool, target)],
    errors: inputs.errors,
    ignored: inputs.ignored,
    summary: summarize(results),
  };
}

/** A check that skips everything has verified nothing, usually because of a wrong group. */
function requireResult(results: readonly CheckResult[], isStandalone: boolean): Finding[] {
  const others = results.filter(({ kind }) => kind !== "marathon-lb");
  if (others.length === 0 || others.some(({ verdict }) => verdict !== "skipped")) return [];
  const at = isStandalone ? "--group" : "l7_groups";
  return [{ at, problem: "every application is skipped", remedy: "pass the applications' HAPROXY_GROUP with --group" }];
}

type Configured = Pick<Target, "config" | "standalone"> & { readonly findings: readonly Finding[] };

function configureStandalone({ settings, directory, options }: CheckRequest): Configured {
  const group = options.group.length > 0 ? options.group : parseGroups(settings.config.l7_groups);
  const redirected = { ...settings, config: { ...settings.config, state_dir: directory } };
  const config = buildStandaloneConfig(redirected, { ...options, group });
  const { standalone, notices } = loadStandaloneFiles(config, options);
  const findings = [...options.notices, ...notices].map(({ name, ...notice }) => ({ at: name, ...notice }));
  return { config, standalone, findings };
}

function configureAgent({ settings: { config }, directory, options: { group } }: CheckRequest): Configured {
  const groups = group.length > 0 ? group.join(",") : config.l7_groups;
  return { config: { ...config, state_dir: directory, l7_groups: groups }, standalone: undefined, findings: [] };
}

async function readMarathon({ marathon, options, files }: CheckRequest, config: Config): Promise<FoundDefinition[]> {
  const [source] = marathon;
  if (source === undefined) return [];
  const login = loadLogin(options.login);
  const api = createMarathonApi({ config: { ...config, l7_marathon: marathon.join(",") }, files, login });
  const apps = await readApps(api);
  const pods = await api.readJson("/v2/pods").catch((error: unknown) => {
    // Marathon 1.3 and earlier have no pods.
    if (error instanceof NetError && error.code === "not-found") return [];
    throw error;
  });
  return [...findDefinitions([apps, pods], source).definitions];
}

/** Lists the conditions that the results depend on, but that this machine does not meet yet. */
function listAssumptions({ settings, isStandalone }: CheckRequest, target: Target, apps: readonly CheckResult[]) {
  const findings: Finding[] = [];
  const note = (at: string, problem: string, remedy: string) => findings.push({ at, problem, remedy, isNote: true });
  const servesApps = apps.some(({ verdict }) => verdict !== "skipped");
  if (!target.hasHaproxy) {
    const problem = `${target.config.l7_haproxy} does not exist, so errors that only HAProxy detects are not found`;
    note("l7_haproxy", problem, "install HAProxy and repeat the check");
  }
  if (!isStandalone && servesApps && settings.config.l7_marathon === "") {
    const problem =
      "the setting is empty, but the results assume that the agent reads service ports and health checks from Marathon";
    note("l7_marathon", problem, "set l7_marathon to Marathon's URL");
  }
  return findings;
}

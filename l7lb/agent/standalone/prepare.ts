import type { Config, Settings } from "../../../agent/config/config.ts";
import type { Key } from "../../../agent/config/schema.ts";
import type { PoolDocuments } from "../../../cluster/definition/pool-documents.ts";
import type { ClusterSource } from "../../../cluster/source.ts";
import { LocalFacts } from "../../../cluster/view/local-facts.ts";
import { systemClock } from "../../../lib/clock.ts";
import type { Log } from "../../../lib/log.ts";
import type { StandaloneOptions } from "../../marathon-lb/standalone-options.ts";
import { restrictsStatistics } from "../../marathon-lb/templates/global.ts";
import { gatherCertificates } from "./certificates.ts";
import { loadLogin } from "./login.ts";
import type { Notice } from "./notice.ts";
import type { MarathonLbOptions } from "./options.ts";
import { loadTemplates } from "./templates.ts";

const ID = "marathon-lb";

/** Marathon checks the load balancer's health on this port. */
const STATISTICS = "0.0.0.0:9090";

/** The defaults of marathon-lb that differ from the agent's. */
const DEFAULTS: Partial<Config> = {
  l7_templates: "on",
  l7_statistics: STATISTICS,
  l7_drain_ms: 0,
  l7_max_old_workers: 0,
};

/** Combines marathon-lb's defaults, the operator's explicit settings and the options, in increasing precedence. */
export function buildStandaloneConfig(
  { config, origins }: Pick<Settings, "config" | "origins">,
  options: MarathonLbOptions,
): Config {
  const defaults = Object.entries(DEFAULTS).filter(([key]) => origins[key as Key] === "default");
  return {
    ...config,
    ...Object.fromEntries(defaults),
    l7: "on",
    l7_groups: options.group.join(","),
    l7_marathon: options.marathon.join(","),
    l7_strict: options.strictMode ? "on" : "off",
    ...(!options.sharedPorts && { l7_http_port: 0, l7_https_port: 0 }),
    ...(options.certificates.length > 0 && { l7_certificates: certificateDirectory(config) }),
    // This process runs no DNS server, so cluster names must go to the host's resolver.
    dns: "off",
    // ACME and the Admin Router pool both need a cluster.
    l7_acme: "",
    l7_admin_router: "off",
  };
}

/**
 * Reads the credential and template files, and collects the certificates under `state_dir`. Returns the problems with
 * these files as notices. Throws a NetError if the load balancer cannot run without a file.
 */
export function loadStandaloneFiles(
  config: Config,
  options: MarathonLbOptions,
): { readonly standalone: StandaloneOptions; readonly notices: readonly Notice[] } {
  const { requiresHealthResults, assignedPorts, ownApplication } = options;
  const notices: Notice[] = [];
  const [login, templates] = [loadLogin(options.login), loadTemplates(options.templates, notices)];
  notices.push(...gatherCertificates(certificateDirectory(config), options.certificates));
  return { standalone: { login, templates, requiresHealthResults, assignedPorts, ownApplication }, notices };
}

/** Combines {@link buildStandaloneConfig} and {@link loadStandaloneFiles}, and returns all notices. */
export function prepareStandalone(
  settings: Pick<Settings, "config" | "origins">,
  options: MarathonLbOptions,
): ReturnType<typeof loadStandaloneFiles> & { readonly config: Config } {
  const config = buildStandaloneConfig(settings, options);
  const { standalone, notices } = loadStandaloneFiles(config, options);
  // HAProxy does not get the template's access rule, so keep the agent's default, which is a loopback address.
  const statistics = restrictsStatistics(standalone.templates) ? settings.config.l7_statistics : config.l7_statistics;
  return { config: { ...config, l7_statistics: statistics }, standalone, notices: [...options.notices, ...notices] };
}

/** Returns a cluster that consists of this process, and therefore has no pool definitions. */
export function createStandaloneSource(log: Log): ClusterSource {
  const facts = new LocalFacts({ id: ID, clock: systemClock, log });
  const pools: Pick<PoolDocuments, "latest" | "subscribe"> = { latest: () => new Map(), subscribe: () => () => {} };
  return { facts, pools, isSettled: true, self: { id: ID, addresses: [] } } as unknown as ClusterSource;
}

function certificateDirectory({ state_dir: directory }: Config): string {
  return `${directory}/marathon-lb`;
}

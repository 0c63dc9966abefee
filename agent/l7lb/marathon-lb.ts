import { mkdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { basename, resolve } from "node:path";
import { LocalFacts } from "../../cluster/local-facts.ts";
import type { PoolDocuments } from "../../cluster/pool-documents.ts";
import type { ClusterSource } from "../../cluster/source.ts";
import type { Config } from "../../host/config.ts";
import { systemClock } from "../../lib/clock.ts";
import type { Files } from "../../lib/files.ts";
import type { Log } from "../../lib/log.ts";
import { labelPoolName } from "./settings.ts";
import { lockStandalone } from "./standalone.ts";
import { RunningL7 } from "./start.ts";

const ID = "marathon-lb";

/** Options from marathon-lb's command line and environment. */
export interface MarathonLbOptions {
  readonly marathon: readonly string[];
  readonly group: readonly string[];
  readonly strictMode: boolean;
  readonly sharedPorts: boolean;
  readonly certificates: GivenCertificates;
}

/** Certificates in marathon-lb's format: PEM with the certificate, chain and key. */
export interface GivenCertificates {
  /** PEM text, keyed by the file name that labels refer to. */
  readonly texts: ReadonlyMap<string, string>;
  /** Certificate files or directories. */
  readonly paths: readonly string[];
}

export interface MarathonLbDependencies {
  readonly config: Config;
  readonly files: Files;
  readonly log: Log;
  readonly options: MarathonLbOptions;
}

/** Starts a standalone replacement for marathon-lb. It joins no cluster and reads all tasks from Marathon. */
export function startMarathonLb({ config: settings, files, log, options }: MarathonLbDependencies): RunningL7 {
  const certificates = `${settings.state_dir}/marathon-lb`;
  const hasCertificates = gatherCertificates(certificates, options.certificates);
  const config: Config = {
    ...settings,
    l7: "on",
    l7_groups: options.group.join(","),
    l7_marathon: options.marathon.join(","),
    l7_strict: options.strictMode ? "on" : "off",
    ...(!options.sharedPorts && { l7_http_port: 0, l7_https_port: 0 }),
    ...(hasCertificates && { l7_certificates: certificates }),
    // ACME and the Admin Router pool both need a cluster.
    l7_acme: "",
    l7_admin_router: "off",
    // Listen on all addresses, so that Marathon's health check can reach the statistics port.
    ...(settings.l7_statistics === "127.0.0.1:9090" && { l7_statistics: "0.0.0.0:9090" }),
  };
  // The lock is released when the process exits.
  lockStandalone({ config, files }, labelPoolName(config));
  const facts = new LocalFacts({ id: ID, clock: systemClock, log });
  // Pool definitions require a cluster.
  const pools: Pick<PoolDocuments, "latest" | "subscribe"> = { latest: () => new Map(), subscribe: () => () => {} };
  return new RunningL7({
    config,
    files,
    log,
    source: { facts, pools, isSettled: true, self: { id: ID, addresses: [] } } as unknown as ClusterSource,
    standalone: {
      login: {},
      requiresHealthResults: true,
      assignedPorts: undefined,
      ownApplication: undefined,
      templates: {},
    },
  });
}

/** Collects the certificates in one directory. Returns false if there are none. */
export function gatherCertificates(directory: string, { texts, paths }: GivenCertificates): boolean {
  // Discard the certificates from the previous run, which may no longer be configured.
  rmSync(directory, { recursive: true, force: true });
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  for (const [name, text] of texts) {
    // Like marathon-lb's container, treat a literal `\n` in an environment variable as a line break.
    writeFileSync(`${directory}/${name}`, text.replaceAll("\\n", "\n"), { mode: 0o600 });
  }
  const usedNames = new Set(texts.keys());
  for (const [index, path] of paths.entries()) {
    const name = usedNames.has(basename(path)) ? `${index}-${basename(path)}` : basename(path);
    usedNames.add(name);
    // Use a symlink, so that renewals take effect.
    symlinkSync(resolve(path), `${directory}/${name}`);
  }
  return usedNames.size > 0;
}

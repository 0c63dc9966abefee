import { existsSync, readdirSync, rmdirSync, rmSync } from "node:fs";
import type { Host } from "../../agent/cleanup/host.ts";
import { type ManagedResource, removeUnused } from "../../agent/cleanup/resource.ts";
import type { Config } from "../../agent/config/config.ts";
import type { Log } from "../../lib/log.ts";
import { stopHaproxy } from "./haproxy.ts";
import { isStandalone } from "./standalone/lock.ts";

/**
 * The files to delete with a pool. The pool's directory cannot be deleted as a whole, because a pool named `acme` or
 * `certificates` shares its directory with private keys.
 */
const GENERATED_FILES = ["haproxy.cfg", "maps", "error-pages", "candidates", "addresses.json", "definition.json"];

export interface BalancerResource extends ManagedResource {
  readonly pool: string;
}

/**
 * Lists each pool's HAProxy. A stopped HAProxy is included if its configuration file exists, because systemd could
 * start it again.
 */
export function balancerResources({ config }: Pick<Host, "config">): BalancerResource[] {
  const state = `${config.state_dir}/l7`;
  const configured = listSubdirectories(state).filter((pool) => existsSync(`${state}/${pool}/haproxy.cfg`));
  return [...new Set([...listSubdirectories(`${config.run_dir}/l7`), ...configured])].map((pool) => ({
    pool,
    what: `balancer of pool ${pool}`,
    remove: () => removeBalancer(config, pool),
  }));
}

/** Stops every HAProxy that the agent no longer manages, unless a running `dcos-net l7 marathon-lb` command owns it. */
export function removeObsoleteBalancers(
  host: Pick<Host, "config" | "files">,
  log: Log,
  isDesired: (pool: string) => boolean,
): Promise<void> {
  const obsolete = balancerResources(host).filter(({ pool }) => !isDesired(pool) && !isStandalone(host, pool));
  return removeUnused(obsolete, log);
}

async function removeBalancer(config: Config, pool: string): Promise<void> {
  const run = `${config.run_dir}/l7`;
  await stopHaproxy(`${run}/${pool}`);
  const state = `${config.state_dir}/l7/${pool}`;
  for (const name of GENERATED_FILES) rmSync(`${state}/${name}`, { recursive: true, force: true });
  if (existsSync(state) && readdirSync(state).length === 0) rmdirSync(state);
  rmSync(`${run}/${pool}`, { recursive: true, force: true });
  if (listSubdirectories(run).length === 0) rmSync(run, { recursive: true, force: true });
}

function listSubdirectories(directory: string): string[] {
  if (!existsSync(directory)) return [];
  return readdirSync(directory, { withFileTypes: true }).flatMap((entry) => (entry.isDirectory() ? entry.name : []));
}

import { hostname } from "node:os";
import type { Host } from "../../../agent/cleanup/host.ts";
import { readClusterValues } from "../../../agent/config/effective-settings.ts";
import type { RetiredValue } from "../../../agent/config/retired.ts";
import { CLUSTER_ORIGIN } from "../../../agent/config/scope.ts";
import { isAlive } from "../../../agent/host/process.ts";
import { requestAllPages, requestApi } from "../../../agent/http/client.ts";
import type { FactPage } from "../../../agent/http/facts.ts";
import { readStatus } from "../../../agent/status/status-file.ts";
import { readSavedId } from "../../../cluster/membership/identity.ts";
import { loadSavedStaticView, loadSavedView } from "../../../cluster/saved/cluster.ts";
import { readCluster } from "../../../cluster/static/nodes.ts";
import { FactView, type Snapshot } from "../../../facts/view.ts";
import { joinParts } from "../facts.ts";
import type { UpgradeContext } from "./check.ts";

/** Gives the checks access to the old agent's API and stored state. */
export function openUpgradeContext(host: Host, release: string, retired: readonly RetiredValue[]): UpgradeContext {
  const { config, files } = host;
  const status = readStatus(files, config.run_dir);
  const hasApi = status !== undefined && isAlive(status.process) && config.api_address !== "";
  const api = { address: config.api_address, port: config.api_port };
  // Prefer the status, because the agent's command line can override the settings.
  const isStatic =
    status === undefined
      ? config.cluster_secret_file === "" && files.stat(config.nodes_file) !== undefined
      : status.cluster === undefined;
  const node =
    status?.node ?? (isStatic ? undefined : readSavedId(files, config.state_dir)) ?? (config.node || hostname());

  async function loadView(): Promise<Snapshot> {
    if (!isStatic) return loadSavedView(files, config.state_dir);
    return loadSavedStaticView(files, config.state_dir, readCluster(status?.origin ?? config.nodes_file, node, config));
  }

  async function fetchView(): Promise<Snapshot> {
    const facts = await requestAllPages(api, "/v1/facts", {}, (page: FactPage) => page.facts);
    const fetched = new FactView();
    fetched.apply(joinParts(facts));
    return fetched.snapshot();
  }

  let view: Promise<Snapshot> | undefined;
  return {
    ...host,
    release,
    oldValues: new Map<string, { value: unknown; origin: string }>([
      ...[...readClusterValues(files, config)].map(([key, value]) => [key, { value, origin: CLUSTER_ORIGIN }] as const),
      ...retired.map((each) => [each.key, each] as const),
      ...Object.entries(status?.settings?.values ?? {}),
    ]),
    node,
    view() {
      view ??= hasApi ? fetchView().catch(loadView) : loadView();
      return view;
    },
    query: async (path) => (hasApi ? requestApi(api, path) : undefined),
  };
}

import { dirname } from "node:path";
import { listObjects, listSyntaxChanges, planEdit, removeNewerKeys } from "../../../agent/rollback/documents.ts";
import type { RollbackContext, RollbackEffect } from "../../../agent/rollback/effects.ts";
import { readContent, tryParseObject } from "../../../agent/rollback/journal.ts";
import { isDcosConfig } from "../../../cluster/allocation/dcos-config.ts";
import type { OverlayNetwork } from "../../../cluster/allocation/network.ts";
import { serializeNetwork } from "../../../cluster/allocation/stored.ts";
import type { OverlaySpec } from "../../../cluster/definition/kinds/overlay.ts";
import { bridgeName } from "../../../cluster/networks/subnet.ts";
import { loadOverlayNetwork } from "../../../cluster/prepare.ts";
import { isBoundIpv6Only } from "../../../cnm-driver/ipv6-only.ts";
import { DockerStore } from "../../../cnm-driver/store.ts";
import { isBefore, type Release } from "../../../lib/releases.ts";

/** The limit of releases before 0.3.0. */
const MAX_EARLIER_OVERLAYS = 64;

const OVERLAY_KEY_RELEASES: Readonly<Record<keyof OverlaySpec, Release>> = {
  subnet: "eb7dac5",
  prefix: "eb7dac5",
  subnet6: "eb7dac5",
  prefix6: "eb7dac5",
  enabled: "eb7dac5",
  isolated: "eb7dac5",
  closed: "0.3.0",
  internal: "0.3.0",
  project: "0.3.0",
  gateway: "0.3.0",
  dynamic: "0.3.0",
  static: "0.3.0",
};

export function listRollbackEffects(context: RollbackContext): RollbackEffect[] {
  const effects = [...checkClosedNetworks(context), ...checkDockerNetworks(context), ...convertOverlayFile(context)];
  if (context.overlays.filter(({ closed }) => !closed).length > MAX_EARLIER_OVERLAYS)
    effects.push({ blocker: `the release supports only ${MAX_EARLIER_OVERLAYS} networks; remove the others first` });
  return effects;
}

/** Releases before 0.5.0 reject a whole DC/OS config.yaml, so they get a copy of its overlay section. */
export function listHandOverEffects(context: RollbackContext): RollbackEffect[] {
  const { config, release, log } = context;
  if (!isBefore(release, "0.5.0") || !usesDcosConfig(context)) return [];
  return writeOverlayFile(context, loadOverlayNetwork(config, log), "write the overlays of the DC/OS config.yaml");
}

function usesDcosConfig({ config: { overlay_network_file: path }, files }: RollbackContext): boolean {
  const content = path === "" ? undefined : readContent(files, path);
  return content !== undefined && isDcosConfig(tryParseObject(content, path) ?? {});
}

function checkClosedNetworks({ config, kernel, overlays }: RollbackContext): RollbackEffect[] {
  const links = kernel.links();
  const masters = new Set(links.map(({ master }) => master));
  const usedBridges = new Set(links.flatMap(({ name, index }) => (masters.has(index) ? name : [])));
  return overlays
    .filter(({ closed }) => closed)
    .map(({ name, internal }) => {
      const network = `the ${internal ? "internal" : "closed"} network ${name}`;
      if (config.cluster_secret_file === "")
        return { blocker: `${network} would become open; remove it from ${config.nodes_file} first` };
      if (config.role === "master")
        return {
          blocker: `this master could not read allocations with ${network}; run \`dcos-net network rm ${name}\` or promote another node`,
        };
      if (usedBridges.has(bridgeName("m", name)) || usedBridges.has(bridgeName("d", name)))
        return { blocker: `this node's containers on ${network} would be cut off; stop them first` };
      return { loss: `${network}: this node can no longer use it` };
    });
}

function checkDockerNetworks({ config, files, log }: RollbackContext): RollbackEffect[] {
  if (files.stat(config.docker_dir) === undefined) return [];
  return new DockerStore(files, config.docker_dir, log)
    .networks()
    .filter((network) => (network.isBound || network.isFlat) && !isBoundIpv6Only(network))
    .map(({ id, overlay }) => ({
      loss: `the Docker cluster network ${id.slice(0, 12)} on ${overlay}: containers can no longer start on it`,
    }));
}

/** An earlier master reads the overlays only from its file, and would undo the changes of the `network` commands. */
function convertOverlayFile(context: RollbackContext): RollbackEffect[] {
  const { config, files, network: active, release, log } = context;
  const convert = (path: string): RollbackEffect[] =>
    planEdit(files, path, ({ overlays }, text) => [
      ...listSyntaxChanges(text, release),
      ...listObjects(overlays).flatMap((overlay) => removeNewerKeys(overlay, OVERLAY_KEY_RELEASES, release)),
    ]).map((edit) => ({ edit }));
  if (config.cluster_secret_file === "") return convert(config.nodes_file);
  if (config.role !== "master" || active === undefined) return listHandOverEffects(context);
  const configured = config.overlay_network_file;
  if (!usesDcosConfig(context) && Bun.deepEquals(normalize(loadOverlayNetwork(config, log)), normalize(active)))
    return configured === "" ? [] : convert(configured);
  return writeOverlayFile(context, active, "write the cluster's current networks");
}

/** Never overwrites a DC/OS config.yaml, which has other content. */
function writeOverlayFile(context: RollbackContext, network: OverlayNetwork, change: string): RollbackEffect[] {
  const { config, configFile, files } = context;
  const configured = usesDcosConfig(context) ? "" : config.overlay_network_file;
  // The file must last as long as the setting. An earlier `leave` keeps the setting, but empties the state directory.
  const path = configured || `${dirname(configFile)}/rollback-networks.json`;
  const edits = planEdit(files, path, (content) => {
    for (const key of Object.keys(content)) delete content[key];
    Object.assign(content, serializeNetwork(network));
    return [change];
  });
  return edits.map((edit) => ({ edit, settings: configured === "" ? { overlay_network_file: path } : {} }));
}

function normalize(network: OverlayNetwork): object {
  return serializeNetwork({ ...network, overlays: network.overlays.toSorted((a, b) => (a.name < b.name ? -1 : 1)) });
}

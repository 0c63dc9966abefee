import type { FeatureContext } from "../../agent/feature.ts";
import type { SlotValues } from "../../agent/http/state-slot.ts";
import { networkAlias } from "../../cni/container-link.ts";
import { DRIVER } from "../../cnm-driver/engine.ts";
import { startController } from "../../lib/scheduling/controller.ts";
import { REST_MS } from "../../lib/scheduling/rest.ts";
import { quoteWord } from "../../lib/text/shell.ts";
import { toClusterName } from "../compose/names.ts";
import { formatUnsupported, ISOLATE_MEANING, isIsolated, listUnsupported } from "./fields.ts";
import { overlayNameOption, type PodmanNetwork, QUADLET_PREFIX, readPodmanNetworks } from "./network.ts";
import { PODMAN_NETWORKS, type PodmanNetworks } from "./rules.ts";

const POLL_INTERVAL_MS = 5000;

type Dependencies = Pick<FeatureContext, "clock" | "files" | "kernel" | "notifyStateChanged">;

/** Polls Podman's definitions, because Podman does not call a driver when it updates or removes a network. */
export function watchNetworks({ clock, files, kernel, notifyStateChanged }: Dependencies): SlotValues {
  let current: PodmanNetworks = { local: [], differing: [] };
  const refresh = (): void => {
    const previous = current;
    current = assessNetworks(readPodmanNetworks(files));
    if (!Bun.deepEquals(previous, current)) notifyStateChanged();
  };
  startController(clock, { name: "networks", run: refresh, pace: [POLL_INTERVAL_MS, REST_MS] });
  const countContainers = (network: string) =>
    kernel.links().filter(({ alias }) => alias?.startsWith(networkAlias(network))).length;
  const networks = {
    current: () => current,
    listLocal() {
      refresh();
      return current.local.map((network) => ({ ...network, containers: countContainers(network.name) }));
    },
  };
  return PODMAN_NETWORKS.provide(() => networks);
}

export function assessNetworks(all: readonly PodmanNetwork[]): PodmanNetworks {
  const networks = all.filter(({ driver }) => driver === DRIVER);
  const local = networks
    .filter((network) => overlayNameOption(network) === undefined)
    .map(({ name, subnets, internal = false }) => ({
      runtime: "podman" as const,
      name,
      subnets: (subnets ?? []).map(({ subnet }) => subnet),
      internal,
      command: formatRecreation(name, internal),
    }));
  const differing = networks.flatMap((network) => {
    const ignored = listUnsupported(network);
    const effects = [
      ...(isIsolated(network) ? [ISOLATE_MEANING] : []),
      ...(ignored.length > 0 ? [`the dcos driver ignores ${formatUnsupported(ignored)}`] : []),
    ];
    return effects.length === 0 ? [] : { name: network.name, effect: effects.join("; ") };
  });
  return { local, differing };
}

/** Returns the shell command that replaces a local network with a cluster network. */
function formatRecreation(name: string, isInternal: boolean): string {
  const overlay = toClusterName(name.replace(QUADLET_PREFIX, ""));
  const word = quoteWord(name);
  return [
    // Another host may have created the overlay already.
    `dcos-net network inspect ${overlay} || dcos-net network create ${overlay}${isInternal ? " --internal" : ""}`,
    `podman network rm ${word}`,
    `podman network create --driver ${DRIVER} --opt overlay=${overlay} ${word}`,
  ].join(" && ");
}

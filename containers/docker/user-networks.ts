import { NULL_IPAM } from "../../cnm-driver/binding.ts";
import { DRIVER, type EngineNetwork } from "../../cnm-driver/engine.ts";
import { isManaged } from "../../cnm-driver/overlay-network.ts";
import type { DockerStore } from "../../cnm-driver/store.ts";
import { quoteWord } from "../../lib/text/shell.ts";
import type { LocalNetworkEntry } from "../../overlay/api/networks.ts";
import { toClusterName } from "../compose/names.ts";

/** A Docker network that looks separate, but has the subnet and bridge of an overlay's other networks. */
export interface SharedNetwork {
  readonly name: string;
  readonly overlay: string;
  /** The names of the overlay's other Docker networks on this host. */
  readonly others: readonly string[];
  /** True if the network is internal, but its overlay is not. The driver creates no further such networks. */
  readonly isExposed: boolean;
  readonly command: string;
}

/** The networks that users created with the driver, and that are probably not what they expect. */
export interface UserNetworks {
  readonly local: readonly LocalNetworkEntry[];
  readonly shared: readonly SharedNetwork[];
}

/** `listed` supplies the names, which Docker does not send to the driver. */
export function assessUserNetworks(
  listed: readonly EngineNetwork[],
  store: Pick<DockerStore, "network" | "endpoints">,
  isInternal: (overlay: string) => boolean,
): UserNetworks {
  const networks = listed
    .flatMap((network) => {
      const record = store.network(network.id);
      return record === undefined ? [] : { network, record };
    })
    .sort((a, b) => (a.network.name < b.network.name ? -1 : 1));
  const byOverlay = Map.groupBy(networks, ({ record }) => record.overlay);
  const local = networks
    .filter(({ record }) => record.isLocal === true)
    .map(({ network, record }) => ({
      name: network.name,
      subnets: record.pools.map(({ pool }) => pool),
      internal: record.internal,
      containers: store.endpoints(record.id).length,
      command: formatRecreation(network),
    }));
  const shared = networks.flatMap(({ network, record: { overlay, internal, isBound, isLocal } }) => {
    const isExposed = internal && isLocal !== true && !isInternal(overlay);
    // These networks state that they are the overlay's.
    const isDeclared = isManaged(network) || isBound === true || network.options["network"] || network.name === overlay;
    const others = (byOverlay.get(overlay) ?? []).filter((other) => other.network !== network);
    if (!isExposed && (isDeclared || others.length === 0)) return [];
    return {
      name: network.name,
      overlay,
      others: others.map((other) => other.network.name),
      isExposed,
      command: formatRecreation(network),
    };
  });
  return { local, shared };
}

/** Returns the shell command that replaces a Docker network with a cluster network. */
function formatRecreation({ name, internal }: EngineNetwork): string {
  const options = `--driver ${DRIVER} --ipam-driver ${NULL_IPAM} -o network=${toClusterName(name)}`;
  const word = quoteWord(name);
  return `docker network rm ${word} && docker network create ${options}${internal ? " --internal" : ""} ${word}`;
}

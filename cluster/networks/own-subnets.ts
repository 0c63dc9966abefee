import type { LocalOverlay, LocalOverlays } from "../../inventory/adapters/overlays.ts";
import { contains, hostPrefix, type Prefix, parseIp } from "../../lib/address.ts";
import { Subscribers } from "../../lib/scheduling/subscribers.ts";
import type { Cluster } from "./cluster.ts";
import { listStaticAddresses } from "./flat.ts";

/** This node's subnets in all overlays, for the task sources. */
export class OwnSubnets implements LocalOverlays {
  readonly #listeners = new Subscribers();
  #subnets: readonly { readonly subnet: Prefix; readonly overlay: LocalOverlay }[] | undefined;

  get isLoading(): boolean {
    return this.#subnets === undefined;
  }

  /** Reads the subnets of node `self` from the cluster. */
  update({ nodes, overlays }: Cluster, self: string): void {
    const own = nodes.find(({ name }) => name === self);
    const subnets = overlays.flatMap(({ name, closed = false, ...keys }) => {
      const { v4, v6 } = own?.subnets.get(name) ?? {};
      // A container on any node can have a static address.
      const staticAddresses = listStaticAddresses(keys).map(hostPrefix);
      return [v4, v6, ...staticAddresses].flatMap((subnet) =>
        subnet === undefined ? [] : { subnet, overlay: { name, closed } },
      );
    });
    if (Bun.deepEquals(subnets, this.#subnets)) return;
    this.#subnets = subnets;
    this.#listeners.notify();
  }

  find(address: string): LocalOverlay | undefined {
    const ip = parseIp(address);
    return this.#subnets?.find(({ subnet }) => contains(subnet, ip))?.overlay;
  }

  subscribe(listener: () => void): () => void {
    return this.#listeners.add(listener);
  }
}

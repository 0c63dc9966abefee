import { assessNetworks } from "../../../../containers/netavark/user-networks.ts";

const network = { name: "systemd-shop", driver: "dcos", subnets: [{ subnet: "10.91.0.0/24" }] };

/** Observations that trigger the findings about Podman networks. */
export const PODMAN_EXAMPLES = {
  "podman-network-local": [{ podmanNetworks: { local: assessNetworks([network]).local } }],
  "podman-network-option": [{ options: { isolate: "true" } }, { network_dns_servers: ["192.0.2.53"] }].map(
    (fields) => ({ podmanNetworks: { differing: assessNetworks([{ ...network, ...fields }]).differing } }),
  ),
};

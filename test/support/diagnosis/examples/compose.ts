const PROJECT = { project: "shop", selection: ["/srv/shop"], isRecorded: true };
const DIVIDED = { ...PROJECT, service: "db", containers: ["shop-db-1"], nodes: ["n2"], remaining: ["web"] };

/** Observations that trigger the findings about Compose projects. */
export const COMPOSE_EXAMPLES = {
  "compose-divided": [false, true].map((isPlaced) => ({ compose: { divided: [{ ...DIVIDED, isPlaced }] } })),
  "compose-unprepared": [true, false].map((isExcluded) => ({
    compose: { unprepared: [{ ...PROJECT, services: ["db"], holders: ["n2:/srv/shop/compose.yaml"], isExcluded }] },
  })),
  "compose-local-bridge": [true, false].map((isPlanned) => ({
    compose: { localBridges: [{ ...PROJECT, network: "shop_back", services: ["web"], isPlanned }] },
  })),
  "compose-unplaced": [{ compose: { unplaced: [{ ...PROJECT, service: "cache" }] } }],
};

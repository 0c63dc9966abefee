/** Interface name patterns of other container networking products. */
const PRODUCTS_BY_LINK_PATTERN: readonly (readonly [RegExp, string])[] = [
  [/^flannel/, "flannel"],
  [/^cali[0-9a-f]{11}$|\.cali(?:co)?$/, "Calico"],
  [/^cilium_/, "Cilium"],
  [/^weave$/, "Weave Net"],
  [/^vhost0$/, "Contrail"],
];

/** Returns the product that owns the interface, or undefined if the name is not recognized. */
export function foreignNetworkOf(link: string): string | undefined {
  return PRODUCTS_BY_LINK_PATTERN.find(([pattern]) => pattern.test(link))?.[1];
}

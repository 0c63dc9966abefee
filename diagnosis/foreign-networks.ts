/** Interface name patterns of other container networking products. */
const BY_LINK: readonly (readonly [RegExp, string])[] = [
  [/^flannel/, "flannel"],
  [/^cali[0-9a-f]{11}$|\.cali(?:co)?$/, "Calico"],
  [/^cilium_/, "Cilium"],
  [/^weave$/, "Weave Net"],
  [/^vhost0$/, "Contrail"],
];

/** Returns the product that owns the interface, or undefined if the name is not recognized. */
export function foreignNetworkOf(link: string): string | undefined {
  return BY_LINK.find(([pattern]) => pattern.test(link))?.[1];
}

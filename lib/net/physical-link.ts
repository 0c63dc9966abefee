/** The kinds of links that lead to a physical network. A hardware link has no kind. */
const PHYSICAL_KINDS: readonly (string | undefined)[] = [undefined, "bond", "team", "vlan", "macvlan", "ipvlan"];

export function isPhysical({ kind }: { readonly kind?: string | undefined }): boolean {
  return PHYSICAL_KINDS.includes(kind);
}

/** The name and alias of the host end of the canary's veth pair, and its container ID in firewall entries. */
export const CANARY_NAME = "dcos-net-canary";

/** Returns true for the canary's bridge port, which does not count as a container. */
export function isCanaryLink({ name }: { readonly name: string }): boolean {
  return name === CANARY_NAME;
}

import type { Setting } from "./kinds.ts";

interface ModeSetting {
  readonly migration_mode: string;
}

/** Returns true if the agent replaces only the DC/OS daemon. It then must not use nftables or touch any bridge. */
export function isDcosMode({ migration_mode }: ModeSetting): boolean {
  return migration_mode === "dcos";
}

/** Returns the name of the systemd unit in which the agent runs. */
export function agentUnitName(config: ModeSetting): string {
  return isDcosMode(config) ? "dcos-net" : "dcos-net-agent";
}

/** If the DC/OS mode does not support the value, returns the requirement and the value to use instead. */
export function findDcosModeConflict(
  { inDcosMode: restriction }: Setting,
  value: string | number | undefined,
): { readonly problem: string; readonly replacement: string | number } | undefined {
  if (restriction === undefined || value === undefined || restriction.values.includes(value)) return undefined;
  const { values, reason } = restriction;
  const expected = values.join(" or ") || "empty";
  const problem = `must be ${expected} if migration_mode is dcos, not ${JSON.stringify(value)}: ${reason}`;
  return { problem, replacement: values[0] };
}

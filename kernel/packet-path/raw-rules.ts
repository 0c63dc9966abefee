/**
 * nftables rules for the prerouting and output hooks before connection tracking, in a form that any `inet` table can
 * hold. A base chain slows down every packet more than several rules do, so tables share these two chains.
 */
export interface RawRules {
  /** The declaration of each set, by name. */
  readonly sets: Readonly<Record<string, string>>;
  readonly chains: Readonly<Record<string, readonly string[]>>;
  /** The rules of both base chains. They must return to the base chain. */
  readonly hooked: readonly string[];
}

export const RAW_HOOKS = ["prerouting", "output"] as const;

/** Returns the commands that add the sets and the regular chains to a table. */
export function buildRawObjects(table: string, { sets, chains }: RawRules): string[] {
  return [
    ...Object.entries(sets).map(([name, body]) => `add set inet ${table} ${name} { ${body} }`),
    ...Object.entries(chains).flatMap(([name, rules]) => [
      `add chain inet ${table} ${name}`,
      ...rules.map((rule) => `add rule inet ${table} ${name} ${rule}`),
    ]),
  ];
}

export function buildRawChain(table: string, hook: (typeof RAW_HOOKS)[number], rules: readonly string[]): string[] {
  return [
    `add chain inet ${table} ${hook} { type filter hook ${hook} priority raw ; policy accept ; }`,
    ...rules.map((rule) => `add rule inet ${table} ${hook} ${rule}`),
  ];
}

/** An installed package, its relations as dpkg has them. */
export interface Package {
  readonly name: string;
  /** Every Debian has it. */
  readonly always: boolean;
  readonly provides: string;
  readonly depends: string;
}

/** The names of packages in a field: `a (>= 1), b:any | c` has three. */
function namesIn(field: string): string[] {
  return field
    .split(/[,|]/)
    .map((each) => each.trim().replace(/[\s:(].*$/, ""))
    .filter((name) => name !== "");
}

/** The packages that neither are wanted, nor on every Debian, nor come with one that is. */
export function beyond(packages: readonly Package[], wanted: readonly string[]): string[] {
  const providers = new Map<string, Package[]>();
  for (const each of packages) {
    for (const name of [each.name, ...namesIn(each.provides)]) {
      providers.set(name, [...(providers.get(name) ?? []), each]);
    }
  }
  const found = new Set<Package>();
  const waiting = [...packages.filter(({ always }) => always), ...wanted.flatMap((name) => providers.get(name) ?? [])];
  for (let next = waiting.pop(); next !== undefined; next = waiting.pop()) {
    if (found.has(next)) continue;
    found.add(next);
    waiting.push(...namesIn(next.depends).flatMap((name) => providers.get(name) ?? []));
  }
  return packages.filter((each) => !found.has(each)).map(({ name }) => name);
}

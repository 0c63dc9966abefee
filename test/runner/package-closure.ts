/** An installed package, with its relationship fields in dpkg syntax. */
export interface Package {
  readonly name: string;
  /** Whether the package is part of every Debian installation. */
  readonly always: boolean;
  readonly provides: string;
  readonly depends: string;
}

/** Parses package names from a field. For example, `a (>= 1), b:any | c` yields a, b and c. */
function namesIn(field: string): string[] {
  return field
    .split(/[,|]/)
    .map((each) => each.trim().replace(/[\s:(].*$/, ""))
    .filter((name) => name !== "");
}

/** Returns the packages outside the dependency closure of `wanted` and the base system. */
export function findUnlistedPackages(packages: readonly Package[], wanted: readonly string[]): string[] {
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

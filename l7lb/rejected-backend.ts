import type { Pool } from "./pool.ts";

/**
 * Finds the backend that caused an HAProxy configuration error, by line number or by name. If invalid input gets past
 * validation, this confines the failure to one backend. Returns undefined if no backend is responsible.
 */
export function findRejectedBackend(output: string, text: string, pool: Pool): string | undefined {
  const lines = text.split("\n");
  for (const [, number = ""] of output.matchAll(/\[[^\]\s]+:(\d+)\]/g)) {
    const before = lines.slice(0, Number(number)).reverse();
    const opening = before.find((line) => /^\w/.test(line)) ?? "";
    const name = opening.split(" ")[1] ?? "";
    if (pool.backends.has(name)) return name;
  }
  for (const [, name = ""] of output.matchAll(/'([^']+)'/g)) if (pool.backends.has(name)) return name;
  return undefined;
}

/** Returns a copy of the pool from which a backend and all references to that backend are removed. */
export function withoutBackend(pool: Pool, backend: string): Pool {
  const usesBackend = (each: { readonly backend: string }): boolean => each.backend === backend;
  const frontends = pool.frontends.flatMap((frontend) => {
    const { fallback, rules, ...rest } = frontend;
    if (frontend.by === "fallback" && fallback === backend) return [];
    const retained = rules?.filter((rule) => !usesBackend(rule));
    return [{ ...rest, ...(fallback !== backend && fallback && { fallback }), ...(retained && { rules: retained }) }];
  });
  return {
    ...pool,
    frontends,
    backends: new Map([...pool.backends].filter(([name]) => name !== backend)),
    routes: pool.routes.filter((route) => !usesBackend(route)),
    applications: new Map([...pool.applications].filter(([, name]) => name !== backend)),
  };
}

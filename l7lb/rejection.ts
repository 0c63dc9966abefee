import { proxyName } from "./config-frontend.ts";
import { listListeners } from "./listeners.ts";
import type { Pool } from "./pool.ts";
import type { Refusal } from "./refusal.ts";
import { listSlotGroups } from "./slots.ts";

/** A part of a pool that can be omitted without affecting the rest. A `line` is a global or default line. */
export interface Part {
  readonly kind: "backend" | "listener" | "line";
  readonly name: string;
}

/** A part that HAProxy does not accept. */
export interface Rejection extends Part {
  /** The rejected definition. A changed definition needs another validation. */
  readonly definition: string;
  readonly refusal: Refusal;
}

const REMEDIES: Readonly<Record<Part["kind"], string>> = {
  backend: "check the backend's labels or pool definition",
  listener: "check the frontend's labels or pool definition",
  line: "correct or remove that line of the template",
};

export function reject(pool: Pool, part: Part, error: string): Rejection {
  const [subject, noun] = part.kind === "line" ? ["global configuration", "a line"] : [part.name, `the ${part.kind}`];
  // The file is temporary, so its name and line numbers would not help.
  const reason = error.replace(/(?:config ?: )?(?:parsing )?\[[^\]\s]+:\d+\] ?:? ?/g, "").slice(0, 300);
  const refusal = { backend: subject, problem: `HAProxy rejected ${noun}: ${reason}`, remedy: REMEDIES[part.kind] };
  return { ...part, definition: describePart(pool, part), refusal };
}

/** Returns the rejections whose part is still in the pool, unchanged. */
export function filterCurrent(rejections: readonly Rejection[], pool: Pool): Rejection[] {
  return rejections.filter((rejection) => describePart(pool, rejection) === rejection.definition);
}

function describePart(pool: Pool, { kind, name }: Part): string {
  if (kind === "line") return String(listCustomLines(pool).includes(name));
  if (kind === "listener") return JSON.stringify(listListeners(pool).filter((each) => each.name === name));
  const backend = pool.backends.get(name);
  const rules = pool.frontends.flatMap(({ backendRules = [] }) => backendRules.filter((each) => each.backend === name));
  const servers = backend && listSlotGroups(backend).map(({ options }) => options);
  return JSON.stringify([{ ...backend, servers }, rules]);
}

function listCustomLines({ globalLines = [], defaultLines = [] }: Pool): string[] {
  return [...globalLines, ...defaultLines];
}

/** Returns the part that contains a line of the pool's configuration file. Line numbers start at 1. */
export function findPartAt(pool: Pool, lines: readonly string[], number: number): Part | undefined {
  const line = lines[number - 1]?.trim() ?? "";
  let isInRules = true;
  for (let index = number - 1; index >= 0; index--) {
    const text = lines[index] ?? "";
    if (text === "  # end of rules") isInRules = false;
    const [, keyword, name = ""] = /^(\w+|\s+# rules of) ?(\S*)/.exec(text) ?? [];
    if (keyword === undefined || (keyword.includes("#") && !isInRules)) continue;
    if (keyword === "frontend") {
      const listener = listListeners(pool).find((each) => proxyName(each, pool) === name);
      return listener && { kind: "listener", name: listener.name };
    }
    if (pool.backends.has(name)) return { kind: "backend", name };
    return listCustomLines(pool).includes(line) ? { kind: "line", name: line } : undefined;
  }
  return undefined;
}

/** Returns a copy of the pool without the parts and without any references to them. */
export function withoutParts(pool: Pool, parts: readonly Part[]): Pool {
  if (parts.length === 0) return pool;
  const omitted = new Set(parts.map(({ kind, name }) => `${kind} ${name}`));
  const keepsBackend = ({ backend }: { readonly backend: string }): boolean => !omitted.has(`backend ${backend}`);
  const keepsListener = ({ name }: { readonly name: string }): boolean => !omitted.has(`listener ${name}`);
  const keepsLine = (line: string): boolean => !omitted.has(`line ${line}`);
  const frontends = pool.frontends.filter(keepsListener).flatMap(({ fallback, rules, backendRules, ...frontend }) => {
    const hasFallback = fallback !== undefined && keepsBackend({ backend: fallback });
    if (frontend.by === "fallback" && fallback !== undefined && !hasFallback) return [];
    return {
      ...frontend,
      ...(hasFallback && { fallback }),
      ...(rules && { rules: rules.filter(keepsBackend) }),
      ...(backendRules && { backendRules: backendRules.filter(keepsBackend) }),
    };
  });
  return {
    ...pool,
    frontends,
    management: (pool.management ?? []).filter(keepsListener),
    backends: new Map([...pool.backends].filter(([backend]) => keepsBackend({ backend }))),
    routes: pool.routes.filter(keepsBackend),
    applications: new Map([...pool.applications].filter(([, backend]) => keepsBackend({ backend }))),
    globalLines: (pool.globalLines ?? []).filter(keepsLine),
    defaultLines: (pool.defaultLines ?? []).filter(keepsLine),
  };
}

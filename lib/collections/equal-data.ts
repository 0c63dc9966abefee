/**
 * Compares two trees of plain objects, arrays and primitives. A field that is undefined differs from a missing one, and
 * any other object equals only itself. `Bun.deepEquals` takes several times as long, so use this for each task or fact.
 */
export function equalData(a: unknown, b: unknown): boolean {
  if (a === b) return true;
  if (typeof a !== "object" || typeof b !== "object" || a === null || b === null) return false;
  if (Array.isArray(a)) return Array.isArray(b) && equalLists(a, b);
  return isPlain(a) && isPlain(b) && equalFields(a, b);
}

function isPlain(value: object): value is Readonly<Record<string, unknown>> {
  return Object.getPrototypeOf(value) === Object.prototype;
}

function equalLists(a: readonly unknown[], b: readonly unknown[]): boolean {
  if (a.length !== b.length) return false;
  for (let index = 0; index < a.length; index++) if (!equalData(a[index], b[index])) return false;
  return true;
}

function equalFields(a: Readonly<Record<string, unknown>>, b: Readonly<Record<string, unknown>>): boolean {
  let surplus = 0;
  for (const name in a) {
    if (!Object.hasOwn(b, name) || !equalData(a[name], b[name])) return false;
    surplus++;
  }
  for (const _ in b) surplus--;
  return surplus === 0;
}

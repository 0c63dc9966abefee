/** Returns the path of a view within the web UI, such as `nodes/n1-0b5c`. */
export function buildLink(...segments: readonly string[]): string {
  return segments.map(encodeURIComponent).join("/");
}

/** Identifies a finding in links. */
export function findingKey({ kind, object }: { readonly kind: string; readonly object: string }): string {
  return `${kind} ${object}`;
}

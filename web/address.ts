/** A parsed URL fragment, such as `nodes/n1-0b5c?search=web`. */
export interface Address {
  readonly view: string;
  /** The decoded path segments after the view name. */
  readonly parts: readonly string[];
  readonly query: URLSearchParams;
}

export function readAddress(hash: string): Address {
  const text = hash.replace(/^#\/?/, "");
  const [path = "", query = ""] = splitOnce(text, "?");
  const [view = "", ...parts] = path.split("/").map(decodeSegment);
  return { view, parts, query: new URLSearchParams(query) };
}

/** Builds a link to a view, omitting empty parameters. */
export function linkTo(path: readonly string[], query: Readonly<Record<string, string | number | undefined>> = {}) {
  const parameters = new URLSearchParams();
  for (const [key, value] of Object.entries(query))
    if (value !== undefined && value !== "" && value !== 0) parameters.set(key, String(value));
  const tail = parameters.size === 0 ? "" : `?${parameters}`;
  return `#/${path.map(encodeURIComponent).join("/")}${tail}`;
}

function splitOnce(text: string, separator: string): readonly [string, string] {
  const at = text.indexOf(separator);
  return at < 0 ? [text, ""] : [text.slice(0, at), text.slice(at + separator.length)];
}

/** Tolerates invalid percent-encoding in manually entered URLs. */
function decodeSegment(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

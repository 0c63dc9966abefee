import { applyEdits, modify } from "jsonc-parser";
import { isMap, isNode, parseDocument } from "yaml";
import { NetError, tryOr } from "../../lib/error.ts";
import { parseFileContent, syntaxForPath } from "../../lib/formats/document.ts";
import { decodeText } from "../../lib/formats/encoding.ts";
import { isObject } from "../../lib/formats/object.ts";
import { formatJson } from "../../lib/storage/json-file.ts";

type Content = Uint8Array | string | undefined;
/** The top-level keys of a settings file, as written. In a list of changes, undefined removes the key. */
export type RawSettings = Readonly<Record<string, unknown>>;

/** Returns a file's keys without validating them. Throws a NetError `invalid` for a syntax error. */
export function parseSettingsText(content: Content, path: string): RawSettings {
  const value = content === undefined ? {} : (parseFileContent(content, path) ?? {});
  if (isObject(value)) return value;
  throw new NetError("invalid", { tried: `read ${path}`, reason: "the file must contain keys with values" });
}

/** Returns the file's content with the changes. The other keys, their order, the layout and YAML comments stay. */
export function editSettingsText(content: Content, path: string, changes: RawSettings): string {
  const present = parseSettingsText(content, path);
  const wanted = Object.fromEntries(
    Object.entries({ ...present, ...changes }).filter(([, value]) => value !== undefined),
  );
  const text = content instanceof Uint8Array ? decodeText(content) : (content ?? "");
  const edits = Object.entries(changes).filter(([key, value]) => present[key] !== value);
  const isJson = syntaxForPath(path) === "json";
  if (isJson && Object.keys(present).length === 0) return formatJson(wanted);
  const edited = tryOr(() => (isJson ? editJson(text, edits) : editYaml(text, edits)), undefined);
  // A duplicate key or a YAML alias makes an edit miss its target or affect another key.
  if (edited !== undefined && tryOr(() => Bun.deepEquals(parseSettingsText(edited, path), wanted), false))
    return edited;
  if (isJson) return formatJson(wanted);
  throw new NetError("unsupported", {
    tried: `change ${path}`,
    reason: "the change cannot be made without rewriting other parts of the file",
    remedy: "replace the file's YAML aliases with their values and its tabs with spaces",
  });
}

function editJson(text: string, edits: readonly [string, unknown][]): string {
  const indent = /^[ \t]+(?=")/m.exec(text)?.[0] ?? "  ";
  const insertSpaces = !indent.startsWith("\t");
  const formattingOptions = { insertSpaces, tabSize: insertSpaces ? indent.length : 1, keepLines: false };
  return edits.reduce(
    (edited, [key, value]) => applyEdits(edited, modify(edited, [key], value, { formattingOptions })),
    text,
  );
}

function editYaml(text: string, edits: readonly [string, unknown][]): string {
  // The reader has checked the keys, which takes this parser quadratic time.
  const document = parseDocument(text.replaceAll("\r\n", "\n"), { uniqueKeys: false });
  const map = isMap(document.contents) ? document.contents : undefined;
  if (map === undefined) document.contents = null;
  else if (map.items.length === 0) map.flow = false;
  for (const [key, value] of edits) {
    if (value !== undefined) {
      document.set(key, value);
      continue;
    }
    // The comment above a removed key can be the heading of the file or of a section.
    const keys = map?.items.map((pair) => pair.key) ?? [];
    const index = keys.findIndex((node) => String(node) === key);
    const [removed, next] = [keys[index], keys[index + 1]];
    if (isNode(next)) {
      next.commentBefore = joinComments(removed?.commentBefore, next.commentBefore);
      next.spaceBefore ||= removed?.spaceBefore === true;
    } else document.comment = joinComments(removed?.commentBefore, document.comment);
    document.delete(key);
  }
  const edited = document.toString({ lineWidth: 0, flowCollectionPadding: false });
  return text.includes("\r\n") ? edited.replaceAll("\n", "\r\n") : edited;
}

function joinComments(...comments: (string | null | undefined)[]): string | null {
  return comments.filter(Boolean).join("\n") || null;
}

let lastText = "";
let lastHash = computeHash(lastText);

/** Returns an unsigned 32-bit hash. Remembers the last text, because an update looks up one key in several tables. */
export function hashKey(text: string): number {
  if (text !== lastText) {
    lastText = text;
    lastHash = computeHash(text);
  }
  return lastHash >>> 0;
}

/** FNV-1a over UTF-16 code units. The final mix strengthens the low bits for keys that differ only at the end. */
function computeHash(text: string): number {
  let hash = 0x811c9dc5 | 0;
  for (let index = 0; index < text.length; index++) hash = Math.imul(hash ^ text.charCodeAt(index), 0x01000193);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  return hash ^ (hash >>> 13);
}

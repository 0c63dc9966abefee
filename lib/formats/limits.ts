/** Far more levels than any real document has, and far fewer than would overflow the stack of a recursive reader. */
export const MAX_NESTING = 200;
export const NESTING_PROBLEM = `values can be nested at most ${MAX_NESTING} levels deep`;

/** Returns the offset of the first bracket that nests too deeply in JSON text, which need not be valid. */
export function findExcessiveNesting(text: string): number | undefined {
  let depth = 0;
  let isInString = false;
  for (let index = 0; index < text.length; index++) {
    const character = text[index];
    if (character === "\\") index++;
    else if (character === '"') isInString = !isInString;
    else if (isInString) continue;
    else if (character === "]" || character === "}") depth--;
    else if ((character === "[" || character === "{") && ++depth > MAX_NESTING) return index;
  }
  return undefined;
}

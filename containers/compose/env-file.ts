// Edits Compose's `.env` file. The last assignment of a variable wins, so an appended block takes effect without
// changing the user's lines. Text is Latin-1, which preserves every byte of a file in any encoding.

const COMMENT = "# Added by `dcos-net compose prepare`. To undo, run `dcos-net compose remove`.";
const PATTERN = COMMENT.replaceAll(".", "\\.");
/** The block starts with a line break unless it created the file. An editor may have converted its line endings. */
const BLOCK = new RegExp(`(^|\\r\\n(?=${PATTERN}\\r)|\\n)${PATTERN}\\r?\\nCOMPOSE_FILE=[^\\r\\n]*(?:\\r?\\n|$)`);

/** Returns the file's text with a block that sets COMPOSE_FILE. `text` is undefined if the file does not exist. */
export function addFileList(text: string | undefined, list: string): string {
  const value = /^[\w./:-]+$/.test(list) ? list : `'${list}'`;
  return `${text === undefined ? "" : `${text}\n`}${COMMENT}\nCOMPOSE_FILE=${Buffer.from(value).toString("latin1")}\n`;
}

/** Reverses {@link addFileList}, and keeps lines that were added later. */
export function removeFileList(text: string | undefined): string | undefined {
  const match = text === undefined ? null : BLOCK.exec(text);
  if (text === undefined || match === null) return text;
  const [before, after] = [text.slice(0, match.index), text.slice(match.index + match[0].length)];
  if (after === "") return match[1] === "" ? undefined : before;
  return before === "" || before.endsWith("\n") ? before + after : `${before}\n${after}`;
}

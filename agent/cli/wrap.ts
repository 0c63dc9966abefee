/** The programs that suggested fixes name. */
const PROGRAM = "(?:dcos-net|docker|podman|systemctl|sysctl|nft|ip6?tables|firewall-cmd|ufw|ip|apt|dnf|modprobe)";

/**
 * Matches the text between two possible line breaks, with the spaces after it. A line never breaks inside a command,
 * because users copy commands. A command is in backticks, or it ends the text and follows a colon or an indentation.
 */
const PIECE = new RegExp(`(?<=^ *|: )${PROGRAM} .*|(?:\`[^\`]*\`|[^ ,])+,* *|,+ *| +`, "g");

/** The position after the hyphen in a range of addresses. */
const RANGE_MIDDLE = /(?<=^[\da-f]*[.:][\da-f.:]*-)(?=[\da-f]+[.:])/;

function splitPieces(text: string): string[] {
  return (text.match(PIECE) ?? []).flatMap((piece) => piece.split(RANGE_MIDDLE));
}

export function widthOf(text: string): number {
  return Bun.stringWidth(text);
}

/** Returns the parts of a text that `wrap` never splits. */
export function splitUnbreakable(text: string): string[] {
  return splitPieces(text).map((piece) => piece.trimEnd());
}

/** Breaks a text after spaces and commas. A part that is longer than `width` gets a line of its own. */
export function wrap(text: string, width: number): string[] {
  const lines: string[] = [];
  let line = "";
  for (const piece of splitPieces(text)) {
    if (line.trim() !== "" && widthOf(line + piece.trimEnd()) > width) {
      lines.push(line.trimEnd());
      line = "";
    }
    line += piece;
  }
  return [...lines, line.trimEnd()];
}

/** Removes the middle of a text, because the names of replicas and nodes often differ only at their end. */
export function elide(text: string, width: number): string {
  if (widthOf(text) <= width) return text;
  const tail = takeWidth([...text].reverse(), Math.floor((width - 1) / 2)).reverse();
  return `${takeWidth([...text], Math.ceil((width - 1) / 2)).join("")}…${tail.join("")}`;
}

function takeWidth(characters: readonly string[], width: number): string[] {
  let used = 0;
  return characters.filter((character) => {
    used += widthOf(character);
    return used <= width;
  });
}

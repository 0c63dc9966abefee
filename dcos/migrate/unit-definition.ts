/** One assignment in the [Service] section of a unit file. */
export interface Directive {
  readonly key: string;
  readonly value: string;
  /** The unit file or drop-in that contains the assignment. */
  readonly file: string;
}

/** Parses the output of `systemctl cat`, which starts each file with a comment that names it (systemd.syntax(7)). */
export function parseServiceDirectives(text: string): Directive[] {
  const directives: Directive[] = [];
  let [file, section, pending] = ["", "", ""];
  for (const raw of text.split("\n")) {
    const header = /^# (\/\S+\.(?:service|conf))$/.exec(raw)?.[1];
    if (header !== undefined) [file, section, pending] = [header, "", ""];
    if (/^\s*[#;]/.test(raw)) continue;
    const line = pending + raw.trim();
    pending = line.endsWith("\\") ? `${line.slice(0, -1).trimEnd()} ` : "";
    if (pending !== "") continue;
    if (line.startsWith("[")) section = line;
    const [, key, value = ""] = /^(\w+)\s*=\s*(.*)$/.exec(line) ?? [];
    if (section === "[Service]" && key !== undefined) directives.push({ key, value, file });
  }
  return directives;
}

/** Returns the values of a list directive. An empty assignment discards the earlier values. */
export function listValues(directives: readonly Directive[], key: string): string[] {
  const values = directives.filter((each) => each.key === key).map(({ value }) => value);
  return values.slice(values.lastIndexOf("") + 1);
}

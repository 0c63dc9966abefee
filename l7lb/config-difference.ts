import type { Config } from "./config.ts";

/** Matches the lines that can restrict access, and the lines that those depend on. */
const ACCESS_LINE = /^ {2}(?:acl|user|tcp-request|http-request (?:auth|deny|reject|silent-drop|tarpit)) /;

/** The changes that a worker lacks until the next reload. */
export interface ConfigDifference {
  /** The backends whose configuration differs. */
  readonly pending: ReadonlySet<string>;
  /** The backends that have new access rules. */
  readonly restricted: ReadonlySet<string>;
}

export function compareConfigs(loaded: Config, desired: Config): ConfigDifference {
  const [before, after] = [new Set(loaded.sections), new Set(desired.sections)];
  const oldLines = groupLines(loaded.sections.filter((section) => !after.has(section)));
  const newLines = groupLines(desired.sections.filter((section) => !before.has(section)));
  const restricted = [...newLines].flatMap(([backend, lines]) => {
    const known = oldLines.get(backend);
    return [...lines].some((line) => ACCESS_LINE.test(line) && !known?.has(line)) ? backend : [];
  });
  return { pending: new Set(newLines.keys()), restricted: new Set(restricted) };
}

/** Returns each backend's lines: its section, its user list and its rules in frontends. */
function groupLines(sections: readonly string[]): Map<string, Set<string>> {
  const groups = new Map<string, Set<string>>();
  for (const section of sections) {
    let owner: string | undefined;
    for (const line of section.split("\n")) {
      owner = /^(?:backend|userlist| {2}# rules of) (\S+)/.exec(line)?.[1] ?? owner;
      if (line === "  # end of rules") owner = undefined;
      if (owner !== undefined) groups.set(owner, (groups.get(owner) ?? new Set<string>()).add(line));
    }
  }
  return groups;
}

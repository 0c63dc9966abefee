import type { Files } from "../../lib/storage/files.ts";

// Release a5a9f4e encoded the names in a certificate store with colons. No numbered migration renames the files,
// because a running HAProxy refers to them, and because the standalone load balancer has no agent.

export interface ColonFiles {
  /** HAProxy needs a reload to drop these files from its crt-list. */
  readonly names: readonly string[];
  /** Takes the name that the store gives the file now. */
  findPath(name: string): string | undefined;
}

export function readColonFiles(files: Pick<Files, "list">, directory: string): ColonFiles {
  const names = files.list(directory).filter((name) => name.indexOf(":") > 0);
  return {
    names,
    findPath(name) {
      // The encoding escapes a plus sign, so each one in the name is a mark.
      const colonName = name.replaceAll("+", ":");
      return names.includes(colonName) ? `${directory}/${colonName}` : undefined;
    },
  };
}

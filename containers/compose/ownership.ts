import type { ProjectClaim } from "../../cluster/definition/kinds/compose.ts";
import { NetError } from "../../lib/error.ts";
import { formatList } from "../../lib/log.ts";
import type { Candidate } from "./api.ts";

/** A directory that has a project name on some node. */
export interface Holder extends Omit<ProjectClaim, "project"> {
  /** The node's name. */
  readonly node: string;
  /** The digests of the files as they are now. Absent if the node is silent, or cannot read them. */
  readonly current?: readonly string[] | undefined;
  readonly defined?: readonly string[] | undefined;
  /** Set if the node's agent has not answered. */
  readonly isSilent?: boolean;
}

/** Returns undefined if too little is known about the holder's files. */
export function isSameProject(candidate: Candidate, { fingerprints, digests, current }: Holder): boolean | undefined {
  if (fingerprints === undefined && digests === undefined && current === undefined) return undefined;
  if (candidate.fingerprint !== undefined && fingerprints?.includes(candidate.fingerprint)) return true;
  const hasFiles = (other: readonly string[] | undefined): boolean =>
    other !== undefined && Bun.deepEquals(other, candidate.digests);
  // If the same files have another fingerprint, a variable or an included file selects other services or images.
  if (hasFiles(digests)) return fingerprints === undefined || candidate.fingerprint === undefined;
  // Most edits need no `prepare`, so the holder may not have prepared its current files.
  return hasFiles(current);
}

/**
 * Throws a NetError `conflict` unless the candidate is the project of one of the holders. One is enough, because the
 * hosts' files differ during an edit. Returns a warning if no holder's files could be compared.
 */
export function requireSameProject(candidate: Candidate, holders: readonly Holder[]): string[] {
  const results = holders.map((holder) => isSameProject(candidate, holder));
  if (holders.length === 0 || results.includes(true)) return [];
  const hasServices = ({ defined }: Holder): boolean =>
    defined === undefined || candidate.defined === undefined || Bun.deepEquals(defined, candidate.defined);
  if (results.includes(false) || !holders.some(hasServices)) throw conflictError(candidate.project, holders);
  return [
    describeUncompared(
      candidate.project,
      holders.map(({ node }) => node),
    ),
  ];
}

export function describeUncompared(project: string, nodes: readonly string[]): string {
  return `project ${project} already exists, and the files on ${formatList(nodes)} cannot be compared with these; if this is another project, run \`dcos-net compose remove --keep-networks\` here, and prepare it with another --project-name`;
}

function conflictError(project: string, holders: readonly Holder[]): NetError {
  const places = holders.map(({ node, file, isSilent }) => `${node}:${file}${isSilent ? " (not responding)" : ""}`);
  const forget = holders.some(({ isSilent }) => isSilent) ? ", or `dcos-net node forget` for a host that is gone" : "";
  return new NetError("conflict", {
    tried: `prepare project ${project}`,
    reason: `a project with other Compose files or images has this name: ${formatList(places)}`,
    remedy: [
      "give this project its own name, with `name:` in its file or with --project-name",
      `if the other project is obsolete, stop it and run \`dcos-net compose remove --project-name ${project}\` on its hosts${forget}`,
      "if both are the same project, copy its files here, or add --force",
    ].join("; "),
  });
}

import type { Files } from "../lib/files.ts";

/** The record of the changes that `init` or `join` made to this host. */
export function membershipPath(stateDir: string): string {
  return `${stateDir}/membership.json`;
}

/** This file exists from the first change that `leave` makes until the command finishes or an agent starts. */
export function leaveMarkerPath(stateDir: string): string {
  return `${stateDir}/leaving`;
}

export function hasUnfinishedLeave(files: Files, stateDir: string): boolean {
  return files.stat(leaveMarkerPath(stateDir)) !== undefined;
}

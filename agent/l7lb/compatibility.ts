import type { CompatibilityEntry } from "../../l7lb/compatibility.ts";

/** A section of the compatibility table. */
export interface CompatibilitySection {
  readonly title: string;
  /** An introduction in Markdown, with links relative to the manual's directory. */
  readonly introduction?: string;
  readonly entries: readonly CompatibilityEntry[];
}

/** All features of marathon-lb and Edge-LB, in the order of docs/l7-compatibility.md. */
export const COMPATIBILITY: readonly CompatibilitySection[] = [
  // marathon-lb labels and templates.
  // The marathon-lb command and container.
  // Edge-LB.
];

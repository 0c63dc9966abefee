import type { CompatibilityEntry } from "../../l7lb/compatibility.ts";
import { ENDPOINTS, FLAGS, MODES, SIGNALS, VARIABLES } from "./standalone/compatibility.ts";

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
  {
    title: "marathon-lb options",
    introduction:
      "This section and the next four apply to [`dcos-net l7 marathon-lb`](cli.md#dcos-net-l7-marathon-lb).",
    entries: FLAGS,
  },
  { title: "marathon-lb modes", entries: MODES },
  { title: "marathon-lb environment variables", entries: VARIABLES },
  { title: "marathon-lb signals", entries: SIGNALS },
  { title: "marathon-lb endpoints on port 9090", entries: ENDPOINTS },
  // Edge-LB.
];

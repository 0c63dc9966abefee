import type { Finding, Severity } from "./finding.ts";
import type { Observations } from "./observations.ts";

/** What a row finds: the part of a finding that depends on what was seen. */
export interface Found extends Pick<Finding, "object" | "cause" | "remedy" | "owner" | "impact"> {
  /** Since when, where it is known better than by when it was first found: milliseconds since 1970. */
  readonly since?: number;
  /** Where one row has cases that matter more or less than it says. */
  readonly severity?: Severity;
  /** Id of the node, or name of the thing, that this and its consequences have in common. */
  readonly scope?: string;
}

/** One kind of trouble: the whole of what the project knows about it. */
export interface Row<Seen = Observations> {
  readonly kind: string;
  readonly severity: Severity;
  /** Kinds that are only consequences of this one, and aren't told beside it: those of the same scope, or all of them
   *  where this one has none. */
  readonly hides?: readonly string[];
  find(seen: Seen): Iterable<Found>;
}

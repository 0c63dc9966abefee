/** The level of support for a feature of marathon-lb or Edge-LB. */
export type Support =
  /** The feature works as in the original. */
  | "applied"
  /** The feature works, with the difference that the note describes. */
  | "differs"
  /** The feature is accepted, and dcos-net behaves correctly without it. */
  | "not needed"
  /** The feature is not applied, and each use is reported. */
  | "reported";

/** A row of the compatibility table. */
export interface CompatibilityEntry {
  /** The name in the original, such as `HAPROXY_{n}_VHOST` or `--strict-mode`. */
  readonly name: string;
  readonly support: Support;
  /** One or two sentences in Markdown. Required unless the feature is applied. */
  readonly note?: string;
}

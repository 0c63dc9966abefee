/** The conditions under which a container attaches to an overlay. Stored in CNI files as `dcosNet.guard`. */
export interface NetworkGuard {
  /** The inet tables that must list the overlay's bridge in their {@link READY_SET}. */
  readonly tables: readonly string[];
  readonly bindAddresses?: boolean;
  readonly bridgeNetfilter?: boolean;
}

/** The set in which a table lists the bridges that its rules cover. */
export const READY_SET = "ready_bridges";

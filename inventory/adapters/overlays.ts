/** The overlay that a local address belongs to. */
export interface LocalOverlay {
  readonly name: string;
  /** True if containers on other networks cannot reach the overlay's addresses directly. */
  readonly closed: boolean;
}

/** Identifies the addresses that other nodes route to this node. */
export interface LocalOverlays {
  /** True until the node's subnets are known. Until then, `find` returns undefined for every address. */
  readonly isLoading?: boolean;
  /** Returns the overlay of a canonical address, or undefined if the address is in none of this node's subnets. */
  find(address: string): LocalOverlay | undefined;
  /** Calls `listener` whenever the results of `find` may have changed. Returns an unsubscribe function. */
  subscribe(listener: () => void): () => void;
}

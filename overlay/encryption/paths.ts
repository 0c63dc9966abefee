import type { EncryptedRouting } from "../../cluster/networks/applied.ts";
import type { TunnelKind } from "./model.ts";

/** The interval between calls of {@link PeerPaths.takeProbes}. */
export const PROBE_TICK_MS = 500;
/** Unanswered probes after which WireGuard counts as broken. Covers one repeated handshake, which takes 5 s. */
const MAX_MISSES = 12;
const MAX_PEERS_PER_TICK = 64;
/** The minimum number of ticks between probes of a peer whose state is stable. */
const MIN_STABLE_TICKS = 4;

type Mode = EncryptedRouting["mode"];

interface Path {
  /** True if traffic to the peer goes through WireGuard. */
  isEncrypted: boolean;
  /** Undefined until a probe through WireGuard was answered or too many were missed. */
  isAnswering: boolean | undefined;
  /** The probes through WireGuard since the last answer. */
  misses: number;
  returnRoute: TunnelKind | undefined;
  /** The tick of the last probe. */
  probedAt: number;
}

export type PathState = Readonly<Pick<Path, "isEncrypted" | "isAnswering" | "returnRoute">>;

/**
 * Chooses the tunnel for each WireGuard peer. A route moves only after a probe through the other tunnel was answered,
 * so the nodes can change their mode in any order. An answer follows the peer's own route, and so reveals that route.
 */
export class PeerPaths {
  readonly #paths = new Map<string, Path>();
  #mode: Mode;
  #tick = 0;

  constructor(mode: Mode) {
    this.#mode = mode;
  }

  get states(): ReadonlyMap<string, PathState> {
    return this.#paths;
  }

  /** True if traffic to or from a peer may still go through WireGuard. */
  get isInUse(): boolean {
    return this.#paths
      .values()
      .some((path) => path.isEncrypted || (path.isAnswering !== false && path.returnRoute !== "vxlan"));
  }

  setMode(mode: Mode): void {
    if (mode === this.#mode) return;
    const wasRequired = this.#mode === "required";
    this.#mode = mode;
    for (const path of this.#paths.values()) {
      // The device must not be removed because of an old answer.
      if (mode === "off") path.returnRoute = undefined;
      if (mode === "required") path.isEncrypted = true;
      // The peer may have recovered since the last probe, and may not accept VXLAN yet.
      if (wasRequired && path.isAnswering === false) [path.isAnswering, path.misses] = [undefined, 0];
      path.probedAt = Number.NEGATIVE_INFINITY;
    }
  }

  /** Sets the peers of the device. `encrypted` holds the new peers that already have routes through WireGuard. */
  setPeers(nodes: readonly string[], encrypted: ReadonlySet<string>): void {
    const wanted = new Set(nodes);
    for (const node of this.#paths.keys()) if (!wanted.has(node)) this.#paths.delete(node);
    for (const node of nodes.filter((each) => !this.#paths.has(each))) {
      this.#paths.set(node, {
        isEncrypted: this.#mode === "required" || encrypted.has(node),
        isAnswering: undefined,
        misses: 0,
        returnRoute: undefined,
        probedAt: Number.NEGATIVE_INFINITY,
      });
    }
  }

  /** Advances by one tick, and returns the probes to send. Stable peers share about one probe per tick. */
  takeProbes(): { readonly node: string; readonly through: TunnelKind }[] {
    this.#tick += 1;
    const stableTicks = Math.max(MIN_STABLE_TICKS, this.#paths.size);
    const due = [...this.#paths]
      .filter(([, path]) => !this.#isStable(path) || this.#tick - path.probedAt >= stableTicks)
      .sort(([, a], [, b]) => a.probedAt - b.probedAt || 0)
      .slice(0, MAX_PEERS_PER_TICK);
    return due.flatMap(([node, path]) => {
      path.probedAt = this.#tick;
      if (++path.misses > MAX_MISSES) this.#markBroken(path);
      const tunnels: TunnelKind[] = !this.#isEncrypting() ? ["wireguard", "vxlan"] : ["wireguard"];
      return tunnels.map((through) => ({ node, through }));
    });
  }

  recordAnswer(node: string, sentThrough: TunnelKind, returnRoute: TunnelKind): void {
    const path = this.#paths.get(node);
    if (path === undefined) return;
    path.returnRoute = returnRoute;
    if (sentThrough === "vxlan") {
      if (!this.#isEncrypting()) path.isEncrypted = false;
      return;
    }
    path.misses = 0;
    path.isAnswering = true;
    if (this.#isEncrypting()) path.isEncrypted = true;
  }

  #isEncrypting(): boolean {
    return this.#mode === "preferred" || this.#mode === "required";
  }

  #isStable({ isAnswering, isEncrypted, misses, returnRoute }: Path): boolean {
    if (isAnswering === false) return true;
    if (isAnswering === undefined || misses > 0) return false;
    return !this.#isEncrypting() ? !isEncrypted && returnRoute === "vxlan" : isEncrypted && returnRoute === "wireguard";
  }

  #markBroken(path: Path): void {
    path.isAnswering = false;
    path.returnRoute = undefined;
    path.isEncrypted = this.#mode === "required";
  }
}

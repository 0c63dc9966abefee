import { catchNetError, NetError } from "../../lib/error.ts";
import type { Change, Dataplane, IsExclusive, PrepareResult, ServiceCounters } from "../dataplane.ts";
import type { Service } from "../service.ts";
import { computeFingerprint } from "./socket-fingerprint.ts";
import { LargeServices } from "./socket-large.ts";
import { serviceKey } from "./socket-layout.ts";
import { readCounters, readServices } from "./socket-read.ts";
import { type SocketPaths, SocketResources } from "./socket-resources.ts";
import { sweep } from "./socket-sweep.ts";
import { ConnectionTerminator } from "./socket-terminate.ts";
import { writeChanges } from "./socket-write.ts";

/**
 * Opens the eBPF data plane. Programs on socket system calls connect clients directly to a backend, so there is no
 * per-packet cost. Serves all processes in a cgroup, in any network namespace.
 */
export function openSocketDataplane(paths: SocketPaths, isExclusive: IsExclusive = () => true): Dataplane {
  return new SocketDataplane(new SocketResources(paths), isExclusive);
}

class SocketDataplane implements Dataplane {
  readonly kind = "socket";
  readonly #terminator = new ConnectionTerminator();
  readonly #largeServices = new LargeServices();
  #incompleteServices: ReadonlySet<string> = new Set();
  /** The map fingerprint at the last read. Cleared on every write. */
  #lastFingerprint: bigint | undefined;

  constructor(
    private readonly resources: SocketResources,
    private readonly isExclusive: IsExclusive,
  ) {}

  prepare(): PrepareResult {
    const created = this.resources.prepare();
    const maps = this.resources.maps();
    if (maps === undefined) return { created };
    const { repaired, broken } = sweep(maps, this.#incompleteServices, this.isExclusive);
    this.#incompleteServices = broken;
    this.#terminator.end(maps, (service) => !broken.has(service));
    return { created: [...created, ...repaired] };
  }

  read(): Service[] {
    const maps = this.resources.maps();
    if (maps === undefined) return [];
    this.#lastFingerprint = computeFingerprint(maps);
    return readServices(maps);
  }

  isQuiet(): boolean {
    const maps = this.resources.maps();
    if (maps === undefined || this.#lastFingerprint === undefined) return false;
    if (this.#incompleteServices.size > 0 || this.#terminator.needsSecondSearch || !this.resources.isIntact())
      return false;
    return computeFingerprint(maps) === this.#lastFingerprint;
  }

  apply(changes: readonly Change[]): (Error | undefined)[] {
    const maps = this.resources.maps();
    if (maps === undefined) return changes.map(() => unpreparedError());
    this.#lastFingerprint = undefined;
    const { outcome, orphaning } = writeChanges(maps, changes, this.#largeServices, this.isExclusive);
    if (orphaning.length === 0) return outcome;
    const affected = new Set(orphaning.map((index) => changedServiceName(changes[index])));
    const failure = catchNetError(() => this.#terminator.end(maps, (service) => affected.has(service)));
    if (failure instanceof NetError) for (const index of orphaning) outcome[index] ??= failure;
    return outcome;
  }

  async counters(): Promise<ServiceCounters[]> {
    const maps = this.resources.maps();
    return maps === undefined ? [] : readCounters(maps);
  }

  /** Existing connections survive, because they go directly to their backends. */
  remove(): void {
    this.resources.remove();
  }

  close(): void {
    this.resources.close();
  }
}

function unpreparedError(): NetError {
  return new NetError("unavailable", {
    tried: "change services of the socket data plane",
    reason: "the BPF maps do not exist",
    remedy: "prepare the data plane first",
  });
}

/** Returns the hex key of the changed service. */
function changedServiceName(change: Change | undefined): string | undefined {
  if (change === undefined) return undefined;
  return serviceKey(change.do === "put" ? change.service : change.key).toHex();
}

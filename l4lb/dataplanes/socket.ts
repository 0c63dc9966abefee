import { NetError } from "../../lib/error.ts";
import type { Change, Dataplane, PrepareResult, ServiceCounters } from "../dataplane.ts";
import type { Service } from "../service.ts";
import { fingerprint } from "./socket-fingerprint.ts";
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
export function openSocketDataplane(places: SocketPaths): Dataplane {
  return new SocketDataplane(new SocketResources(places));
}

class SocketDataplane implements Dataplane {
  readonly kind = "socket";
  readonly #ender = new ConnectionTerminator();
  readonly #large = new LargeServices();
  #broken: ReadonlySet<string> = new Set();
  /** The map fingerprint at the last read. Cleared on every write. */
  #read: bigint | undefined;

  constructor(private readonly foundation: SocketResources) {}

  prepare(): PrepareResult {
    const made = this.foundation.prepare();
    const maps = this.foundation.maps();
    if (maps === undefined) return { made };
    const { repaired, broken } = sweep(maps, this.#broken);
    this.#broken = broken;
    this.#ender.end(maps, (service) => !broken.has(service));
    return { made: [...made, ...repaired] };
  }

  read(): Service[] {
    const maps = this.foundation.maps();
    if (maps === undefined) return [];
    this.#read = fingerprint(maps);
    return readServices(maps);
  }

  isQuiet(): boolean {
    const maps = this.foundation.maps();
    if (maps === undefined || this.#read === undefined) return false;
    if (this.#broken.size > 0 || this.#ender.isLooking || !this.foundation.isIntact()) return false;
    return fingerprint(maps) === this.#read;
  }

  apply(changes: readonly Change[]): (Error | undefined)[] {
    const maps = this.foundation.maps();
    if (maps === undefined) return changes.map(() => unprepared());
    this.#read = undefined;
    const { outcome, orphaning } = writeChanges(maps, changes, this.#large);
    if (orphaning.length === 0) return outcome;
    const concerned = new Set(orphaning.map((index) => keyOf(changes[index])));
    try {
      this.#ender.end(maps, (service) => concerned.has(service));
    } catch (error) {
      if (!(error instanceof NetError)) throw error;
      for (const index of orphaning) outcome[index] ??= error;
    }
    return outcome;
  }

  counters(): ServiceCounters[] {
    const maps = this.foundation.maps();
    return maps === undefined ? [] : readCounters(maps);
  }

  /** Existing connections survive, because they go directly to their backends. */
  remove(): void {
    this.foundation.remove();
  }

  close(): void {
    this.foundation.close();
  }
}

function unprepared(): NetError {
  return new NetError("unavailable", {
    tried: "change services of the socket data plane",
    said: "the BPF maps do not exist",
    remedy: "prepare the data plane first",
  });
}

/** Returns the hex key of the changed service. */
function keyOf(change: Change | undefined): string | undefined {
  if (change === undefined) return undefined;
  return serviceKey(change.do === "put" ? change.service : change.key).toHex();
}

import type { BpfMap } from "../../../kernel/bpf/map.ts";
import { systemCall } from "../../../kernel/system/ffi.ts";
import { CONTROL } from "./layout.ts";
import { LEASE_MS } from "./model.ts";

const CLOCK_MONOTONIC_COARSE = 6;

/** The agent's side of the control block. Its programs take nothing before the first {@link grant}. */
export class Terms {
  readonly #map: BpfMap;
  readonly #view = new DataView(new ArrayBuffer(CONTROL.bytes));

  constructor(map: BpfMap, leaseMs = LEASE_MS) {
    this.#map = map;
    this.#view.setBigUint64(CONTROL.leaseNs.offset, toNanoseconds(leaseMs), true);
  }

  /** Sets the deadline, and the generation of the examined ruleset. With 0, the programs learn and start nothing. */
  grant(ms: number, ruleset: number, pausesPeers = false): void {
    this.#view.setBigUint64(CONTROL.deadline.offset, readKernelClockNs() + toNanoseconds(ms), true);
    this.#view.setUint32(CONTROL.ruleset.offset, ruleset, true);
    this.#view.setUint32(CONTROL.pausesPeers.offset, Number(pausesPeers), true);
    this.#write();
  }

  /** Ends all leases and routes, and voids the notes of the packets that are on their way through netfilter. */
  revoke(): void {
    this.#view.setUint32(CONTROL.generation.offset, this.#view.getUint32(CONTROL.generation.offset, true) + 1, true);
    this.#write();
  }

  /** Keeps the programs from learning and starting anything. Returns the function that undoes this. */
  pause(revokes = true): () => void {
    const { offset } = CONTROL.ruleset;
    const ruleset = this.#view.getUint32(offset, true);
    this.#view.setUint32(offset, 0, true);
    if (revokes) this.revoke();
    else this.#write();
    return () => {
      this.#view.setUint32(offset, ruleset, true);
      this.#write();
    };
  }

  /** Sends new flows and the VXLAN packets through netfilter until the next {@link grant}. */
  pauseForTrace(): void {
    this.#view.setUint32(CONTROL.pausesPeers.offset, 1, true);
    this.pause();
  }

  #write(): void {
    this.#map.set(new Uint8Array(4), new Uint8Array(this.#view.buffer));
  }
}

/** Reads the clock that the programs use. */
export function readKernelClockNs(): bigint {
  const time = new BigInt64Array(2);
  systemCall("read the monotonic clock", "clock_gettime", CLOCK_MONOTONIC_COARSE, new Uint8Array(time.buffer));
  const [seconds = 0n, nanoseconds = 0n] = time;
  return seconds * 1_000_000_000n + nanoseconds;
}

function toNanoseconds(ms: number): bigint {
  return BigInt(Math.round(ms)) * 1_000_000n;
}

import { expect } from "chai";
import * as fc from "fast-check";
import type { LogEntry } from "../../../gossip/log-entry.ts";
import { OwnerLog } from "../../../gossip/owner-log.ts";

/** Enough keys for the log to build its index. */
const KEYS = 40;
const write = fc.record({ key: fc.nat(KEYS - 1), size: fc.option(fc.nat(20), { nil: undefined }) });
const step = fc.oneof(
  { weight: 30, arbitrary: fc.array(write, { minLength: 1, maxLength: 20 }) },
  { weight: 1, arbitrary: fc.constant("drop removals" as const) },
);

/** Fetches all entries after a version, in size-limited deltas. */
function fetched(log: OwnerLog, version: number, limit: number): readonly LogEntry[] {
  const entries: LogEntry[] = [];
  for (let at = version; at < log.version;) {
    const delta = log.delta(at, log.floor, limit);
    if (delta === undefined || delta.to <= at) throw new Error(`nothing follows ${at}`);
    entries.push(...delta.entries);
    at = delta.to;
  }
  return entries;
}

/** Builds a log and a reference map of each key's last write, in version order. */
class Written {
  readonly log = new OwnerLog("n1", 1);
  readonly last = new Map<string, LogEntry>();

  constructor() {
    for (let key = 0; key < KEYS; key++) this.put(key, 1);
  }

  put(number: number, size: number | undefined): void {
    const value = size === undefined ? undefined : new Uint8Array(size);
    const entry = { key: `k${number}`, version: this.log.version + 1, value };
    expect(this.log.put(entry, 0)).to.equal(this.last.get(entry.key));
    this.last.delete(entry.key);
    this.last.set(entry.key, entry);
  }

  dropRemovals(): void {
    this.log.dropRemovals(1, 0);
    for (const [key, { value }] of this.last) if (value === undefined) this.last.delete(key);
  }
}

describe("OwnerLog", () => {
  it("keeps each key's last write in version order through repeated overwrites", async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 40, size: "max" }), fc.nat(), fc.nat(600), (steps, from, limit) => {
        const written = new Written();
        for (const each of steps) {
          if (each === "drop removals") written.dropRemovals();
          else for (const { key, size } of each) written.put(key, size);
        }
        const { log } = written;
        const entries = [...written.last.values()];
        const version = from % (log.version + 1);
        expect(fetched(log, version, limit)).to.deep.equal(entries.filter((entry) => entry.version > version));
        expect(log.sizeWith([]).count).to.equal(entries.filter(({ value }) => value !== undefined).length);
        expect(log.entries()).to.deep.equal(entries);
      }),
      { numRuns: 200 },
    );
  });
});

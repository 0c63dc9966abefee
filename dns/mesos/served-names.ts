import { TimeSlice } from "../../lib/scheduling/time-slice.ts";
import type { Name } from "../name.ts";
import type { DnsRecord } from "../record.ts";
import type { MesosDnsConfig } from "./config.ts";
import type { MesosRecord } from "./records.ts";
import { toServedRecord } from "./zone.ts";

/** Remembers the served Mesos-DNS records to detect which names change on a refresh. */
export class ServedNames {
  readonly #config: MesosDnsConfig;
  #names: ReadonlyMap<Name, readonly DnsRecord[]> = new Map();

  constructor(config: MesosDnsConfig) {
    this.#config = config;
  }

  /**
   * Calls `onName` for each changed name. For a removed name, the record list is empty. Yields to the event loop
   * periodically.
   */
  async take(
    records: readonly MesosRecord[],
    onName: (name: Name, records: readonly DnsRecord[]) => void,
  ): Promise<void> {
    const timeSlice = await TimeSlice.begin();
    const before = this.#names;
    const names = new Map<Name, DnsRecord[]>();
    await timeSlice.each(records, (record) => {
      const served = toServedRecord(record, this.#config);
      if (served !== undefined) names.getOrInsert(served.name, []).push(served);
    });
    await timeSlice.each(names, ([name, currentRecords]) => {
      if (!Bun.deepEquals(before.get(name), currentRecords)) onName(name, currentRecords);
    });
    await timeSlice.each(before.keys(), (name) => {
      if (!names.has(name)) onName(name, []);
    });
    this.#names = names;
  }
}

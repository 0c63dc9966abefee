import { TimeSlice } from "../../lib/time-slice.ts";
import type { Name } from "../name.ts";
import type { DnsRecord } from "../record.ts";
import type { MesosDnsConfig } from "./config.ts";
import type { MesosRecord } from "./records.ts";
import { servedRecord } from "./zone.ts";

/** Remembers the served Mesos-DNS records to detect which names change on a refresh. */
export class ServedNames {
  readonly #config: MesosDnsConfig;
  #names: ReadonlyMap<Name, readonly DnsRecord[]> = new Map();

  constructor(config: MesosDnsConfig) {
    this.#config = config;
  }

  /** Calls `onName` for each changed name, with no records if it was removed. Yields to the event loop periodically. */
  async take(
    records: readonly MesosRecord[],
    onName: (name: Name, records: readonly DnsRecord[]) => void,
  ): Promise<void> {
    const turn = await TimeSlice.begin();
    const before = this.#names;
    const names = new Map<Name, DnsRecord[]>();
    await turn.each(records, (record) => {
      const served = servedRecord(record, this.#config);
      if (served === undefined) return;
      const all = names.get(served.name);
      if (all === undefined) names.set(served.name, [served]);
      else all.push(served);
    });
    await turn.each(names, ([name, now]) => {
      if (!Bun.deepEquals(before.get(name), now)) onName(name, now);
    });
    await turn.each(before.keys(), (name) => {
      if (!names.has(name)) onName(name, []);
    });
    this.#names = names;
  }
}

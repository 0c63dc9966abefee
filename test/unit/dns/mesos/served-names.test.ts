import { expect } from "chai";
import { readMesosDnsConfig } from "../../../../dns/mesos/config.ts";
import type { MesosRecord } from "../../../../dns/mesos/records.ts";
import { ServedNames } from "../../../../dns/mesos/served-names.ts";

const CONFIG = readMesosDnsConfig('{"masters":["127.0.0.1:5050"]}', "config.json", 1);
const address = (name: string, host: string): MesosRecord => ({ name: `${name}.mesos.`, rtype: "A", host });

describe("served Mesos-DNS names", () => {
  it("are reported only when changed or removed", async () => {
    const names = new ServedNames(CONFIG);
    const taken = async (...records: readonly MesosRecord[]): Promise<string[]> => {
      const changes: string[] = [];
      await names.take(records, (name, now) => changes.push(`${name} ${now.length}`));
      return changes;
    };
    const [a, b] = [address("A", "10.0.0.1"), address("b", "10.0.0.2")];
    expect(await taken(a, b)).to.deep.equal(["a.mesos 1", "b.mesos 1"]);
    expect(await taken(b, a)).to.deep.equal([]);
    expect(await taken(a, address("a", "10.0.0.3"))).to.deep.equal(["a.mesos 2", "b.mesos 0"]);
  });
});

import { expect } from "chai";
import type { Nftables, NftElementsChange } from "../../../kernel/nft/nftables.ts";
import { parseIp } from "../../../lib/address.ts";
import { ServiceSets } from "../../../overlay/service-sets.ts";

describe("the service sets", () => {
  /** The kernel has no `run`, because libnftables would read the whole table for each change. */
  function createSets() {
    const seen = { changes: [] as NftElementsChange[], reads: 0, generation: 0 };
    const nftables: Pick<Nftables, "changeElements" | "elements" | "generation"> = {
      changeElements: (_family, _table, changes) => void seen.changes.push(...changes),
      elements: () => void seen.reads++,
      generation: () => ++seen.generation,
    };
    const sets = new ServiceSets(nftables as Nftables, { start() {}, stop() {} });
    sets.fill([]);
    seen.reads = 0;
    return { sets, seen };
  }

  function putVip(sets: ServiceSets, address: string): void {
    sets.put("service", [{ kind: "vips", ip: parseIp(address), protocol: "tcp", port: 80 }]);
    sets.commit();
  }

  it("write only the changed elements", () => {
    const { sets, seen } = createSets();
    for (const address of ["11.0.0.1", "11.0.0.2"]) putVip(sets, address);
    const [first, second] = [1, 2].map((number) => [{ key: `0b00000${number}0600000000500000` }]);
    expect(seen.changes).to.deep.equal([
      { do: "create", set: "vips4", elements: first },
      { do: "create", set: "vips4", elements: second },
      { do: "delete", set: "vips4", elements: first },
    ]);
  });

  it("are compared with the kernel only if other programs can change the table", () => {
    const { sets, seen } = createSets();
    putVip(sets, "11.0.0.1");
    expect([sets.hasDrift(true), seen.reads]).to.deep.equal([false, 0]);
    expect(sets.hasDrift(false)).to.equal(true);
  });
});

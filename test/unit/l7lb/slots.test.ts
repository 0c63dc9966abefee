import { expect } from "chai";
import { endpointOf } from "../../../l7lb/pool.ts";
import { computeSlotCount, planSlots } from "../../../l7lb/slots.ts";

const server = (port: number, weight = 1) => ({ ip: "10.0.0.1", port, weight, task: `task-${port}` });
const slot = (port: number, weight = 1) => ({ ip: "10.0.0.1", port, weight });

describe("planSlots", () => {
  it("leaves servers in their slots and gives free slots to new ones", () => {
    const { steps, after } = planSlots([slot(1), undefined, slot(3)], [server(3), server(4), server(1)]);
    expect(steps).to.deep.equal([{ index: 1, to: { ip: "10.0.0.1", port: 4 }, weight: 1 }]);
    expect(after).to.deep.equal([slot(1), slot(4), slot(3)]);
  });

  it("enables new servers before disabling removed ones", () => {
    const { steps } = planSlots([slot(1), undefined], [server(2)]);
    expect(steps.map(({ index, weight }) => [index, weight])).to.deep.equal([
      [1, 1],
      [0, 0],
    ]);
  });

  it("reuses a removed server's slot if no other slot is free", () => {
    const { steps, after, left } = planSlots([slot(1)], [server(2)]);
    expect(steps).to.deep.equal([{ index: 0, to: { ip: "10.0.0.1", port: 2 }, weight: 1 }]);
    expect(after).to.deep.equal([slot(2)]);
    expect(left).to.equal(0);
  });

  it("counts the servers that have no slot", () => {
    expect(planSlots([slot(1)], [server(1), server(2), server(3)]).left).to.equal(2);
  });

  it("keeps a draining server's slot for its open connections", () => {
    const { steps, after } = planSlots([slot(1), undefined], [server(1, 0), server(2)]);
    expect(steps).to.deep.equal([
      { index: 1, to: { ip: "10.0.0.1", port: 2 }, weight: 1 },
      { index: 0, weight: 0 },
    ]);
    expect(after).to.deep.equal([slot(1, 0), slot(2)]);
  });

  it("converges from any state and is idempotent", () => {
    for (let seed = 1; seed <= 200; seed++) {
      const random = (max: number): number => (seed * 7919 * (max + 13)) % max;
      const slots = Array.from({ length: 8 }, (_, index) =>
        (seed >> index) & 1 ? slot(index + random(3) * 8) : undefined,
      );
      const servers = Array.from({ length: 6 }, (_, index) =>
        server(index * (1 + random(4)) + index, (seed >> index) & 1),
      );
      const distinct = [...new Map(servers.map((each) => [endpointOf(each), each])).values()];
      const { after } = planSlots(slots, distinct);
      const found = after.flatMap((each) => (each === undefined ? [] : [`${endpointOf(each)} ${each.weight}`])).sort();
      expect(found).to.deep.equal(distinct.map((each) => `${endpointOf(each)} ${each.weight}`).sort());
      expect(planSlots(after, distinct).steps).to.deep.equal([]);
    }
  });
});

describe("computeSlotCount", () => {
  it("changes the slot count only if it is too small", () => {
    expect([
      computeSlotCount(0, 0),
      computeSlotCount(1, 0),
      computeSlotCount(10, 0),
      computeSlotCount(20, 20),
      computeSlotCount(21, 20),
      computeSlotCount(1, 40),
    ]).to.deep.equal([8, 8, 20, 20, 42, 40]);
  });
});

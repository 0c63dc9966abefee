import { expect } from "chai";
import * as fc from "fast-check";
import { planOperations, readService, toIpvsKey, toServiceKey } from "../../../../l4lb/dataplanes/ipvs-service.ts";
import { serviceName } from "../../../../l4lb/service.ts";
import { openFake } from "../../../fake-kernel/kernel.ts";
import { services } from "../../../support/l4lb/vip-services.ts";

describe("IPVS service operations", () => {
  const anyService = services.filter((list) => list.length > 0).map((list) => list[0] ?? expect.fail());

  it("reach any target state with one operation per changed backend", async () => {
    await fc.assert(
      fc.property(anyService, anyService, fc.double({ min: 0, max: 0.999 }), (first, second, chance) => {
        const kernel = openFake();
        kernel.apply([{ do: "link.set", dev: "lo", set: { up: true } }]);
        const { ipvs } = kernel;
        const target = { ...second, protocol: first.protocol, ip: first.ip, port: first.port };
        const backends = second.ip.family === first.ip.family ? second.backends : [];
        const wanted = { ...target, backends };
        const read = () => {
          const [state] = ipvs.services();
          const key = state && toServiceKey(state);
          return state && key && readService(key, state, ipvs.destinations(state));
        };
        for (const goal of [first, wanted]) {
          const steps = planOperations(goal, read(), () => chance);
          const refused = ipvs.attempt(steps).filter((error) => error !== undefined);
          expect(refused).to.deep.equal([]);
          expect(read()).to.deep.equal(goal);
          expect(planOperations(goal, read(), () => chance)).to.deep.equal([]);
        }
      }),
    );
  });

  it("use keys that round-trip through the kernel format", async () => {
    await fc.assert(
      fc.property(anyService, (service) => {
        const back = toServiceKey(toIpvsKey(service));
        expect(back && serviceName(back)).to.equal(serviceName(service));
      }),
    );
    expect(toServiceKey({ family: 4, mark: 7 })).to.equal(undefined);
  });
});

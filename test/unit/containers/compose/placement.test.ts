import { expect } from "chai";
import { parseModel } from "../../../../containers/compose/model.ts";
import { planPlacement } from "../../../../containers/compose/placement.ts";

const model = parseModel(`services: {web: {}, vpn: {}, job: {network_mode: "service:vpn"}}`);
const KEEP = { here: undefined, anywhere: false };

describe("planPlacement", () => {
  it("keeps the recorded placement unless the user changes it", () => {
    expect(planPlacement(model, KEEP, ["web"], true)).to.deep.equal({
      here: ["web"],
      warnings: ["this host keeps its placement, and does not run job, vpn"],
    });
    expect(planPlacement(model, { ...KEEP, here: ["vpn", "job", "vpn"] }, ["web"], true).here).to.deep.equal([
      "job",
      "vpn",
    ]);
    expect(planPlacement(model, { ...KEEP, anywhere: true }, ["web"], true).here).to.equal(undefined);
    expect(planPlacement(model, KEEP, undefined, false).here).to.equal(undefined);
  });

  it("does not drop a placement that only the file has", () => {
    expect(() => planPlacement(model, KEEP, undefined, true)).to.throw("may be a copy from another host");
  });

  it("rejects an unknown or renamed service", () => {
    expect(() => planPlacement(model, { ...KEEP, here: ["wb"] }, undefined, false)).to.throw(
      "the project has no service wb; after --here, list some of: job, vpn, web",
    );
    expect(() => planPlacement(model, KEEP, ["db"], true)).to.throw("no service db, which was placed here");
  });

  it("does not separate a service from its network namespace", () => {
    expect(() => planPlacement(model, { ...KEEP, here: ["job"] }, undefined, false)).to.throw(
      "service job must run on the same host as vpn, because it uses network_mode",
    );
  });
});

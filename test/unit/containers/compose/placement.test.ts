import { expect } from "chai";
import { parseModel } from "../../../../containers/compose/model.ts";
import { checkDataPlacement, listServiceChanges, planPlacement } from "../../../../containers/compose/placement.ts";

const model = parseModel(`services: {web: {}, vpn: {}, job: {network_mode: "service:vpn"}}`);
const KEEP = { here: undefined, anywhere: false };

describe("planPlacement", () => {
  it("keeps the recorded placement unless the user changes it", () => {
    expect(planPlacement(model, KEEP, { here: ["web"] }, true)).to.deep.equal({
      here: ["web"],
      warnings: ["this host keeps its placement, and does not run job, vpn"],
    });
    expect(planPlacement(model, { ...KEEP, here: ["vpn", "job", "vpn"] }, { here: ["web"] }, true).here).to.deep.equal([
      "job",
      "vpn",
    ]);
    expect(planPlacement(model, { ...KEEP, anywhere: true }, { here: ["web"] }, true).here).to.equal(undefined);
    expect(planPlacement(model, KEEP, undefined, false).here).to.equal(undefined);
  });

  it("follows the Compose file, unless --here has overridden it", () => {
    const declared = { here: ["web"], unpinned: [], warnings: [] };
    const earlier = { here: ["job", "vpn"], unpinned: [] };
    for (const previous of [undefined, earlier])
      expect(planPlacement(model, KEEP, previous, true, declared)).to.equal(declared);
    const kept = planPlacement(model, KEEP, { here: ["vpn"] }, true, declared);
    expect([kept.here, kept.unpinned]).to.deep.equal([["vpn"], undefined]);
    expect(kept.warnings.join()).to.include("--here overrides the placement in the file");
    expect(planPlacement(model, { ...KEEP, anywhere: true }, earlier, true, declared).here).to.equal(undefined);
    expect(planPlacement(model, KEEP, earlier, true).warnings.join()).to.include("no longer places");
    expect(() => planPlacement(model, KEEP, undefined, false, { ...declared, here: ["job"] })).to.throw(
      "the same placement constraints",
    );
  });

  it("does not drop a placement that only the file has", () => {
    expect(() => planPlacement(model, KEEP, undefined, true)).to.throw("may be a copy from another host");
  });

  it("rejects an unknown or renamed service", () => {
    expect(() => planPlacement(model, { ...KEEP, here: ["wb"] }, undefined, false)).to.throw(
      "the project has no service wb; after --here, list some of: job, vpn, web",
    );
    expect(() => planPlacement(model, KEEP, { here: ["db"] }, true)).to.throw("no service db, which was placed here");
  });

  it("does not separate a service from its network namespace", () => {
    expect(() => planPlacement(model, { ...KEEP, here: ["job"] }, undefined, false)).to.throw(
      "service job must run on the same host as vpn, because it uses network_mode",
    );
  });
});

describe("the placement of a service with a volume", () => {
  const project = parseModel(`
    services:
      db: {volumes: ["data:/data"]}
      web: {volumes: ["data:/data:ro", "nfs:/files", "/etc/localtime:/etc/localtime"]}
    volumes: {data: {}, nfs: {driver_opts: {o: "addr=192.0.2.1"}}}`);
  type Placed = { here?: string[]; unpinned?: string[]; anywhere?: boolean };
  const warn = (own: Placed, ...others: Placed[]) => {
    const nodes = [own, ...others].map((state, index) => ({
      id: `${index}`,
      name: `n${index}`,
      self: index === 0,
      projects: [{ project: "shop", services: [], containers: [], files: [], ...state }],
    }));
    const warnings = checkDataPlacement(
      project,
      "shop",
      { here: undefined, warnings: [], anywhere: false, ...own },
      { nodes, unknown: [] },
    );
    return warnings.map((warning) => warning.replace(/, and each.*/, ""));
  };
  const DB = { here: ["db"] };

  const SECOND_COPY = "service db can start both here and on n1";

  it("is refused if this host could start a second copy", () => {
    const unpinned = { ...DB, unpinned: ["db"] };
    for (const [own, other] of [
      [{}, {}],
      [{}, DB],
      [unpinned, unpinned],
    ] as const)
      expect(() => warn(own, other)).to.throw(SECOND_COPY);
  });

  it("causes a warning if the other host must change, or if the operator starts each service", () => {
    expect([warn(DB, {}), warn({ anywhere: true }, {})]).to.deep.equal([[SECOND_COPY], [SECOND_COPY]]);
  });

  it("accepts a single host, a placed service and deliberate copies", () => {
    const web = { here: ["web"] };
    expect([warn({}), warn({}, web), warn(web, {}), warn(DB, DB)].flat()).to.deep.equal([]);
  });
});

describe("the warnings after an edit of a project's services", () => {
  const recorded = {
    project: "shop",
    here: ["db"],
    defined: ["db", "web"],
    services: [{ name: "db", running: 1 }],
    containers: [],
    files: [],
  };

  it("name a new service only if the placement stays", () => {
    const warn = (keepsPlacement: boolean) => listServiceChanges(recorded, ["cache", "db", "web"], keepsPlacement, []);
    expect(warn(true)).to.deep.equal([
      "service cache is new, and does not run until you add it after --here on one host",
    ]);
    expect(warn(false)).to.deep.equal([]);
  });

  it("give the command that removes a renamed service", () => {
    expect(listServiceChanges(recorded, ["store", "web"], false, ["docker", "compose"])).to.deep.equal([
      "service db is no longer in the project, but still runs here; `docker compose up --detach --remove-orphans` removes it",
    ]);
  });
});

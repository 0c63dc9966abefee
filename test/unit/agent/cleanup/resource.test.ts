import { expect } from "chai";
import { cleanUp, formatCleanupSteps, isClean, type ManagedResource } from "../../../../agent/cleanup/resource.ts";

const AS_IT_IS = { dryRun: false, force: false };

describe("resource cleanup", () => {
  let gone: string[];
  const resource = (what: string, inUse?: string): ManagedResource => ({
    what,
    ...(inUse === undefined ? {} : { inUse }),
    remove: () => void gone.push(what),
  });
  const refusing: ManagedResource = {
    what: "a link",
    remove: () => Promise.reject(new Error("EBUSY")),
  };

  beforeEach(() => {
    gone = [];
  });

  it("removes resources in order and continues after a failure", async () => {
    const steps = await cleanUp([resource("a file"), refusing, resource("a table")], AS_IT_IS);
    expect(gone).to.deep.equal(["a file", "a table"]);
    expect(formatCleanupSteps(steps)).to.deep.equal(["removed: a file", "failed: a link (EBUSY)", "removed: a table"]);
    expect(isClean(steps)).to.equal(false);
  });

  it("ends with the follow-up steps of the removed resources", async () => {
    const resources = [
      { ...resource("a server"), followUp: "Restart its clients." },
      { ...refusing, followUp: "No." },
    ];
    expect(formatCleanupSteps(await cleanUp(resources, AS_IT_IS))).to.deep.equal([
      "removed: a server",
      "failed: a link (EBUSY)",
      "Restart its clients.",
    ]);
  });

  it("keeps resources that are in use, unless forced", async () => {
    const resources = [resource("a bridge", "containers are on it"), resource("a file")];
    const steps = await cleanUp(resources, AS_IT_IS);
    expect(formatCleanupSteps(steps)).to.deep.equal(["left: a bridge (containers are on it)", "removed: a file"]);
    expect(isClean(steps)).to.equal(false);
    const forced = await cleanUp(resources, { ...AS_IT_IS, force: true });
    expect(gone).to.deep.equal(["a file", "a bridge", "a file"]);
    expect(isClean(forced)).to.equal(true);
  });

  it("only lists resources in a dry run, and marks the ones in use", async () => {
    const resources = [resource("a bridge", "containers are on it"), resource("a file")];
    const steps = await cleanUp(resources, { dryRun: true, force: false });
    expect(formatCleanupSteps(steps)).to.deep.equal(["found: a bridge (containers are on it)", "found: a file"]);
    expect(formatCleanupSteps(await cleanUp(resources, { dryRun: true, force: true }))[0]).to.equal("found: a bridge");
    expect(gone).to.deep.equal([]);
  });

  it("succeeds if no resources exist", async () => {
    const steps = await cleanUp([], AS_IT_IS);
    expect([isClean(steps), formatCleanupSteps(steps)]).to.deep.equal([true, ["no managed resources found"]]);
  });
});

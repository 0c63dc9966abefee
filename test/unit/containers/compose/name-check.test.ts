import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect } from "chai";
import { parseModel } from "../../../../containers/compose/model.ts";
import { checkName } from "../../../../containers/compose/name-check.ts";

describe("checkName", () => {
  let root: string;
  before(() => {
    root = mkdtempSync(join(tmpdir(), "name-check-"));
    for (const file of ["shop/compose.yaml", "shop/blog.yaml", "copy/compose.yaml"]) {
      mkdirSync(dirname(join(root, file)), { recursive: true });
      writeFileSync(join(root, file), "services: {}");
    }
    symlinkSync("shop", join(root, "current"));
  });
  after(() => rmSync(root, { recursive: true }));

  async function isCompared(previous: string, file: string, ...generatedFor: string[]): Promise<boolean> {
    const generated = generatedFor.map((project) => ({ project, path: "", isEdited: false, isPlaced: false }));
    const layout = { files: [join(root, file)] as const, generated };
    const recorded = { project: "shop", services: [], containers: [], files: [{ path: join(root, previous) }] };
    let isSent = false;
    const send = async () => {
      isSent = true;
      return [];
    };
    const { isExempt } = await checkName(
      { project: "shop", model: parseModel("{}"), layout, recorded, force: false },
      send,
    );
    expect(isExempt).to.equal(!isSent);
    return isSent;
  }

  it("lets the recorded project change freely, also through a link and after a rename or a move", async () => {
    expect(await isCompared("shop/compose.yaml", "shop/compose.yaml")).to.equal(false);
    expect(await isCompared("shop/compose.yaml", "current/compose.yaml")).to.equal(false);
    expect(await isCompared("shop/docker-compose.yml", "shop/compose.yaml")).to.equal(false);
    expect(await isCompared("gone/compose.yaml", "copy/compose.yaml", "shop")).to.equal(false);
  });

  it("compares a copy, a new clone, and another file in the same directory", async () => {
    expect(await isCompared("shop/compose.yaml", "copy/compose.yaml", "shop")).to.equal(true);
    expect(await isCompared("gone/compose.yaml", "copy/compose.yaml")).to.equal(true);
    expect(await isCompared("gone/compose.yaml", "copy/compose.yaml", "blog")).to.equal(true);
    expect(await isCompared("shop/compose.yaml", "shop/blog.yaml")).to.equal(true);
  });
});

import { expect } from "chai";
import { identifyCtrContainer } from "../../../../../inventory/adapters/cni/containerd.ts";
import { CONTAINERD_BUNDLES } from "../../../../../lib/host/container-records.ts";
import type { FileStat } from "../../../../../lib/storage/files.ts";

const BUNDLES = ["default/web", "team/db", "team-a/my-job"].map((path) => `${CONTAINERD_BUNDLES}/${path}`);
const files = {
  list: () => ["default", "team", "team-a"],
  stat: (path: string) => (BUNDLES.includes(path) ? ({} as FileStat) : undefined),
};

describe("a container of ctr", () => {
  it("is named after its bundle, even if the namespace contains a hyphen", () => {
    expect(identifyCtrContainer(files, "default-web")).to.include({ group: "containerd", service: "web" });
    expect(identifyCtrContainer(files, "team-a-my-job")).to.include({ group: "team-a", service: "my-job" });
  });

  it("is not confused with another runtime's container", () => {
    for (const id of ["default-db", "team-", "web"]) expect(identifyCtrContainer(files, id)).to.equal(undefined);
  });
});

import { expect } from "chai";
import type { Config } from "../../../../agent/config/config.ts";
import { handOverRecords } from "../../../../containers/short-names/rollback.ts";
import { FakeDisk } from "../../../fake-kernel/files.ts";

describe("container records after a rollback", () => {
  it("are removed if the earlier release would leave them outdated", async () => {
    const files = new FakeDisk().files();
    files.makeDirectory("/run/containers");
    for (const name of ["a@1.record", "b@1.json"]) files.write(`/run/containers/${name}`, "{}");
    const config = { run_dir: "/run", task_dir: "/tasks", short_names: "on" } as Config;
    expect(handOverRecords({ config, files, release: "0.5.0" })).to.deep.equal([]);
    for (const { resource } of handOverRecords({ config, files, release: "0.4.0" })) await resource?.remove();
    expect(files.list("/run/containers")).to.deep.equal(["b@1.json"]);
  });

  it("reveal that Nomad allocations lose their identities", () => {
    const files = new FakeDisk().files();
    files.makeDirectory("/run/containers");
    files.write("/run/containers/949cfbdf-d3cf-0542-f466-992885a401ef-1@1.record", "{}");
    const config = { run_dir: "/run", task_dir: "", short_names: "off" } as Config;
    expect(handOverRecords({ config, files, release: "0.4.0" })[0]?.loss).to.include("policy identities");
  });
});

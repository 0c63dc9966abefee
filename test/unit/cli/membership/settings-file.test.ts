import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { createApp } from "../../../../agent/cli/app.ts";
import { FEATURES } from "../../../../cli/features.ts";
import {
  planSettings,
  readMembership,
  removeAll,
  restoreMembership,
  updateMembership,
  writeAll,
} from "../../../../cli/membership/settings-file.ts";
import { linuxFiles } from "../../../../kernel/system/file.ts";

describe("settings written by join", () => {
  let dir: string;
  let path: string;
  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "dcos-net-settings-"));
    path = join(dir, "config.json");
  });
  afterEach(() => rmSync(dir, { recursive: true }));

  const config = () => {
    const silent = { line: () => {}, note: () => {} };
    return createApp(FEATURES, silent, { DCOS_NET_STATE_DIR: join(dir, "state") }).settings().config;
  };
  const content = () => JSON.parse(readFileSync(path, "utf8"));

  it("are merged with existing settings, omit defaults and can be removed", async () => {
    writeFileSync(path, '{"log_level":"debug","task_dir":"/tasks"}', { mode: 0o600 });
    const plan = planSettings(linuxFiles, path, { join: "10.0.0.1", role: "agent" }, { task_dir: "/x", docker: "on" });
    const secret = { path: join(dir, "secret"), content: "s", mode: 0o600, isUnchanged: false };
    await writeAll(linuxFiles, config(), plan, [secret]);
    expect(content()).to.deep.equal({ log_level: "debug", task_dir: "/tasks", docker: "on", join: "10.0.0.1" });
    expect(statSync(path).mode & 0o777).to.equal(0o600);
    writeFileSync(path, JSON.stringify({ ...content(), docker: "off" }));
    const membership = readMembership(linuxFiles, config());
    if (membership === undefined) throw new Error("nothing was noted");
    await removeAll(linuxFiles, membership);
    // The user has since changed `docker`, so it is kept.
    expect(content()).to.deep.equal({ log_level: "debug", task_dir: "/tasks", docker: "off" });
    expect(readdirSync(dir).sort()).to.deep.equal(["config.json", "state"]);
  });

  it("are removed after `config set` has changed them, if they tie the host to its cluster", async () => {
    await writeAll(linuxFiles, config(), planSettings(linuxFiles, path, { join: "10.0.0.1" }, { docker: "on" }), []);
    const changed = { join: "10.0.0.2", docker: "off" };
    writeFileSync(path, JSON.stringify(changed));
    await updateMembership(linuxFiles, config(), changed);
    const membership = readMembership(linuxFiles, config());
    if (membership === undefined) throw new Error("nothing was noted");
    await removeAll(linuxFiles, membership);
    expect(content()).to.deep.equal({ docker: "off" });
  });

  it("never overwrite existing values", () => {
    writeFileSync(path, '{"join":"10.9.9.9","role":"master"}');
    const plan = () => planSettings(linuxFiles, path, { join: "10.0.0.1", role: "agent" }, {});
    expect(plan).to.throw('join is "10.9.9.9", not "10.0.0.1"; role is "master", not "agent"');
  });

  it("do not require an existing file", async () => {
    await writeAll(linuxFiles, config(), planSettings(linuxFiles, path, { join: "10.0.0.1" }, {}), []);
    const membership = readMembership(linuxFiles, config());
    if (membership === undefined) throw new Error("nothing was noted");
    expect(await removeAll(linuxFiles, membership)).to.deep.equal([path, join(dir, ".membership.json")]);
  });

  it("can be removed after the state directory is lost, but only on a host that is still in a cluster", async () => {
    const settings = { cluster_secret_file: join(dir, "secret") };
    const secret = { path: settings.cluster_secret_file, content: "s", mode: 0o600, isUnchanged: false };
    await writeAll(linuxFiles, config(), planSettings(linuxFiles, path, settings, {}), [secret]);
    const recorded = readMembership(linuxFiles, config());
    rmSync(join(dir, "state"), { recursive: true });
    expect(await restoreMembership(linuxFiles, config(), path)).to.equal(undefined);
    const restored = await restoreMembership(linuxFiles, { ...config(), ...settings }, path);
    if (restored === undefined) throw new Error("the record was not restored");
    expect(restored).to.deep.equal(recorded);
    await removeAll(linuxFiles, restored);
    expect(readdirSync(dir)).to.deep.equal(["state"]);
  });

  for (const content of ["", '{"version":1,"configFi', "null", '{"version":1,"files":"/etc"}']) {
    it(`names a record with the content '${content}' as damaged, and restores it from its copy`, async () => {
      const settings = { cluster_secret_file: join(dir, "secret") };
      const member = { ...config(), ...settings };
      await writeAll(linuxFiles, member, planSettings(linuxFiles, path, settings, {}), []);
      const [recorded, record] = [readMembership(linuxFiles, member), join(dir, "state", "membership.json")];
      linuxFiles.replace(record, content);
      expect(() => readMembership(linuxFiles, member)).to.throw(new RegExp(`${record}.*dcos-net leave`, "s"));
      expect(await restoreMembership(linuxFiles, member, path)).to.deep.equal(recorded);
      expect(readMembership(linuxFiles, member)).to.deep.equal(recorded);
    });
  }
});

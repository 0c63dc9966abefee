import {
  chmodSync,
  existsSync,
  lstatSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { SCHEMA } from "../../../../cli/features.ts";
import { Journal } from "../../../../dcos/migrate/journal.ts";
import type { GivenSettings } from "../../../../dcos/migrate/settings.ts";
import {
  readOperatorSettings,
  readSettingValues,
  restoreSettings,
  writeSettings,
} from "../../../../dcos/migrate/settings-file.ts";
import { linuxFiles } from "../../../../kernel/system/file.ts";

const BEFORE = { links: [], vips: [] };
const DERIVED = { role: "agent", join: "10.0.0.1", overlay_mtu: 1420 };

describe("the settings file of a migrated host", () => {
  let directory = "";
  let journal: Journal;
  let reports: string[];
  const at = (name: string) => join(directory, name);
  const read = (name: string) => readFileSync(at(name), "utf8");
  const edit = (name: string, from: string, to: string) => writeFileSync(at(name), read(name).replace(from, to));
  const undo = (name: string) => restoreSettings(linuxFiles, journal, at(name), (text) => reports.push(text));

  /** Merges the settings as the survey does, and writes them. */
  function derive(name: string, defaults: GivenSettings): Promise<void> {
    const given = readOperatorSettings({ files: linuxFiles, schema: SCHEMA }, at(name), journal);
    const derived = Object.fromEntries(Object.entries(defaults).filter(([key]) => !(key in given)));
    return writeSettings(linuxFiles, journal, at(name), { settings: { ...derived, ...given }, derived });
  }

  beforeEach(async () => {
    directory = mkdtempSync(join(tmpdir(), "settings-"));
    journal = await Journal.begin(linuxFiles, directory, BEFORE);
    reports = [];
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  for (const [name, original] of [
    ["config.json", '{ "overlay_mtu":1400 }'],
    ["config.yaml", "# Jumbo frames are off.\noverlay_mtu:   1400\n"],
  ] as const) {
    it(`is restored exactly after several refreshes: ${name} behind a link`, async () => {
      writeFileSync(at("target"), original);
      chmodSync(at("target"), 0o640);
      symlinkSync("target", at(name));
      await derive(name, { ...DERIVED, dns_upstreams: "192.0.2.53" });
      await derive(name, { ...DERIVED, join: "10.0.0.2" });
      expect(readSettingValues(linuxFiles, at(name))).to.deep.equal({
        role: "agent",
        join: "10.0.0.2",
        overlay_mtu: 1400,
      });
      await undo(name);
      expect([read(name), statSync(at(name)).mode & 0o777, reports]).to.deep.equal([original, 0o640, []]);
      expect(lstatSync(at(name)).isSymbolicLink()).to.equal(true);
    });
  }

  it("is removed if the migration created it", async () => {
    await derive("config.json", DERIVED);
    await undo("config.json");
    expect(existsSync(at("config.json"))).to.equal(false);
  });

  it("keeps the operator's later values and comments through a refresh and an undo", async () => {
    await derive("config.yaml", DERIVED);
    edit("config.yaml", "overlay_mtu: 1420", "# Our uplink is small.\noverlay_mtu: 1300\nlog_level: debug");
    await derive("config.yaml", { ...DERIVED, join: "10.0.0.2", overlay_mtu: 1500 });
    expect(readSettingValues(linuxFiles, at("config.yaml"))).to.include({ join: "10.0.0.2", overlay_mtu: 1300 });
    await undo("config.yaml");
    expect(read("config.yaml")).to.equal("# Our uplink is small.\noverlay_mtu: 1300\nlog_level: debug\n");
  });

  it("is backed up if it can no longer be parsed", async () => {
    await derive("config.json", DERIVED);
    writeFileSync(at("config.json"), "{broken");
    await undo("config.json");
    expect(readFileSync(reports[0]?.split("saved as ")[1] ?? "", "utf8")).to.equal("{broken");
    expect(existsSync(at("config.json"))).to.equal(false);
  });

  it("hides a password from other users", async () => {
    await derive("config.json", { overlay_store: "zk://user:hunter2@10.0.0.1:2181/dcos-net" });
    expect(statSync(at("config.json")).mode & 0o777).to.equal(0o600);
  });

  for (const isEdited of [false, true]) {
    it(`loses only the settings of release a5a9f4e, ${isEdited ? "with a backup after an edit" : "exactly"}`, async () => {
      const [path, original] = [at("config.json"), '{"docker": "off"}'];
      writeFileSync(path, JSON.stringify({ ...DERIVED, docker: "off", ...(isEdited && { log_level: "debug" }) }));
      writeFileSync(journal.path, JSON.stringify({ version: 1, done: [], saved: { [path]: original }, ...BEFORE }));
      utimesSync(journal.path, 2000, 2000);
      utimesSync(path, 0, isEdited ? 3000 : 1000);
      journal = Journal.open(linuxFiles, directory) ?? expect.fail();
      expect("join" in readOperatorSettings({ files: linuxFiles, schema: SCHEMA }, path, journal)).to.equal(isEdited);
      await journal.convert({ files: linuxFiles, configFile: path, plugins: at("plugins") }, directory);
      await derive("config.json", { ...DERIVED, migration_mode: "full" });
      await undo("config.json");
      if (isEdited) expect(JSON.parse(read("config.json"))).to.deep.equal({ docker: "off", log_level: "debug" });
      else expect(read("config.json")).to.equal(original);
      expect(readdirSync(directory).filter((name) => name.includes("before-undo"))).to.have.length(isEdited ? 1 : 0);
    });
  }
});

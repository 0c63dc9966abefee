import {
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { installPlugins, listForeignPlugins, uninstallPlugins } from "../../../containers/cni-install.ts";
import { moveBackupsIn } from "../../../containers/plugin-backups.ts";
import { linuxFiles } from "../../../kernel/system/file.ts";
import type { Files } from "../../../lib/storage/files.ts";

describe("installing the CNI plugins", () => {
  let directory: string;
  let dir: string;
  let executable: string;
  const install = (names: readonly string[], files: Files = linuxFiles) =>
    installPlugins(files, executable, dir, names);
  const content = (name: string) => readFileSync(join(dir, name), "utf8");

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "dcos-net-install-"));
    dir = join(directory, "bin");
    executable = join(directory, "program");
    writeFileSync(executable, "one");
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  it("links one executable under every plugin name and hides all other files", () => {
    install(["dcos", "loopback"]);
    expect(
      readdirSync(dir)
        .filter((name) => !name.startsWith("."))
        .sort(),
    ).to.deep.equal(["dcos", "loopback"]);
    expect(statSync(join(dir, "dcos")).ino).to.equal(statSync(join(dir, "loopback")).ino);
    expect(statSync(join(dir, "dcos")).mode & 0o777).to.equal(0o755);
  });

  it("restores the originals and removes everything else on uninstall", () => {
    linuxFiles.makeDirectory(dir);
    linuxFiles.write(join(dir, "bridge"), "original", 0o750);
    linuxFiles.write(join(dir, "other"), "untouched");
    const inode = statSync(join(dir, "bridge")).ino;
    expect(install(["dcos", "bridge"])).to.deep.equal([
      { name: "dcos", did: "installed" },
      { name: "bridge", did: "installed, original saved" },
      { name: "loopback", did: "installed" },
    ]);
    expect(content("bridge")).to.equal("one");
    uninstallPlugins(dir);
    expect(readdirSync(dir).sort()).to.deep.equal(["bridge", "other"]);
    expect(content("bridge")).to.equal("original");
    expect(statSync(join(dir, "bridge")).ino).to.equal(inode);
  });

  it("distinguishes another program's plugins from installed and packaged ones", () => {
    install(["dcos"]);
    writeFileSync(join(directory, "dcos-net"), "packaged");
    symlinkSync(join(directory, "dcos-net"), join(dir, "dcos-ipam"));
    linuxFiles.replace(join(dir, "loopback"), "original");
    expect(listForeignPlugins(dir, ["dcos", "dcos-ipam", "dcos-l4lb", "loopback"])).to.deep.equal(["loopback"]);
  });

  it("removes only the temporary files of killed installations", () => {
    const beyondPidMax = 2 ** 23;
    const kept = [`bridge.${process.ppid}.tmp`, `other.${beyondPidMax}.tmp`];
    linuxFiles.makeDirectory(dir);
    for (const step of [() => install(["dcos"]), () => uninstallPlugins(dir)]) {
      const left = [".dcos-net", ".dcos-net.json", "dcos"].map((name) => `${name}.${beyondPidMax}.tmp`);
      for (const name of [...left, ...kept]) writeFileSync(join(dir, name), "");
      step();
      expect(readdirSync(dir).filter((name) => name.endsWith(".tmp"))).to.have.members(kept);
    }
  });

  it("keeps the backup across an upgrade", () => {
    linuxFiles.makeDirectory(dir);
    writeFileSync(join(dir, "bridge"), "original");
    install(["dcos", "bridge"]);
    writeFileSync(executable, "two");
    install(["dcos"]);
    expect([content("dcos"), content("bridge")]).to.deep.equal(["two", "two"]);
    uninstallPlugins(dir);
    expect(readdirSync(dir)).to.deep.equal(["bridge"]);
    expect(content("bridge")).to.equal("original");
  });

  it("skips a plugin that another program has replaced", () => {
    linuxFiles.makeDirectory(dir);
    writeFileSync(join(dir, "bridge"), "original");
    install(["bridge"]);
    linuxFiles.replace(join(dir, "bridge"), "newer package");
    expect(uninstallPlugins(dir).filter(({ did }) => did !== "removed")).to.deep.equal([
      { name: "bridge", did: "left alone" },
    ]);
    expect(readdirSync(dir)).to.deep.equal(["bridge"]);
    expect(content("bridge")).to.equal("newer package");
  });

  it("can be undone if interrupted right after writing the manifest", () => {
    linuxFiles.makeDirectory(dir);
    writeFileSync(join(dir, "bridge"), "original");
    const breaking: Files = {
      ...linuxFiles,
      replace(path, text, mode) {
        linuxFiles.replace(path, text, mode);
        throw new Error("broken off");
      },
    };
    expect(() => install(["dcos", "bridge"], breaking)).to.throw("broken off");
    expect(content("bridge")).to.equal("original");
    uninstallPlugins(dir);
    expect(readdirSync(dir)).to.deep.equal(["bridge"]);
    expect(content("bridge")).to.equal("original");
  });

  describe("with the relay", () => {
    const OUTER = "../.bin.dcos-net-saved";
    const relay = (release: number) => `relay ${release} for .dcos-net-program`;
    const installRelay = (release: number, ...replaced: string[]) =>
      installPlugins(linuxFiles, executable, dir, ["dcos", ...replaced], new TextEncoder().encode(relay(release)));
    const listBackups = () => readdirSync(dir).filter((name) => name.endsWith("-saved"));
    beforeEach(() => {
      linuxFiles.makeDirectory(dir);
      writeFileSync(join(dir, "bridge"), "original");
    });

    it("adds and updates the missing reference plugins, but no file or link of another vendor", () => {
      symlinkSync("/nonexistent", join(dir, "portmap"));
      installRelay(1);
      const skipped = installRelay(2).filter(({ did }) => did === "left alone");
      expect(skipped.map(({ name }) => name)).to.deep.equal(["bridge", "portmap"]);
      expect(["bridge", "firewall", "loopback"].map(content)).to.deep.equal(["original", relay(2), relay(2)]);
      expect(statSync(join(dir, "firewall")).mode & 0o777).to.equal(0o755);
      uninstallPlugins(dir);
      expect(readdirSync(dir)).to.have.members(["bridge", "portmap"]);
    });

    it("survives and keeps reference plugins that are later copied over its own", () => {
      installRelay(1, "bridge");
      writeFileSync(join(dir, "firewall"), "reference");
      linuxFiles.replace(join(dir, "bridge"), "reference");
      expect(["dcos", "loopback"].map(content)).to.deep.equal([relay(1), relay(1)]);
      installRelay(2);
      uninstallPlugins(dir);
      expect(readdirSync(dir).map(content)).to.deep.equal(["reference", "reference"]);
      expect(readdirSync(directory)).to.have.members(["bin", "program"]);
    });

    it("does not back up a plugin that it has added", () => {
      installRelay(1);
      expect(installRelay(1, "portmap")).to.deep.include({ name: "portmap", did: "installed" });
      uninstallPlugins(dir);
      expect(readdirSync(dir)).to.deep.equal(["bridge"]);
    });

    for (const place of ["inside", "outside", "inside because no other place is usable"]) {
      it(`restores a backup from ${place}`, () => {
        if (place.endsWith("usable")) writeFileSync(join(dir, OUTER), "");
        installRelay(1, "bridge");
        if (place === "inside") moveBackupsIn(dir);
        expect(listBackups()).to.have.length(place === "outside" ? 0 : 1);
        uninstallPlugins(dir);
        expect(readdirSync(dir).map(content)).to.deep.equal(["original"]);
      });
    }

    it("keeps the reference names if the package's plugins return", () => {
      writeFileSync(join(directory, "dcos-net"), "packaged");
      symlinkSync("../dcos-net", join(dir, "dcos"));
      installRelay(1);
      uninstallPlugins(dir);
      expect(["dcos", "loopback"].map(content)).to.deep.equal(["packaged", relay(1)]);
    });
  });

  it("fails to uninstall if nothing is installed", () => {
    linuxFiles.makeDirectory(dir);
    expect(() => uninstallPlugins(dir)).to.throw("the manifest .dcos-net.json does not exist");
    expect(existsSync(dir)).to.equal(true);
  });
});

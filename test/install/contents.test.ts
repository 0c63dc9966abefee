import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import manifest from "../../package.json" with { type: "json" };
import { NOTICES } from "../../scripts/notices.ts";
import { EXECUTABLE } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { BareRoot } from "../support/machine/bare-root.ts";
import { findCommand } from "../support/manual/manual.ts";
import { TEST_LIMIT_MS } from "../support/wait.ts";

const TREE = join(import.meta.dir, "../..");
const read = (path: string): string => readFileSync(join(TREE, path), "utf8");

restAtFullLevel();

describe("release artifacts", function () {
  this.timeout(TEST_LIMIT_MS);
  let directory: string;

  before(async () => {
    directory = mkdtempSync(join(tmpdir(), "artifacts-"));
    // lintian rejects uncompressed packages, and treats revision 1 as a first upload to Debian.
    const options = ["--arch", process.arch, "--revision", "2", "--to", directory];
    await Bun.$`${process.execPath} packaging/packages.ts ${options} --kind deb --level 1`.cwd(TREE).quiet();
    await Bun.$`${process.execPath} packaging/packages.ts ${options} --kind rpm --plain`.cwd(TREE).quiet();
  });
  after(() => rmSync(directory, { recursive: true }));

  it("report the version and the commit, with only the version on standard output", async () => {
    const { version, commit } = await Bun.$`${EXECUTABLE} version --json`.json();
    expect(version).to.equal(manifest.version);
    const source = await Bun.$`${TREE}/scripts/source-commit`.text();
    // A developer may start editing while the tests run.
    expect(commit.replace("-dirty", "")).to.equal(source.trim().replace("-dirty", ""));
    const { stdout, stderr } = await Bun.$`${EXECUTABLE} version`.quiet();
    expect(stdout.toString()).to.equal(`${version}\n`);
    expect(stderr.toString()).to.include(commit);
  });

  it("have notices for Bun, its libraries, and direct, indirect and web UI dependencies, but no test tools", () => {
    const notices = read(NOTICES);
    const bun = [`Bun ${manifest.devDependencies.bun}`, "JavaScriptCore", "boringssl"];
    const licenses = ["commander", "ssh2", "preact"].map((name) => read(`node_modules/${name}/LICENSE`).trim());
    expect([...bun, ...licenses].filter((text) => !notices.includes(text))).to.deep.equal([]);
    expect(notices.match(/^(?:mocha|chai|typescript) \d.*/gm)).to.equal(null);
  });

  it("include the notices in the .deb and the .rpm", async () => {
    expect(await Bun.$`dpkg-deb --contents *.deb`.cwd(directory).text()).to.include("doc/dcos-net/THIRD-PARTY-NOTICES");
    const files = await Bun.$`rpm --dbpath ${directory}/db --query --list --package *.rpm`.cwd(directory).text();
    expect(files).to.include("licenses/dcos-net/THIRD-PARTY-NOTICES");
  });

  it("include the notices in the archive", async () => {
    await Bun.$`${process.execPath} packaging/archive.ts`.cwd(TREE).quiet();
    const name = `dcos-net-${manifest.version}-linux-${process.arch}`;
    const notices = await Bun.$`tar -xOf dist/${name}.tar.gz ${name}/THIRD-PARTY-NOTICES`.cwd(TREE).text();
    expect(notices).to.equal(read(NOTICES));
  });

  it("let you extract only the executable from the archive", async () => {
    const name = `dcos-net-${manifest.version}-linux-${process.arch}`;
    await Bun.$`tar -xOf dist/${name}.tar.gz ${name}/dcos-net | cmp - ${EXECUTABLE}`.cwd(TREE).quiet();
  });

  it("install from the archive with the manual's commands", async () => {
    const name = `dcos-net-${manifest.version}-linux-${process.arch}`;
    const root = await BareRoot.start();
    try {
      await root.bring(join(TREE, `dist/${name}.tar.gz`));
      // The minimal system has neither systemd nor logrotate.
      await root.must(`
        systemctl() { test "$*" = daemon-reload; }; mkdir -p /etc/systemd/system /etc/logrotate.d
        cd /root; tar --extract --file ${name}.tar.gz; cd ${name}
        ${findCommand("docs/start/install.md", "install")}
        test -x /opt/cni/bin/dcos`);
      expect(await root.must("dcos-net version")).to.equal(`${manifest.version}\n`);
    } finally {
      await root.stop();
    }
  });

  // test/fresh/npm-package checks the installed package.
  it("list the notices among the files of the npm package", () => {
    expect(manifest.files).to.include(NOTICES);
  });

  it("pass lintian without errors or warnings", async () => {
    const { exitCode, stdout, stderr } = await Bun.$`lintian --fail-on error,warning *.deb`
      .cwd(directory)
      .nothrow()
      .quiet();
    expect(exitCode, `${stdout}${stderr}`).to.equal(0);
  });
});

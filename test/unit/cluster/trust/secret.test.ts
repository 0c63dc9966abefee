import { chmodSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { openKeyring } from "../../../../cluster/trust/secret.ts";
import { linuxFiles } from "../../../../kernel/system/file.ts";
import { SILENT_LOG } from "../../../support/cluster/definition.ts";

const SECRET = "sixteen bytes or more of it";

describe("the cluster secret", () => {
  let directory: string;

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "dcos-net-secret-"));
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  function write(name: string, content: string, mode = 0o600): string {
    const path = join(directory, name);
    writeFileSync(path, content);
    chmodSync(path, mode);
    return path;
  }
  const keys = (secret: string, former = "", identity = "") =>
    openKeyring(
      {
        cluster_secret_file: secret,
        old_cluster_secret_file: former,
        cluster_identity: identity,
        state_dir: directory,
      },
      linuxFiles,
      SILENT_LOG,
    ).keys();

  it("produces a key that ignores a trailing newline and depends on the cluster identity", () => {
    const plain = keys(write("a", SECRET)).primary.fingerprint;
    expect(keys(write("b", `${SECRET}\n`)).primary.fingerprint).to.deep.equal(plain);
    expect(keys(write("c", SECRET), "", "east").primary.fingerprint).to.not.deep.equal(plain);
  });

  it("can be paired with a second secret, whose file may be missing", () => {
    const secret = write("a", SECRET);
    expect(keys(secret, write("b", `another ${SECRET}`)).others).to.have.length(1);
    expect(keys(secret, join(directory, "none")).others).to.have.length(0);
  });

  for (const mode of [0o640, 0o604, 0o644, 0o620]) {
    it(`is rejected with mode ${mode.toString(8)}, because other users could read or change it`, () => {
      const path = write("a", SECRET, mode);
      expect(() => keys(path)).to.throw(`chmod 600 ${path}`);
    });
  }

  it("is rejected if too short after trimming, without appearing in the error", () => {
    const read = () => keys(write("a", `short${" ".repeat(20)}\n`));
    expect(read).to.throw("the minimum is 16").with.property("message").that.does.not.include("short ");
  });

  it("is reported with a command to create it if the file is missing", () => {
    expect(() => keys(join(directory, "none"))).to.throw("head -c 32 /dev/urandom");
  });
});

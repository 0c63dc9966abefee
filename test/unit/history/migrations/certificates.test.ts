import { expect } from "chai";
import { readColonFiles } from "../../../../history/migrations/certificates.ts";
import { linuxFiles } from "../../../../kernel/system/file.ts";
import { Recording } from "../../../released/recording.ts";
import { SECOND_RELEASE } from "../../../support/released.ts";

describe("a certificate store with colons in its file names", () => {
  const STORE = "n1/state/l7/certificates";

  it("finds the recorded certificate under its current name, and leaves the default certificate alone", () => {
    const recording = Recording.containing(`${STORE}/:fallback.pem`).find(({ release }) => release === SECOND_RELEASE);
    const directory = recording?.path(STORE) ?? expect.fail("the recording is missing");
    const { names, findPath } = readColonFiles(linuxFiles, directory);
    expect(names).to.deep.equal(["acme-server:acme.test.pem"]);
    expect(findPath("acme-server+acme.test.pem")).to.equal(`${directory}/acme-server:acme.test.pem`);
    expect(findPath("other.pem")).to.equal(undefined);
  });
});

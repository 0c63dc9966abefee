import { expect } from "chai";
import { AcmeStorage } from "../../../../l7lb/acme/storage.ts";
import { createSelfSigned } from "../../../../l7lb/tls/make.ts";
import type { Files } from "../../../../lib/storage/files.ts";
import { FakeDisk } from "../../../fake-kernel/files.ts";

const DAY = 86_400_000;
const NOW = Date.UTC(2030, 0, 1);
const NAME = "a.example";
const PEM = createSelfSigned(NAME, NOW, 89 * DAY);

describe("AcmeStorage", () => {
  let files: Files;
  const open = (url: string): AcmeStorage => new AcmeStorage(files, "/acme", url, NOW);

  beforeEach(() => {
    files = new FakeDisk().files();
    // Some stored directories have no `url` file.
    files.makeDirectory("/acme/ca.example/certificates");
    files.write(`/acme/ca.example/certificates/${NAME}.pem`, PEM);
    files.write("/acme/ca.example/account.pem", "released key");
  });

  it("uses a directory that records no URL, and another account key for each key ID", async () => {
    const storage = open("https://ca.example/dir");
    expect([storage.read(NAME), await storage.loadAccountKey("")]).to.deep.equal([PEM, "released key"]);
    const keys = [];
    for (const id of ["", "1", "2", "1"]) keys.push(await storage.loadAccountKey(id));
    expect(new Set(keys).size).to.equal(3);
  });

  it("separates directories on one host", () => {
    open("https://ca.example/staging");
    expect(open("https://ca.example/production").read(NAME)).to.equal(undefined);
    expect(open("https://ca.example/staging").read(NAME)).to.equal(PEM);
  });

  it("keeps the previous CA's certificates until they are replaced, also across a second change", async () => {
    open("https://typo.example/dir");
    const storage = open("https://new.example/dir");
    expect(files.list(`${storage.certificates}/previous`)).to.deep.equal([`${NAME}.pem`]);
    await storage.write(NAME, PEM);
    expect(files.list(`${open("https://new.example/dir").certificates}/previous`)).to.deep.equal([]);
  });

  it("removes a certificate only if it is due for renewal and has been unused for a day", () => {
    const storage = open("https://ca.example/dir");
    const removedOn = (day: number, ...needed: string[]): number =>
      storage.removeUnused(new Set(needed), NOW + day * DAY).length;
    const counts = [removedOn(1), removedOn(50), removedOn(70, NAME), removedOn(71), removedOn(71.5), removedOn(72)];
    expect(counts).to.deep.equal([0, 0, 0, 0, 0, 1]);
    expect(storage.read(NAME)).to.equal(undefined);
  });
});

import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { NOTICES } from "../../scripts/notices.ts";
import { SBOM } from "../../scripts/sbom.ts";
import { restAtFullLevel } from "../support/level.ts";
import { describePeer, type Needs } from "../support/machine/needs.ts";

const TREE = join(import.meta.dir, "../..");
const read = (path: string): string => readFileSync(join(TREE, path), "utf8");
const VALIDATE = `
import sys
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator
print(JsonStrictValidator(SchemaVersion.V1_6).validate_str(sys.stdin.read()) or "valid")`;

function needsConda(name: string): Needs {
  return { unavailable: existsSync(join(TREE, ".cache", name)) ? undefined : `run scripts/install-conda ${name}` };
}

restAtFullLevel();

describePeer("the workflows and the install script", needsConda("linters"), () => {
  it("pass actionlint and ShellCheck", async () => {
    const { exitCode, stdout, stderr } = await Bun.$`make lint-ci`.cwd(TREE).nothrow().quiet();
    expect(exitCode, `${stdout}${stderr}`).to.equal(0);
  });
});

describePeer("the SBOM", needsConda("cyclonedx"), () => {
  const validate = (text: string): Promise<string> =>
    Bun.$`${TREE}/.cache/cyclonedx/bin/python -c ${VALIDATE} < ${Buffer.from(text)}`.text();

  it("is valid CycloneDX", async () => {
    expect(await validate(read(SBOM))).to.equal("valid\n");
    expect(await validate(read(SBOM).replace('"library"', '"book"'))).to.include("'book' is not one of");
  });

  it("lists the software in the license notices, and the libraries of Bun", () => {
    type Component = { name: string; version?: string; components?: Component[] };
    const { components }: { components: Component[] } = JSON.parse(read(SBOM));
    const describeEach = (list: Component[] = []): string[] => list.map(({ name, version }) => `${name} ${version}`);
    const titles = [...read(NOTICES).matchAll(/^={80}\n(.*)\n={80}$/gm)].map(([, title = ""]) => title);
    expect(describeEach(components)).to.have.members(titles.map((title) => title.replace(/^Bun /, "bun ")));
    const { webkit, boringssl, lolhtml } = process.versions;
    const libraries = [`WebKit ${webkit}`, `boringssl ${boringssl}`, `lol-html ${lolhtml}`];
    expect(describeEach(components[0]?.components)).to.include.members(libraries);
    expect(components[0]?.components?.map(({ name }) => name)).not.to.include("c-ares");
  });
});

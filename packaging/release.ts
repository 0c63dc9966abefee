import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { messageOf } from "../lib/error.ts";
import manifest from "../package.json" with { type: "json" };
import { SBOM } from "../scripts/sbom.ts";
import { addInstaller, CHECKSUMS } from "./installer.ts";
import { extractReleaseNotes, resolveLinks } from "./release-notes.ts";

// Runs the steps of `make release` that packages.ts does not. README.md describes the environment variables.
//
//   bun packaging/release.ts notes|sbom|checksums

const RELEASE = "dist/release";
const NOTES = "dist/release-notes.md";
const { TAG = `v${manifest.version}`, DOWNLOAD_URL, SOURCE_URL } = process.env;

/** Each step returns the files that it wrote. */
const STEPS: Readonly<Record<string, () => string>> = {
  notes: () => {
    const notes = extractReleaseNotes(readFileSync("CHANGELOG.md", "utf8"), manifest.version, TAG);
    writeFileSync(NOTES, SOURCE_URL ? resolveLinks(notes, SOURCE_URL) : notes);
    return NOTES;
  },
  sbom: () => {
    const file = `${RELEASE}/dcos-net-${manifest.version}.cdx.json`;
    copyFileSync(SBOM, file);
    return file;
  },
  checksums: () => {
    addInstaller(RELEASE, DOWNLOAD_URL || undefined);
    return `${RELEASE}/install.sh and ${RELEASE}/${CHECKSUMS}`;
  },
};

try {
  const step = STEPS[process.argv[2] ?? ""];
  if (step === undefined) throw new Error(`expected one of ${Object.keys(STEPS).join(", ")}`);
  process.chdir(join(import.meta.dir, ".."));
  mkdirSync(RELEASE, { recursive: true });
  console.log(`wrote ${step()}`);
} catch (error) {
  console.error(messageOf(error));
  process.exitCode = 1;
}

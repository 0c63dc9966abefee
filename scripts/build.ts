import { linkSync, mkdirSync, readdirSync, renameSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { PLUGIN_NAMES } from "../cni/names.ts";
import { compile } from "./compile.ts";
import { generateNotices, NOTICES } from "./notices.ts";
import { buildPage } from "./page.ts";
import { generateSbom, SBOM } from "./sbom.ts";

// Builds the executable dist/dcos-net, its third-party license notices and its SBOM. Also creates dist/cni, which
// contains a link to the executable for each CNI plugin name.

const ROOT = join(import.meta.dir, "..");
const EXECUTABLE = join(ROOT, "dist/dcos-net");
const LINKS = join(ROOT, "dist/cni");
/** A link cannot yield to the reference `firewall`, which has more functions. */
const NAMES = PLUGIN_NAMES.filter((name) => name !== "firewall");

/**
 * Creates the plugin links. They are hard links, so `cp -a` and `tar` store the executable only once. Each link is
 * replaced atomically, so a concurrent plugin call always finds the plugin.
 */
function link(): void {
  mkdirSync(LINKS, { recursive: true });
  for (const name of readdirSync(LINKS)) if (!NAMES.some((each) => each === name)) rmSync(join(LINKS, name));
  for (const name of NAMES) {
    const temporary = join(LINKS, `.${name}.${process.pid}.tmp`);
    linkSync(EXECUTABLE, temporary);
    renameSync(temporary, join(LINKS, name));
    // If both names already refer to the same file, rename(2) leaves the temporary name in place.
    rmSync(temporary, { force: true });
  }
}

mkdirSync(join(ROOT, "dist"), { recursive: true });
const bundledFiles = [...(await buildPage()), ...(await compile(EXECUTABLE))];
writeFileSync(join(ROOT, NOTICES), generateNotices(bundledFiles));
writeFileSync(join(ROOT, SBOM), generateSbom(bundledFiles));
link();
const megabytes = Math.round(statSync(EXECUTABLE).size / 1e6);
console.log(`built dist/dcos-net (${megabytes} MB) and the plugin links in dist/cni: ${NAMES.join(", ")}`);

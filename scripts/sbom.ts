import manifest from "../package.json" with { type: "json" };
import { listBundledPackages, readBunStatement } from "./notices.ts";

/** The generated file, relative to the source tree. */
export const SBOM = "dist/sbom.cdx.json";

/** The libraries in Bun's statement that `process.versions` reports under another name. */
const VERSION_KEYS: Readonly<Record<string, string>> = { libicu: "icu", "lol-html": "lolhtml" };

/**
 * Generates the software bill of materials of the executable, in CycloneDX 1.6. It lists the same software as the
 * license notices, and applies to every architecture. `bundledFiles` contains absolute paths.
 */
export function generateSbom(bundledFiles: readonly string[]): string {
  const packages = listBundledPackages(bundledFiles).map(({ name, version, license }) => {
    const purl = `pkg:npm/${name.replace("@", "%40")}@${version}`;
    return { type: "library", "bom-ref": purl, name, version, purl, licenses: describeLicense(license) };
  });
  // npm can install one version of a package in several directories.
  const components = [describeBun(), ...new Map(packages.map((each) => [each.purl, each])).values()];
  const { name, version, description, license } = manifest;
  const product = { type: "application", "bom-ref": name, name, version, description };
  const sbom = {
    bomFormat: "CycloneDX",
    specVersion: "1.6",
    version: 1,
    metadata: {
      component: { ...product, licenses: describeLicense(license) },
    },
    components,
    dependencies: [{ ref: name, dependsOn: components.map((component) => component["bom-ref"]) }],
  };
  return `${JSON.stringify(sbom, undefined, 2)}\n`;
}

/**
 * Bun's statement has a table row for each library except WebKit. It marks those that Bun has rewritten as not linked,
 * although `process.versions` still reports their versions.
 */
function describeBun() {
  const rows = [...readBunStatement().matchAll(/^\|[^|[]*\[`([^`]+)`\]\(([^)]+)\)([^|]*)\|/gm)];
  const libraries = rows.filter(([, , , remark]) => !remark?.includes("not linked"));
  const purl = `pkg:npm/bun@${Bun.version}`;
  return {
    type: "platform",
    "bom-ref": purl,
    name: "bun",
    version: Bun.version,
    purl,
    licenses: describeLicense("MIT"),
    components: [
      describeBunLibrary("WebKit", "https://github.com/oven-sh/webkit"),
      ...libraries.map(([, name = "", url = ""]) => describeBunLibrary(name, url)),
    ],
  };
}

/** Bun reports the version or commit of only some libraries. */
function describeBunLibrary(name: string, url: string): object {
  const version = process.versions[VERSION_KEYS[name] ?? name.toLowerCase()];
  return { type: "library", name, version, externalReferences: [{ type: "website", url }] };
}

/** npm requires the `license` field to be an SPDX expression. */
function describeLicense(license: string | undefined): object[] | undefined {
  return license === undefined ? undefined : [{ expression: license }];
}

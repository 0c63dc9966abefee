import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

/** The generated file, relative to the source tree. Every package format includes it. */
export const NOTICES = "dist/THIRD-PARTY-NOTICES";

/** Bun's own licensing statement, which lists its statically linked libraries. The `bun` package has no license file. */
const BUN_STATEMENT = join(import.meta.dir, "../node_modules/bun-types/docs/project/license.mdx");
const PACKAGE_DIRECTORY = /^.*\/node_modules\/(?:@[^/]+\/)?[^/]+/;
const LICENSE_FILE = /^(?:licen[cs]e|copying|notice)/i;
const RULE = "=".repeat(80);

interface BundledPackage {
  readonly directory: string;
  readonly name: string;
  readonly version: string;
  readonly license?: string;
  readonly author?: string | { readonly name: string };
}

/**
 * Generates the license notices for Bun and for each npm package that contributed a bundled file. `bundledFiles`
 * contains absolute paths. Throws if a package has no license.
 */
export function generateNotices(bundledFiles: readonly string[]): string {
  return [
    "The dcos-net executable contains the following third-party software.\n",
    formatSection(`Bun ${Bun.version}`, readBunStatement()),
    ...new Set(listBundledPackages(bundledFiles).map(describePackage).sort()),
  ].join("\n");
}

/** Lists the npm packages that contain the files, which have absolute paths. */
export function listBundledPackages(bundledFiles: readonly string[]): BundledPackage[] {
  const directories = new Set(bundledFiles.flatMap((path) => PACKAGE_DIRECTORY.exec(path)?.[0] ?? []));
  return [...directories]
    .sort()
    .map((directory) => ({ ...JSON.parse(readFileSync(join(directory, "package.json"), "utf8")), directory }));
}

export function readBunStatement(): string {
  return readFileSync(BUN_STATEMENT, "utf8").replace(/^---\n.*?\n---\n/s, "");
}

function describePackage({ directory, name, version, license, author }: BundledPackage): string {
  const read = (file: string): string => readFileSync(join(directory, file), "utf8");
  const title = `${name} ${version}`;
  const files = readdirSync(directory).filter((file) => LICENSE_FILE.test(file));
  if (files.length > 0) return formatSection(title, files.sort().map(read).join("\n"));
  if (license === undefined)
    throw new Error(`the bundled package ${title} has no license file and declares no license`);
  const credit = author === undefined ? "" : `\nAuthor: ${typeof author === "string" ? author : author.name}`;
  return formatSection(
    title,
    `License: ${license} (declared in package.json; the package has no license file)${credit}`,
  );
}

function formatSection(title: string, text: string): string {
  return `${RULE}\n${title}\n${RULE}\n\n${text.trim()}\n`;
}

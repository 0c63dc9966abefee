/** Returns the changelog's section for a release. Throws if the tag, the version and the changelog disagree. */
export function extractReleaseNotes(changelog: string, version: string, tag: string): string {
  if (tag !== `v${version}`)
    throw new Error(`the tag is ${JSON.stringify(tag)}, but the version in package.json needs the tag v${version}`);
  const [, section = ""] = changelog.split(/^## /m);
  const [heading = "", ...lines] = section.split("\n");
  if (heading.split(" ")[0] !== version) throw new Error(`the first section of CHANGELOG.md is not "## ${version}"`);
  const notes = lines.join("\n").trim();
  if (notes === "") throw new Error(`the section "## ${version}" of CHANGELOG.md is empty`);
  return `${notes}\n`;
}

/** Makes relative links absolute, because a release page is outside the source tree. */
export function resolveLinks(markdown: string, sourceUrl: string): string {
  return markdown.replace(/\]\((?!\w+:)([^)\s]+)\)/g, (_, link) => `](${new URL(link, `${sourceUrl}/CHANGELOG.md`)})`);
}

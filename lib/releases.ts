/** Every release, oldest first. The first two both report version 0.1.0, so their commits name them. */
export const RELEASE_NAMES = ["eb7dac5", "a5a9f4e", "0.3.0", "0.4.0", "0.5.0", "0.6.0"] as const;
export type Release = (typeof RELEASE_NAMES)[number];

/** The releases before this one, newest first. */
const EARLIER_RELEASES: readonly { readonly name: Release; readonly version: string; readonly commit: string }[] = [
  { name: "0.5.0", version: "0.5.0", commit: "6e4488a27da95065675a9011227326ca86f1771b" },
  { name: "0.4.0", version: "0.4.0", commit: "a8c58f3029a26bb90ab4a885c18e85b92143d5de" },
  { name: "0.3.0", version: "0.3.0", commit: "12614479b93af84164d6916960f54b29471d0968" },
  { name: "a5a9f4e", version: "0.1.0", commit: "a5a9f4ed353a6fc91d4b9d5a857869e86d78525b" },
  { name: "eb7dac5", version: "0.1.0", commit: "eb7dac55ed89f3a8f210e7de38650045e8362ae8" },
];

const MIN_COMMIT_LENGTH = 7;

export function isBefore(release: Release, other: Release): boolean {
  return RELEASE_NAMES.indexOf(release) < RELEASE_NAMES.indexOf(other);
}

/** Finds an earlier release by commit, version or package version. `0.1.0` selects the later release of that number. */
export function findEarlierRelease(text: string): Release | undefined {
  const number = text.replace(/^v|-[\w.+~]+$/g, "");
  return EARLIER_RELEASES.find(
    ({ version, commit }) => version === number || (text.length >= MIN_COMMIT_LENGTH && commit.startsWith(text)),
  )?.name;
}

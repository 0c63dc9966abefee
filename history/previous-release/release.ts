/** The only release that can share a cluster with this one, and that a host can return to. */
export const PREVIOUS_VERSION = "0.5.0";
const COMMIT = "6e4488a27da95065675a9011227326ca86f1771b";
const MIN_COMMIT_LENGTH = 7;

/** Accepts the release's version, package version or commit. */
export function namesPreviousRelease(text: string): boolean {
  const isCommit = text.length >= MIN_COMMIT_LENGTH && COMMIT.startsWith(text);
  return isCommit || text.replace(/^v|-[\w.+~]+$/g, "") === PREVIOUS_VERSION;
}

import { release } from "node:os";

/** Returns true if the running kernel has the nftables table flags `owner` and `persist`. */
export function hasProtectedTables(): boolean {
  const [major = 0, minor = 0] = release().split(".").map(Number);
  return major > 6 || (major === 6 && minor >= 9);
}

import { overlayNameProblem } from "../../cluster/networks/subnet.ts";

const MAX_NAME = 63;
const HASH_LENGTH = 8;

/** Returns `name` if the cluster accepts it. Otherwise derives a valid name, which is the same on every host. */
export function toClusterName(name: string): string {
  if (overlayNameProblem(name) === undefined) return name;
  const hash = new Bun.CryptoHasher("sha256").update(name).digest("hex").slice(0, HASH_LENGTH);
  const start = name.replace(/[^\w.-]/g, "-").replace(/^[_.-]+/, "");
  return start === "" ? hash : `${start.slice(0, MAX_NAME - HASH_LENGTH - 1)}-${hash}`;
}

import { NetError } from "../../lib/error.ts";
import { replaceDurably } from "../../lib/storage/durable.ts";
import type { Files } from "../../lib/storage/files.ts";
import { isNodeId } from "./types.ts";

/**
 * Loads the node ID from `path`, or creates an ID with `generateId` and stores it durably. The file must survive
 * reboots: the leader uses the ID to recognize the node after an address or hostname change. Throws the same errors as
 * {@link readNodeId}.
 */
export async function loadOrCreateNodeId(files: Files, path: string, generateId: () => string): Promise<string> {
  const stored = readNodeId(files, path);
  if (stored !== undefined) return stored;
  const id = generateId();
  await replaceDurably(files, path, `${id}\n`, 0o644);
  return id;
}

/**
 * Returns the stored ID, or undefined if the file is missing. Throws a NetError `invalid` for malformed content,
 * because silently generating a new ID would give the node a second allocation.
 */
export function readNodeId(files: Files, path: string): string | undefined {
  const bytes = files.read(path, 1024);
  if (bytes === undefined) return undefined;
  const id = new TextDecoder().decode(bytes).trim();
  if (isNodeId(id)) return id;
  throw new NetError("invalid", {
    tried: `read this node's id from ${path}`,
    reason: "the file contains no valid node ID",
    remedy:
      "find this node's ID with `dcos-net node ls` on another node and write it to the file, or remove the file to join as a new node",
  });
}

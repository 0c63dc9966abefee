import * as v from "valibot";
import { defineMethod } from "../../../cluster/rpc/rpc.ts";
import { NetError } from "../../../lib/error.ts";
import { formatList } from "../../../lib/log.ts";
import { pollUntil } from "../../../lib/scheduling/poll.ts";
import type { KeyRotation, KeyRotationRequest } from "../api/encryption.ts";
import type { EncryptionStatus } from "../status.ts";
import { requireManageable } from "./change.ts";
import type { EncryptionContext } from "./context.ts";
import type { OwnKey } from "./own-key.ts";

const HANDSHAKE_WAIT_MS = 20_000;
const POLL_INTERVAL_MS = 200;

export const ROTATE_KEY = defineMethod({
  name: "encryption.rotate",
  request: v.object({}),
  response: v.object({ publicKey: v.string(), pendingOn: v.array(v.string()) }),
  timeoutMs: HANDSHAKE_WAIT_MS + 5000,
});

/** Makes one node replace its tunnel key. */
export async function requestRotation(
  context: EncryptionContext,
  { mode, nodes }: EncryptionStatus,
  { node, force }: KeyRotationRequest,
): Promise<KeyRotation> {
  const target = nodes.find(({ id }) => id === node);
  const tried = `rotate the tunnel key of ${target?.name ?? node}`;
  requireManageable(context, tried);
  if (mode === "off") throw encryptionOffError(tried);
  if (target === undefined)
    throw new NetError("not-found", { tried, reason: "no node has this ID", remedy: "run `dcos-net node ls`" });
  // A host whose agent is stopped still carries traffic, but does not receive the new key.
  const absent = nodes.flatMap(({ name, alive, publicKey }) => (alive || publicKey === undefined ? [] : name));
  if (absent.length > 0 && !force) {
    const names = formatList(absent);
    const reason = `these nodes are unreachable, and could not use the new key until their agents return: ${names}`;
    throw new NetError("unavailable", { tried, reason, remedy: "start these nodes, or pass --force" });
  }
  return { node, ...(await context.source.rpc.call(node, ROTATE_KEY, {})) };
}

/** Replaces this node's key, and waits until the peers that had an encrypted tunnel use the new key. */
export async function rotateOwnKey({ clock, log }: EncryptionContext, key: OwnKey, describe: () => EncryptionStatus) {
  const { mode, nodes } = describe();
  if (mode === "off") throw encryptionOffError("rotate the tunnel key");
  const peers = new Set(nodes.flatMap(({ id, alive, tunnel }) => (alive && tunnel?.state === "encrypted" ? id : [])));
  const publicKey = await key.replace();
  const replacedAt = clock.now();
  log.info("tunnel key rotated", { publicKey });
  const listPending = () =>
    describe().nodes.flatMap(({ id, name, tunnel }) => {
      const isDone = tunnel?.state === "encrypted" && Date.parse(tunnel.lastHandshake ?? "") >= replacedAt;
      return peers.has(id) && !isDone ? name : [];
    });
  const isOver = () => listPending().length === 0 || key.isStopped;
  await pollUntil(clock, HANDSHAKE_WAIT_MS, isOver, { fixedMs: POLL_INTERVAL_MS });
  return { publicKey, pendingOn: listPending() };
}

function encryptionOffError(tried: string): NetError {
  const remedy = "enable it with `dcos-net encryption set preferred`";
  return new NetError("conflict", { tried, reason: "encryption is off", remedy });
}

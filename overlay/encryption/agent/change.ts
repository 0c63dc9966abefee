import { requireSynced } from "../../../cluster/change-support.ts";
import { ENCRYPTION_KEY, encryptionKind } from "../../../cluster/definition/kinds/encryption.ts";
import { profileOf } from "../../../lib/dcos/profile.ts";
import { NetError } from "../../../lib/error.ts";
import type { ModeRequest } from "../api/encryption.ts";
import type { EncryptionProblem } from "../model.ts";
import type { EncryptionStatus } from "../status.ts";
import { requireNoNat, requireReadyForRequired } from "../status.ts";
import type { EncryptionContext } from "./context.ts";

/** Explains why this node cannot use encryption in any mode. */
export function findUnsupportedCluster({ source, config }: EncryptionContext): EncryptionProblem | undefined {
  if (source.tunnelKeys === undefined) {
    const remedy = "create the cluster with `dcos-net init --encrypt` and `dcos-net join` instead of a nodes file";
    return { cause: "the nodes of a static cluster have no identities with which to sign tunnel keys", remedy };
  }
  if (profileOf(config).tunnel) return undefined;
  const remedy = "use encryption only in a cluster whose nodes do not run in the DC/OS mode";
  return { cause: "the DC/OS mode shares the VXLAN tunnel with DC/OS, which cannot encrypt", remedy };
}

export function requireSupportedCluster(context: EncryptionContext, tried: string): void {
  const problem = findUnsupportedCluster(context);
  if (problem !== undefined)
    throw new NetError("unsupported", { tried, reason: problem.cause, remedy: problem.remedy });
}

/** Throws a NetError unless this node can change the cluster's encryption. */
export function requireManageable(context: EncryptionContext, tried: string): void {
  requireSupportedCluster(context, tried);
  requireSynced(context.source, tried);
}

/** Stores the cluster-wide mode. A rejected request changes nothing. */
export async function changeMode(context: EncryptionContext, status: EncryptionStatus, request: ModeRequest) {
  const { source, log } = context;
  const { mode, port = status.port, force = false } = request;
  const tried = `set the encryption mode to ${mode}`;
  requireManageable(context, tried);
  const change = source.definition.changes.open({ tried, force });
  await change.admit();
  if (mode !== "off" || port !== status.port) validatePort(context, status, port, tried);
  if (mode !== "required" && status.mode === "required") requireNoNat(status, tried);
  if (mode === "required" && status.mode !== "required") requireReadyForRequired(status, tried);
  await change.store("encryption", () => {
    source.definition.put(encryptionKind, ENCRYPTION_KEY, { mode, port });
    return [ENCRYPTION_KEY];
  });
  if (mode !== status.mode) log.info("encryption mode changed", { mode, port });
  return change.confirm();
}

function validatePort({ config }: EncryptionContext, status: EncryptionStatus, port: number, tried: string): void {
  if (port !== status.port && status.mode !== "off") {
    const remedy = "set the mode off first";
    throw new NetError("conflict", { tried, reason: "the port cannot change while encryption is on", remedy });
  }
  const key = (["vxlan_port", "gossip_port"] as const).find((each) => config[each] === port);
  if (key === undefined) return;
  const remedy = "choose another port with --port";
  throw new NetError("conflict", { tried, reason: `UDP port ${port} is the cluster's ${key}`, remedy });
}

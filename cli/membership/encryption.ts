import type { Config } from "../../agent/config/config.ts";
import type { App } from "../../agent/feature.ts";
import { requestApi } from "../../agent/http/client.ts";
import { ENCRYPTION_OFF, type EncryptionSetting } from "../../cluster/definition/kinds/encryption.ts";
import { formatSavedEncryption, savedEncryptionPath } from "../../cluster/encryption/saved-mode.ts";
import { isMasqueraded } from "../../cluster/nat/support.ts";
import { NetError } from "../../lib/error.ts";
import { findEncryptionProblem } from "../../overlay/encryption/agent/wireguard/support.ts";
import type { EncryptionStatus } from "../../overlay/encryption/status.ts";
import { type ClusterPorts, firewallRemedy } from "./reach.ts";
import type { PlannedFile } from "./settings-file.ts";

const PROBE_LIMIT_MS = 20_000;
const POLL_MS = 200;

/**
 * Plans the saved mode of a new node, so that the mode holds before the node's first container. Throws a NetError if
 * the mode is `required` and this host cannot encrypt.
 */
export function planEncryption(
  { kernel, out }: App,
  { state_dir: stateDir }: Config,
  tried: string,
  setting: EncryptionSetting = ENCRYPTION_OFF,
): PlannedFile[] {
  const path = savedEncryptionPath(stateDir);
  const problem = setting.mode === "off" ? undefined : findEncryptionProblem(kernel);
  if (problem !== undefined && setting.mode === "required") {
    const reason = `the cluster requires encryption, but ${problem.cause}`;
    const optOut = tried === "join" ? "" : "; or pass --no-encrypt if the network between your hosts is trusted";
    throw new NetError("unsupported", { tried, reason, remedy: `${problem.remedy}${optOut}` });
  }
  if (problem !== undefined) out.note(`this host's traffic will be plaintext: ${problem.cause}; ${problem.remedy}`);
  return [{ path, content: formatSavedEncryption(setting), mode: 0o600, isUnchanged: false }];
}

/**
 * Waits until the tunnel to `member` is encrypted. WireGuard does not respond to unknown keys, so its port can be tested
 * only after the host has joined. A failure is an error under `required`, and a warning under `preferred`.
 */
export async function checkEncryptedTunnel({ out }: App, config: Config, member: string, ports: ClusterPorts) {
  if (config.api_address === "" || ports.wireguard === undefined) return;
  const api = { address: config.api_address, port: config.api_port };
  const deadline = performance.now() + PROBE_LIMIT_MS;
  for (; ; await Bun.sleep(POLL_MS)) {
    const { mode, nodes, problem } = (await requestApi(api, "/v1/encryption")) as EncryptionStatus;
    const { tunnel, obstacle } = nodes.find(({ id }) => id === member) ?? {};
    if (mode === "off" || tunnel?.state === "encrypted") return;
    if (performance.now() < deadline && problem === undefined && obstacle?.isLasting !== true) continue;
    const isBlocked = tunnel?.reason === "no-response";
    const cause = isBlocked ? `UDP port ${ports.wireguard} is blocked` : (tunnel?.cause ?? "the node is unknown");
    const hosts = isMasqueraded(nodes.find(({ self }) => self)?.nat) ? member : `${member} and on this host`;
    const remedy = isBlocked ? firewallRemedy(hosts, ports) : (tunnel?.remedy ?? "run `dcos-net status`");
    if (mode === "preferred") return out.note(`traffic to ${member} is not encrypted: ${cause}; ${remedy}`);
    const reason = `this host has joined, but its containers cannot reach other nodes: ${cause}`;
    throw new NetError("timeout", { tried: `reach ${member} through WireGuard`, reason, remedy });
  }
}

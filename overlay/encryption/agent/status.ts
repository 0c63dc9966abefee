import { isDcosNodeId } from "../../../cluster/allocation/dcos-id.ts";
import type { EncryptionSetting } from "../../../cluster/definition/kinds/encryption.ts";
import type { KeyRefusal, VerifiedKeys } from "../../../cluster/encryption/peer-keys.ts";
import { isInDcosMode } from "../../../cluster/membership/protocol.ts";
import type { NatPath } from "../../../cluster/networks/applied.ts";
import type { NodeBody } from "../../../facts/fact.ts";
import { formatList } from "../../../lib/log.ts";
import { compareText } from "../../../lib/text/compare.ts";
import type { EncryptionProblem, EncryptionReport, PeerReport } from "../model.ts";
import type { EncryptionStatus, NodeEncryptionStatus, PeerEncryption, PeerReason } from "../status.ts";
import type { EncryptionContext } from "./context.ts";

const MAX_NAMES_SHOWN = 5;
const LASTING_REASONS: readonly PeerReason[] = ["dcos-mode", "peer-problem"];
const REFUSALS: Readonly<Record<Exclude<KeyRefusal, "removed">, string>> = {
  untrusted: "has no valid pinned identity, so its tunnel key is refused",
  "bad-signature": "has a tunnel key that its pinned identity did not sign, so the key is refused",
  duplicate: "has the same tunnel key as another node, so the key is refused",
};

export interface StatusInputs {
  readonly setting: EncryptionSetting;
  readonly report: EncryptionReport | undefined;
  readonly keys: VerifiedKeys;
  readonly problem: EncryptionProblem | undefined;
}

export type StatusSource = Pick<EncryptionContext["source"], "self" | "facts" | "members" | "current" | "nat">;

interface KnownNode {
  readonly id: string;
  readonly name: string;
  readonly alive: boolean;
  readonly body: NodeBody | undefined;
  readonly path: NatPath | undefined;
}

interface Explanation extends EncryptionProblem {
  readonly reason: PeerReason;
}

/** Combines the node facts with the report of the local data path. Nodes that have left are omitted. */
export function buildEncryptionStatus(source: StatusSource, inputs: StatusInputs): EncryptionStatus {
  const { setting, report, keys, problem } = inputs;
  const { nodes } = source.facts.view.snapshot();
  const statuses = new Map(Array.from(source.members(), ({ id, status }) => [id, status]));
  const allocated = source.current()?.cluster.nodes.map(({ name }) => name) ?? [];
  const nameOf = (id: string): string => nodes.get(id)?.fact.body.name ?? id;
  const ids = [...new Set([...nodes.keys(), ...allocated])].filter((id) => statuses.get(id) !== "left");
  const paths = source.nat?.paths();
  const entries = ids.map((id): NodeEncryptionStatus => {
    const body = nodes.get(id)?.fact.body;
    const node = { id, name: nameOf(id), alive: statuses.get(id) === "alive", body, path: paths?.get(id) };
    const isSelf = id === source.self.id;
    const hasTunnel = !isSelf && (setting.mode !== "off" || report !== undefined);
    const publicKey = keys.accepted.get(id);
    const obstacle = findObstacle(node, inputs, nameOf);
    return {
      id,
      name: node.name,
      alive: node.alive,
      ...(isSelf && { self: true }),
      ...describeFact(body),
      ...(publicKey && { publicKey }),
      ...(body?.nat && { nat: { ...body.nat, ...describePath(node.path) } }),
      ...(obstacle && { obstacle }),
      ...(hasTunnel && { tunnel: describeTunnel(node, inputs) }),
    };
  });
  return {
    ...setting,
    appliedMode: report?.mode ?? "off",
    ...(report?.implementation && { implementation: report.implementation }),
    ...(problem && { problem }),
    ...(report?.notice && { notice: report.notice }),
    nodes: entries.sort((a, b) => compareText(a.name, b.name) || compareText(a.id, b.id)),
  };
}

function describeFact(body: NodeBody | undefined): Pick<NodeEncryptionStatus, "mode" | "implementation"> {
  if (body === undefined || isInDcosMode(body)) return {};
  const { mode = "off", implementation } = body.encryption ?? {};
  return { mode, ...(implementation && { implementation }) };
}

function describePath(path: NatPath | undefined): NodeEncryptionStatus["nat"] {
  return path && { path: path.kind, ...(path.kind !== "separated" && path.address && { address: path.address }) };
}

/** Explains why no node can encrypt its traffic with `node`. */
function explainNode({ id, name, alive, body }: KnownNode, keys: VerifiedKeys): Explanation | undefined {
  const refusal = keys.refused.get(id);
  const check = `run \`dcos-net status\` on ${name}`;
  if (refusal === "removed")
    return { reason: "removed", cause: `${name} was removed`, remedy: "stop the agent on that host" };
  if (body === undefined ? isDcosNodeId(id) : isInDcosMode(body)) {
    const remedy = "convert the host to a full node, or remove it from the cluster";
    return { reason: "dcos-mode", cause: `${name} uses the tunnel of DC/OS`, remedy };
  }
  if (refusal !== undefined) {
    const remedy = refusal === "duplicate" ? `run \`dcos-net encryption rotate ${name}\`` : check;
    return { reason: "key-refused", cause: `${name} ${REFUSALS[refusal]}`, remedy };
  }
  const problem = body?.encryption?.problem;
  if (problem !== undefined)
    return { reason: "peer-problem", cause: `${name} cannot encrypt: ${problem}`, remedy: check };
  if (keys.accepted.has(id)) return undefined;
  if (alive) return { reason: "no-key", cause: `${name} has no tunnel key yet`, remedy: check };
  const remedy = `start the node, or run \`dcos-net node forget ${id}\``;
  return { reason: "down", cause: `${name} is unreachable and has no tunnel key`, remedy };
}

function findObstacle(
  node: KnownNode,
  { keys, setting }: StatusInputs,
  nameOf: (id: string) => string,
): NodeEncryptionStatus["obstacle"] {
  const { name, alive, body } = node;
  const explanation = explainNode(node, keys);
  if (explanation !== undefined) {
    const { reason, cause, remedy } = explanation;
    const isLasting = LASTING_REASONS.includes(reason) || reason === "down";
    return reason === "removed" ? undefined : { cause, remedy, isLasting };
  }
  const { mode = "off", unencrypted = [] } = body?.encryption ?? {};
  if (mode === "off") {
    const remedy = alive ? `run \`dcos-net status\` on ${name}` : "start the node";
    return { cause: `${name} has not set up WireGuard yet`, remedy, isLasting: !alive };
  }
  if (!alive || unencrypted.length === 0) return undefined;
  const peers = formatList(unencrypted.map(nameOf), MAX_NAMES_SHOWN);
  return { cause: `${name} does not reach ${peers} through WireGuard`, remedy: allowPort(setting), isLasting: false };
}

/** Only probe results count as proof of encryption, because a key or a mode does not show which route traffic takes. */
function describeTunnel(node: KnownNode, inputs: StatusInputs): PeerEncryption {
  const { report } = inputs;
  const peer = report?.peers.get(node.id);
  const handshake = peer?.lastHandshake ? { lastHandshake: new Date(peer.lastHandshake).toISOString() } : {};
  const isSending = peer?.route === "wireguard" && peer.isAnswering;
  if (isSending && peer.returnRoute === "wireguard") return { state: "encrypted", ...handshake };
  const isCutOff = report?.mode === "required" || (peer !== undefined && peer.route !== "vxlan" && !isSending);
  return { state: isCutOff ? "cut-off" : "plaintext", ...explainTunnel(node, peer, inputs), ...handshake };
}

function explainTunnel(node: KnownNode, peer: PeerReport | undefined, inputs: StatusInputs): Explanation {
  const { setting, keys, problem } = inputs;
  const { name, alive } = node;
  const check = `run \`dcos-net status\` on ${name} and on this node`;
  if (setting.mode === "off") return { reason: "switching", cause: "encryption is being turned off", remedy: check };
  if (problem !== undefined)
    return { reason: "local-problem", cause: `this node cannot encrypt: ${problem.cause}`, remedy: problem.remedy };
  const explanation = explainNode(node, keys);
  if (explanation !== undefined) return explanation;
  if (peer?.isAnswering === false) {
    if (!alive) return { reason: "down", cause: `${name} is unreachable`, remedy: "start the node" };
    if (node.path?.kind === "separated") {
      const cause = `${name} and this node are behind different NATs, and neither accepts connections`;
      const remedy = `if their containers must reach each other, forward the gossip port (TCP and UDP) and UDP port ${setting.port} to one of the two nodes, set its public_address, and restart its agent`;
      return { reason: "separated", cause, remedy };
    }
    const cause = `${name} does not respond through WireGuard`;
    return { reason: "no-response", cause, remedy: allowPort(setting) };
  }
  if (peer?.route === "wireguard")
    return { reason: "one-way", cause: `${name} still sends its traffic through VXLAN`, remedy: check };
  return { reason: "switching", cause: `this node has no WireGuard route to ${name} yet`, remedy: check };
}

function allowPort({ port }: EncryptionSetting): string {
  return `allow UDP port ${port} between the nodes, and allow pings on the device dcos-wg`;
}

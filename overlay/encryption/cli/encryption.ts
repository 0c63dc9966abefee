import { Argument, type Command } from "commander";
import { type ApiOptions, queryAgent, withApi, withForce } from "../../../agent/cli/api-option.ts";
import { parseDuration, resolveNodeId } from "../../../agent/cli/arguments.ts";
import { integerInRange, UsageError } from "../../../agent/cli/checked.ts";
import { type Line, show, table, verdict } from "../../../agent/cli/output.ts";
import type { App } from "../../../agent/feature.ts";
import { ENCRYPTION_MODES, type EncryptionMode } from "../../../cluster/definition/kinds/encryption.ts";
import { systemClock } from "../../../lib/clock.ts";
import { NetError } from "../../../lib/error.ts";
import { readMember } from "../../../lib/formats/lenient-json.ts";
import { formatList } from "../../../lib/log.ts";
import type { KeyRotation } from "../api/encryption.ts";
import {
  type EncryptionStatus,
  formatPeerState,
  type NodeEncryptionStatus,
  summarizeEncryption,
  type Unencrypted,
} from "../status.ts";
import { changeEncryption, describeExceptions } from "./encryption-stages.ts";

const DEFAULT_TIMEOUT_MS = 120_000;
const MAX_NAMES_SHOWN = 10;

interface SetOptions extends ApiOptions {
  readonly force?: boolean;
  readonly port?: number;
  readonly timeout?: number;
}

interface RotateOptions extends ApiOptions {
  readonly all?: boolean;
  readonly force?: boolean;
}

export function addEncryption(program: Command, app: App): void {
  const encryption = program.command("encryption").description("encrypt the traffic between nodes with WireGuard");
  withApi(encryption.command("status"))
    .description("show the encryption mode, each node's key, and the state of this node's tunnels")
    .action(async (options: ApiOptions) => {
      show(app.out, options.json === true, await queryStatus(app, options), formatEncryption);
    });
  withForce(withApi(encryption.command("set")))
    .description("change the encryption mode of the cluster without interrupting traffic")
    .addArgument(new Argument("<mode>", "the new mode").choices(ENCRYPTION_MODES))
    .option("--port <port>", "WireGuard's UDP port; can change only while the mode is off", integerInRange(1, 65_535))
    .option("--timeout <duration>", "how long to wait for each stage (default: 2m)", parseDuration)
    .addHelpText(
      "after",
      `
Modes:
  off        all tunnel traffic is plaintext
  preferred  traffic is encrypted between nodes that can encrypt, and is plaintext otherwise
  required   nodes never send or accept plaintext tunnel traffic

Run this command on any node. It sets \`required\` only after all live nodes reach each other through
WireGuard. If the command is interrupted, traffic continues; run it again to finish the change.`,
    )
    .action((mode: EncryptionMode, options: SetOptions) => setMode(app, mode, options));
  withApi(encryption.command("rotate"))
    .description("replace the WireGuard key of one node or of all nodes")
    .argument("[node]", "node ID or name (default: this node)")
    .option("--all", "rotate the keys of all live nodes, one at a time")
    .option("--force", "rotate even if some nodes are unreachable")
    .action((selector: string | undefined, options: RotateOptions) => rotate(app, selector, options));
}

async function queryStatus(app: App, options: ApiOptions): Promise<EncryptionStatus> {
  return (await queryAgent(app, options, "/v1/encryption")) as EncryptionStatus;
}

async function setMode(app: App, mode: EncryptionMode, options: SetOptions): Promise<void> {
  let receipt: unknown;
  const status = await changeEncryption(mode, options.port, {
    async request(body) {
      const answer = await queryAgent(app, options, "/v1/encryption", body && { ...body, force: options.force });
      receipt = readMember(answer, "receipt") ?? receipt;
      return answer as EncryptionStatus;
    },
    note: (text) => (options.json === true ? undefined : app.out.note(text)),
    clock: systemClock,
    timeoutMs: options.timeout ?? DEFAULT_TIMEOUT_MS,
  });
  const lines = () => [...formatEncryption(status), ...describeExceptions(status)];
  show(app.out, options.json === true, { ...status, receipt }, lines);
}

async function rotate(app: App, selector: string | undefined, options: RotateOptions): Promise<void> {
  const { all = false, force = false, json = false } = options;
  if (all && selector !== undefined)
    throw new UsageError("invalid", { tried: "rotate tunnel keys", reason: "pass either a node or --all, not both" });
  const { nodes } = await queryStatus(app, options);
  const names = nodes.map(({ id, name }) => ({ id, hostname: name }));
  const selected = selector === undefined ? undefined : resolveNodeId(selector, names);
  const targets = nodes.filter(({ id, self, alive, publicKey }) => {
    return selected === undefined ? self === true || (all && alive && publicKey !== undefined) : id === selected;
  });
  const separated = targets.flatMap(({ name, nat }) => (nat?.path === "separated" ? name : []));
  if (separated.length > 0) {
    throw new NetError("unavailable", {
      tried: "rotate tunnel keys",
      reason: `these nodes and this node are behind different NATs: ${formatList(separated)}`,
      remedy: "run the command on a node with a public address",
    });
  }
  const rotated: KeyRotation[] = [];
  for (const { id, name } of targets) {
    const result = (await queryAgent(app, options, "/v1/encryption/rotate", { node: id, force })) as KeyRotation;
    if (result.pendingOn.length > 0) {
      throw new NetError("timeout", {
        tried: `complete the key rotation of ${name}`,
        reason: `the key was replaced, but these nodes do not use it yet: ${result.pendingOn.join(", ")}`,
        remedy: "run `dcos-net status` on these nodes; the agents continue in the background",
      });
    }
    rotated.push(result);
    if (!json) app.out.line(`${name} now uses the key ${result.publicKey}`);
  }
  show(app.out, json, { rotated }, () => []);
}

export function formatEncryption(status: EncryptionStatus): Line[] {
  const { mode, port, nodes, problem, notice } = status;
  const summary = `Encryption: ${summarizeEncryption(status)}`;
  if (mode === "off" && nodes.every((node) => (node.mode ?? "off") === "off")) return [summary];
  const rows = nodes.map(({ name, self, alive, tunnel, ...node }) => [
    name,
    verdict(alive ? "alive" : "unreachable", alive),
    node.mode ?? "unsupported",
    node.implementation ?? "-",
    self ? "(this node)" : tunnel === undefined ? "-" : formatPeerState(tunnel.state),
    node.publicKey ?? "-",
  ]);
  // Plaintext is the intended state in the mode `off`.
  const tunnels = nodes.flatMap(({ tunnel }) =>
    mode === "off" && tunnel?.state === "plaintext" ? [] : (tunnel ?? []),
  );
  const problems = problem ? [problem] : tunnels.filter(({ cause }) => cause !== undefined);
  return [
    `${summary}; UDP port ${port}`,
    ...table(["NODE", "STATUS", "MODE", "IMPLEMENTATION", "TUNNEL", "PUBLIC KEY"], rows, { optional: ["PUBLIC KEY"] }),
    ...nodes.flatMap(describeNat),
    ...problems.map(({ cause, remedy }) => `! ${cause}; ${remedy}`),
    ...(notice === undefined ? [] : [`- ${notice.cause}; ${notice.remedy}`]),
    ...(status.unencrypted === undefined ? [] : formatUnencrypted(status.unencrypted)),
  ];
}

function describeNat({ name, nat }: NodeEncryptionStatus): string[] {
  if (nat === undefined) return [];
  const { publicAddress, path, address } = nat;
  const own = publicAddress === undefined ? "" : ` with the public address ${publicAddress}`;
  const reached =
    address === undefined ? "" : `; this node reaches it ${path === "direct" ? "directly " : ""}at ${address}`;
  return [`${name} is behind NAT${own}${reached}`];
}

function formatUnencrypted(unencrypted: Unencrypted): string[] {
  const { services, serviceCount, addresses, addressCount, outdatedNodes } = unencrypted;
  const describe = (what: string, names: readonly string[], count: number): string[] => {
    const shown = names.slice(0, MAX_NAMES_SHOWN);
    const rest = count > shown.length ? `, and ${count - shown.length} more` : "";
    return count === 0 ? [] : [`  ${what}: ${shown.join(", ")}${rest}`];
  };
  const clients = outdatedNodes === undefined ? "hosts and load balancers" : "hosts that bypass the load balancers";
  const outdated = serviceCount === 0 ? [] : (outdatedNodes ?? []);
  const serviceNames = services.map(({ name, framework }) => `${name}.${framework}`);
  const addressNames = addresses.map(({ address, node }) => `${address} (${node})`);
  return [
    "Not encrypted:",
    "  traffic from host processes to other hosts and their published ports, and with machines outside the cluster",
    "  packets to released addresses: a literal virtual IP without tasks, or a previous pool of virtual IPs",
    ...describe(`${clients} to services without an overlay address`, serviceNames, serviceCount),
    ...describe("load balancers to those services, until you upgrade these nodes", outdated, outdated.length),
    ...describe("containers to addresses that nodes share or do not announce", addressNames, addressCount),
  ];
}

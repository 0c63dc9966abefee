import type { Command } from "commander";
import { type ApiOptions, queryAgent, withApi } from "../../agent/cli/api-option.ts";
import { resolveNodeId } from "../../agent/cli/arguments.ts";
import { withUsageErrors } from "../../agent/cli/checked.ts";
import { show } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import type { NodeEntry } from "../../agent/http/nodes.ts";
import { isDcosNodeId } from "../../cluster/allocation/dcos-id.ts";
import { publicKeySchema } from "../../cluster/definition/kinds/identity.ts";
import type { SecretReport } from "../../cluster/trust/commands.ts";
import { describeKeyReplacement, findHeldKeys, followKeyReplacement } from "../../l7lb/cli/certificate-removal.ts";
import { NetError } from "../../lib/error.ts";
import { validate } from "../../lib/formats/schema.ts";
import { describeAbsentNodes, describePendingRotation, followProgress, querySecrets } from "../secret-progress.ts";

interface RemoveOptions extends ApiOptions {
  readonly force?: boolean;
}

/** Adds the subcommands of `node` that change identities. */
export function addNodeIdentity(node: Command, app: App): void {
  withApi(node.command("remove"))
    .description("remove a node permanently: revoke its identity, rotate the secret and release its subnets")
    .argument("<node>", "node ID or name from `secret ls`")
    .option("--force", "remove the node even if it is still serving, which disconnects its containers")
    .addHelpText(
      "after",
      `
Run this command on any node except the one that you are removing. The agents complete the removal
even if the command is interrupted. All join tokens are revoked. To readmit the host, run
\`dcos-net leave --force\` on the host, then \`dcos-net join\` with a new token.

The load balancers replace each ACME certificate whose key the node had. If an order fails, the
command reports it but still succeeds. To check for that, run \`dcos-net certificate ls\`.`,
    )
    .action((selector: string, options: RemoveOptions) => remove(app, selector, options));
  withApi(node.command("trust"))
    .description("pin a new identity key for a node that has lost its key file")
    .argument("<node>", "node ID or name from `secret ls`")
    .argument("<key>", "public key from the output of `status` on that node", withUsageErrors(parsePublicKey))
    .action((selector: string, publicKey: string, options: ApiOptions) => trust(app, selector, publicKey, options));
}

async function remove(app: App, selector: string, options: RemoveOptions): Promise<void> {
  const before = await querySecrets(app, options);
  const node = resolveNode(selector, before);
  const isRepeated = before.nodes.some(({ id, identity }) => id === node && identity === "removed");
  const held = await findHeldKeys(app, options, node);
  await queryAgent(app, options, "/v1/nodes/remove", { node, force: options.force === true });
  const report = await followProgress(app, options, `complete the removal of ${node}`, (current) => {
    return describePendingRotation(current) ?? describePendingRemoval(current, node);
  });
  const certificates = held && (await followKeyReplacement(app, options, held));
  const nodes = (await queryAgent(app, options, "/v1/nodes")) as readonly NodeEntry[];
  show(app.out, options.json === true, { removed: node, ...report, certificates }, () => [
    isRepeated
      ? `The earlier removal of ${node} is complete.`
      : `Removed ${node}${isDcosNodeId(node) ? "" : ", released its subnets"} and revoked all join tokens.`,
    ...(isDcosNodeId(node) ? ["Mesos manages the host's subnets. A new host can reuse its address."] : []),
    `The cluster secret's fingerprint is ${report.newest}. Update your backup of the secret file.`,
    ...describeKeyReplacement(certificates),
    ...describeAbsentNodes(report),
    ...describeMissingMaster(nodes, node),
  ]);
}

export function describeMissingMaster(nodes: readonly NodeEntry[], removed: string): string[] {
  const masters = nodes.filter(({ role, leader }) => role === "master" || leader);
  if (masters.some(({ id, status }) => id !== removed && status === "alive")) return [];
  return [
    "The cluster has no running master, so new hosts get no subnets and networks cannot be changed.",
    "To make this node the master, run `dcos-net node promote`.",
  ];
}

function describePendingRemoval({ nodes }: SecretReport, node: string): string | undefined {
  const entry = nodes.find(({ id }) => id === node);
  if (entry === undefined || (entry.status === "forgotten" && (!entry.allocated || isDcosNodeId(node))))
    return undefined;
  return entry.status === "alive" ? `waiting for ${node} to be disconnected` : `releasing the subnets of ${node}`;
}

async function trust(app: App, selector: string, publicKey: string, options: ApiOptions): Promise<void> {
  const node = resolveNode(selector, await querySecrets(app, options));
  await queryAgent(app, options, "/v1/nodes/trust", { node, publicKey });
  show(app.out, options.json === true, { node, publicKey }, () => [`Pinned the new identity key of ${node}.`]);
}

/**
 * A readmitted or reinstalled host has the same name as its previous nodes, whose identity records are kept. Current
 * nodes therefore take precedence over forgotten nodes, and forgotten nodes over removed nodes.
 */
export function resolveNode(selector: string, { nodes }: Pick<SecretReport, "nodes">): string {
  const notRemoved = nodes.filter(({ identity }) => identity !== "removed");
  const current = notRemoved.filter(({ status, allocated }) => status !== "forgotten" || allocated);
  const candidates = [current, notRemoved].find((list) => list.some(({ hostname }) => hostname === selector));
  return resolveNodeId(selector, candidates ?? nodes);
}

function parsePublicKey(text: string): string {
  const remedy = "copy the command from the output of `dcos-net status` on that node";
  return validate(
    publicKeySchema,
    text,
    (reason) => new NetError("invalid", { tried: "read the key", reason, remedy }),
  );
}

import { hostname } from "node:os";
import type { Command } from "commander";
import { requestJoin } from "../../cluster/join/client.ts";
import type { JoinResponse } from "../../cluster/join/protocol.ts";
import { secretFingerprint } from "../../cluster/join/response.ts";
import { deriveTokenKey } from "../../cluster/join/token.ts";
import { readSecret } from "../../cluster/secret.ts";
import { parseSeeds } from "../../cluster/seeds.ts";
import { parseEndpoint } from "../../gossip/endpoint.ts";
import { show } from "../../host/output.ts";
import { equalIp, parseIp } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { VERSION } from "../../lib/version.ts";
import type { App } from "../app.ts";
import { checkClock } from "../membership/clock.ts";
import { checkNewHost, type NewHost, selectAdvertiseAddress } from "../membership/new-host.ts";
import { listUsedRanges } from "../membership/ranges.ts";
import { type ClusterPorts, checkTcp, checkUdp, firewallRemedy } from "../membership/reach.ts";
import { type PlannedFile, planSettings, type Settings } from "../membership/settings-file.ts";
import { checkRanges, formatSeeds, parseSharedSettings } from "../membership/shared-settings.ts";
import { defaultTaskSettings, describeFiles, formatFiles, type SetupPlan, startMember } from "../membership/start.ts";
import { hideArgument, promptForToken } from "../membership/token-input.ts";
import { checkTunnel } from "../membership/tunnel.ts";

const REQUEST_TIMEOUT_MS = 15_000;

interface Options {
  readonly token?: string;
  readonly advertiseAddr?: string;
  readonly dryRun?: boolean;
  readonly json?: boolean;
}

export function addJoin(program: Command, app: App): void {
  program
    .command("join")
    .description("add this host to an existing cluster")
    .argument("<address>", "ADDRESS[:PORT] of the node that created the token")
    .option("--token <token>", "join token from `init` or `token create` (default: prompt, or read standard input)")
    .option(
      "--advertise-addr <address>",
      "address that other hosts connect to (default: this host's source address for reaching the cluster)",
    )
    .option("--dry-run", "show the files without writing them")
    .option("--json", "print JSON")
    .addHelpText(
      "after",
      `
This command fetches the cluster secret and shared settings, encrypted with the token, and saves
them. It then starts the agent and waits until it is healthy and connected to other nodes.
Existing settings are kept, and conflicts are reported. Nothing changes until all checks pass.
To undo, run \`dcos-net leave\`.`,
    )
    .action((address: string, options: Options) => join(app, address, options));
}

async function join(app: App, address: string, options: Options): Promise<void> {
  if (options.token !== undefined) hideArgument(options.token);
  const { kernel, out } = app;
  const { json = false, dryRun = false, advertiseAddr } = options;
  const host = checkNewHost(app, "join");
  const endpoint = parseMemberEndpoint(app, address, host.config.gossip_port);
  const command = `dcos-net join ${address} --advertise-addr`;
  const addressSettings =
    advertiseAddr === undefined ? {} : { advertise_address: selectAdvertiseAddress(kernel, advertiseAddr, command) };
  const { port: gossip } = parseEndpoint(endpoint);
  await checkTcp(kernel, endpoint, { gossip, vxlan: host.config.vxlan_port });
  const key = deriveTokenKey(options.token ?? (await promptForToken(out)));
  const sendRequest = (trial: boolean): Promise<JoinResponse> => {
    const id = app.files.read(`${host.config.state_dir}/node-id`);
    const known = id === undefined ? {} : { id: new TextDecoder().decode(id).trim() };
    const question = { release: VERSION, name: host.config.node || hostname(), ...known, trial };
    return requestJoin({ endpoint, key, question, randomBytes, limitMs: REQUEST_TIMEOUT_MS });
  };
  // Start with a trial request, so that a failed check does not consume the token.
  const offer = await sendRequest(true);
  const plan = await planJoin(app, host, endpoint, offer, addressSettings);
  const shown = { member: offer.node, files: describeFiles(plan) };
  if (dryRun) {
    show(out, json, shown, ({ files }) => formatFiles(files));
    return;
  }
  const { secret } = await sendRequest(false);
  const { node, others } = await completeJoin(app, host, endpoint, offer, withSecret(plan, secret));
  show(out, json, { node, ...shown, others }, () => [
    `${node} is healthy and has joined the cluster through ${offer.node}. Peers: ${others.join(", ")}.`,
  ]);
}

/** Plans the files to write. Throws a NetError if the cluster's settings conflict with this host. */
async function planJoin(
  app: App,
  host: NewHost,
  endpoint: string,
  offer: JoinResponse,
  addressSettings: Settings,
): Promise<SetupPlan> {
  checkClock(offer.time, Date.now(), parseEndpoint(endpoint).host);
  const shared = parseSharedSettings(offer);
  checkRanges(offer, shared, listUsedRanges(app.kernel));
  await checkUdp(endpoint, portsOf(offer));
  const path = `${host.dir}/secret`;
  const join = formatSeeds(endpoint, offer, shared.gossip_port);
  const needed = { role: "agent", cluster_secret_file: path, join, ...shared, ...addressSettings };
  const settings = planSettings(app.files, host.configFile, needed, defaultTaskSettings(host));
  return { settings, others: [planSecretFile(app, path, offer, shared.cluster_identity)] };
}

/** Starts this host as a cluster member. Returns its node ID and the IDs of its live peers. */
async function completeJoin(app: App, host: NewHost, endpoint: string, offer: JoinResponse, plan: SetupPlan) {
  const ports = portsOf(offer);
  const remedy = firewallRemedy(`${parseEndpoint(endpoint).host} and on this host`, ports);
  const { node } = await startMember(app, host, plan, 2, remedy);
  const nodes = await checkTunnel(app.kernel, host.config, offer.node, ports);
  const others = nodes.filter(({ id, status }) => id !== node && status === "alive").map(({ id }) => id);
  return { node, others };
}

function portsOf(offer: JoinResponse): ClusterPorts {
  const { gossip_port: gossip, vxlan_port: vxlan } = parseSharedSettings(offer);
  return { gossip, vxlan };
}

function randomBytes(count: number): Uint8Array {
  return crypto.getRandomValues(new Uint8Array(count));
}

/** Returns the member's address and port. Throws a NetError if the address is invalid or local. */
function parseMemberEndpoint({ kernel }: App, text: string, port: number): string {
  const [endpoint, ...others] = parseSeeds(text, port);
  if (endpoint === undefined || others.length > 0) {
    const remedy = "use the address that `dcos-net init` printed";
    throw new NetError("invalid", { tried: "join", said: "expected exactly one node address", remedy });
  }
  const ip = parseIp(parseEndpoint(endpoint).host);
  if (!kernel.addresses().some(({ address }) => equalIp(address.ip, ip))) return endpoint;
  throw new NetError("invalid", {
    tried: `join through ${text}`,
    said: "the address belongs to this host",
    remedy: "run the command on the new host, or create a cluster on this host with `dcos-net init`",
  });
}

/** Plans the secret file; {@link withSecret} adds the content. Throws a NetError if a different secret exists. */
function planSecretFile({ files }: App, path: string, { fingerprint }: JoinResponse, identity: string): PlannedFile {
  const isThere = files.stat(path) !== undefined;
  if (isThere && !matchesFingerprint(readSecret(files, path), fingerprint, identity)) {
    throw new NetError("conflict", {
      tried: "join",
      said: `${path} contains another cluster's secret`,
      remedy: `rename the file: mv ${path} ${path}.old`,
    });
  }
  return { path, content: "", mode: 0o600, isSecret: true, isThere };
}

function matchesFingerprint(secret: Uint8Array, fingerprint: string, identity: string): boolean {
  try {
    return secretFingerprint(secret, identity) === fingerprint;
  } catch (error) {
    // The file is too short to be a cluster secret.
    if (error instanceof NetError && error.code === "invalid") return false;
    throw error;
  }
}

function withSecret({ settings, others }: SetupPlan, secret: string): SetupPlan {
  const content = Buffer.concat([Buffer.from(secret, "base64"), Buffer.from("\n")]);
  return { settings, others: others.map((file) => (file.isSecret === true ? { ...file, content } : file)) };
}

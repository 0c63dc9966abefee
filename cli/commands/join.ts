import { type Command, Option } from "commander";
import { parseDuration } from "../../agent/cli/arguments.ts";
import { formatAge, show } from "../../agent/cli/output.ts";
import type { Config } from "../../agent/config/config.ts";
import type { App } from "../../agent/feature.ts";
import { listBoundSockets } from "../../agent/host/socket-table.ts";
import type { EncryptionSetting } from "../../cluster/definition/kinds/encryption.ts";
import { readSavedEncryption } from "../../cluster/encryption/saved-mode.ts";
import type { JoinResponse } from "../../cluster/join/protocol.ts";
import { listUsedRanges } from "../../cluster/networks/free-range.ts";
import { parseEndpoint } from "../../gossip/endpoint.ts";
import { NetError } from "../../lib/error.ts";
import { findPublicAddress, selectAdvertiseAddress } from "../membership/address.ts";
import {
  type Contact,
  endAttempt,
  hasClusterSecret,
  parseJoinTarget,
  requestOffer,
  requestSecret,
} from "../membership/contact.ts";
import { checkSameSettings, formatReport, planDefaults, reportCurrent } from "../membership/defaults.ts";
import { checkEncryptedTunnel, planEncryption } from "../membership/encryption.ts";
import {
  checkSameAddress,
  type ExistingSetup,
  findExistingSetup,
  rejectLeftoverDefinition,
} from "../membership/existing.ts";
import { parseJoinDefaults, readOfferedDefaults } from "../membership/join-defaults.ts";
import {
  addMasterDefaults,
  type MesosOptions,
  mesosAgentOption,
  preferZooKeeper,
  readMesosOptions,
} from "../membership/mesos.ts";
import { planNat } from "../membership/nat.ts";
import { checkNewHost, type NewHost, openHost } from "../membership/new-host.ts";
import { listNodes } from "../membership/nodes.ts";
import { type ClusterPorts, checkUdp, firewallRemedy } from "../membership/reach.ts";
import { verifyByMembership, verifyByToken } from "../membership/same-cluster.ts";
import { markComplete, type PlannedFile, planSettings, type Settings } from "../membership/settings-file.ts";
import { checkRanges, formatSeeds, parseSharedSettings, planLiteralSecret } from "../membership/shared-settings.ts";
import {
  applyPlan,
  defaultTaskSettings,
  describeFiles,
  formatFiles,
  reportHealth,
  type SetupPlan,
  startMember,
} from "../membership/start.ts";
import { addTokenOptions, promptForToken, readSuppliedToken, type TokenOptions } from "../membership/token-input.ts";
import { checkTunnel } from "../membership/tunnel.ts";
import { waitForCluster } from "../membership/wait.ts";

/** A larger skew makes fact ages, token expiry times and log timestamps misleading. */
const MAX_SKEW_MS = 60_000;

interface Options extends TokenOptions, MesosOptions {
  /** Milliseconds to wait for the cluster. */
  readonly wait?: number;
  readonly advertiseAddr?: string;
  readonly dryRun?: boolean;
  readonly json?: boolean;
}

export function addJoin(program: Command, app: App): void {
  addTokenOptions(program.command("join"), "join token", "prompt or read standard input")
    .description("add this host to an existing cluster")
    .argument("<address>", "IP address or hostname of the node that has the token, with an optional :PORT")
    .addOption(
      new Option("--wait [duration]", "if the node at <address> is not ready, keep retrying for this long")
        .preset("10m")
        .argParser(parseDuration),
    )
    .option(
      "--advertise-addr <address>",
      "address that other hosts connect to, or the public address or hostname of a host with 1:1 NAT (default: this host's source address for reaching the cluster)",
    )
    .option(
      "--mesos-master <urls>",
      "serve .mesos names from these Mesos masters (default with the mesos preset: those of the Mesos master on port 5050 of this host, if any)",
    )
    .addOption(mesosAgentOption())
    .option("--dry-run", "show the files without writing them")
    .option("--json", "print JSON")
    .addHelpText(
      "after",
      `
This command fetches the cluster secret and the cluster-wide settings, encrypted with the token,
and saves them. It also applies and prints the settings that \`init --preset\` chose for every node.
It then starts the agent and waits until the agent is healthy and connected to other nodes.
Existing settings are kept, and conflicts are reported. Nothing changes until all checks pass.
Repeating the command is safe, even after the token has expired: it completes an interrupted
setup and starts a stopped agent. To undo, run \`dcos-net leave\`.`,
    )
    .action((address: string, options: Options) => join(app, address, options));
}

async function join(app: App, address: string, options: Options): Promise<void> {
  const suppliedToken = readSuppliedToken(app, options);
  const { kernel, out } = app;
  const { json = false, dryRun = false, wait = 0, advertiseAddr } = options;
  const host = openHost(app, "join");
  const seed = parseJoinTarget(address, host.config.gossip_port);
  const existing = findExistingSetup(app, host);
  if (existing !== undefined) return repeatJoin(app, existing, seed, suppliedToken, options);

  checkNewHost(app, host, "join");
  rejectLeftoverDefinition(app.files, host.config);
  const command = `dcos-net join ${address} --advertise-addr`;
  const publicAddress = findPublicAddress(kernel, advertiseAddr);
  const addressSettings =
    advertiseAddr === undefined || publicAddress !== undefined
      ? {}
      : { advertise_address: selectAdvertiseAddress(kernel, advertiseAddr, command) };
  const token = suppliedToken ?? (await promptForToken(out));
  const { offer, plan, settings } = await waitForCluster(wait, out.note, async () => {
    // Start with a trial request, so that a failed check does not consume the token.
    const trial = await requestOffer(app, { ...host.config, ...addressSettings }, seed, token);
    const explicit = readMesosOptions(options);
    const listeners = listBoundSockets(app.files, "tcp");
    const offered = addMasterDefaults(readOfferedDefaults(trial.offer, out.note), explicit, { listeners });
    const located = await preferZooKeeper(offered, { address: trial.address, listeners });
    const defaults = planDefaults(app, trial.address, located, explicit);
    const own = { needed: { ...addressSettings, ...explicit }, offered: defaults.settings };
    const checked = await planJoin(app, host, seed, trial, own, publicAddress);
    const secret = dryRun ? "" : await requestSecret(app, trial);
    const literal = planLiteralSecret(host.config, trial.offer, secret);
    const plan = withSecret({ ...checked, others: [...checked.others, ...literal] }, secret);
    return { offer: trial.offer, plan, settings: defaults.report };
  });
  const output = { member: offer.node, files: describeFiles(plan), settings };
  if (dryRun) return show(out, json, output, ({ files }) => [...formatReport(host, settings), ...formatFiles(files)]);

  await applyPlan(app, host, plan);
  const ports = clusterPorts(parseSharedSettings(offer), offer.encryption);
  const { node, changed } = await startAgent(app, host, seed, ports, 2);
  await completeJoin(app, host, offer.node, ports);
  const others = await listLivePeers(host.config);
  const health = reportHealth(app, host);
  show(out, json, { node, ...output, others, changed }, () => [
    ...formatReport(host, settings, true),
    `${node} is ${health} and has joined the cluster through ${offer.node}. Peers: ${others.join(", ")}.`,
  ]);
}

/** Handles a host that already has a cluster secret: checks that `seed` is in that cluster, and finishes the setup. */
async function repeatJoin(
  app: App,
  existing: ExistingSetup,
  seed: string,
  token: string | undefined,
  options: Options,
): Promise<void> {
  const { json = false, dryRun = false, wait = 0, advertiseAddr } = options;
  const { out } = app;
  const { host, record, remaining } = existing;
  await checkSameAddress(app, host, advertiseAddr, "join");
  checkSameSettings(host, readMesosOptions(options), "join");
  const settings = reportCurrent(host, parseJoinDefaults(host.config.join_defaults, out.note));
  const verified = token === undefined ? undefined : await verifyByToken(app, existing, seed, token);
  const findMember = async () => verified ?? (await verifyByMembership(app, existing, seed));
  const files = describeFiles(remaining);
  if (dryRun) return show(out, json, { member: await findMember(), files, settings }, () => formatFiles(files));

  await applyPlan(app, host, remaining);
  const ports = clusterPorts(host.config, readSavedEncryption(app.files, host.config.state_dir));
  // A host that has finished joining remains a member while all other nodes are down.
  const isJoining = record.command === "join" && !record.isComplete;
  const { node, changed } = await waitForCluster(wait, out.note, () =>
    startAgent(app, host, seed, ports, isJoining ? 2 : 1),
  );
  const member = await findMember();
  if (isJoining && member !== undefined) await completeJoin(app, host, member, ports);
  const others = await listLivePeers(host.config);
  show(out, json, { node, member, files, settings, others, changed }, () => [
    ...(isJoining ? formatReport(host, settings, true) : []),
    `${node} ${isJoining ? "has joined" : "is already a member of"} the cluster. Peers: ${others.join(", ") || "none"}.`,
  ]);
}

/** Plans the files to write. Throws a NetError if the cluster's settings conflict with this host. */
async function planJoin(
  app: App,
  host: NewHost,
  seed: string,
  contact: Contact,
  own: { readonly needed: Settings; readonly offered: Settings },
  publicAddress = host.config.public_address,
): Promise<SetupPlan> {
  const { endpoint, offer } = contact;
  checkClock(offer.time, Date.now(), parseEndpoint(endpoint).host);
  const shared = parseSharedSettings(offer);
  checkRanges(offer, shared, listUsedRanges(app.kernel));
  await checkUdp(endpoint, clusterPorts(shared, offer.encryption));
  const natSettings = await planNat(app, contact, publicAddress);
  const encryption = planEncryption(app, host.config, "join", offer.encryption);
  const path = `${host.dir}/secret`;
  const join = formatSeeds(seed, offer, shared.gossip_port);
  const needed = {
    role: "agent",
    cluster_secret_file: path,
    join,
    ...shared,
    ...own.needed,
    ...natSettings,
  };
  const settings = planSettings(app.files, host.configFile, needed, { ...defaultTaskSettings(host), ...own.offered });
  const record = { command: "join", isComplete: false, through: { seed, node: offer.node } } as const;
  return { settings, others: [planSecretFile(app, path, offer), ...encryption], record };
}

function startAgent(app: App, host: NewHost, seed: string, ports: ClusterPorts, members: number) {
  endAttempt(app.files, host.config);
  return startMember(app, host, members, firewallRemedy(`${parseEndpoint(seed).host} and on this host`, ports));
}

async function completeJoin(app: App, { config }: NewHost, member: string, ports: ClusterPorts): Promise<void> {
  await checkEncryptedTunnel(app, config, member, ports);
  await checkTunnel(app.kernel, config, member, ports);
  await markComplete(app.files, config);
}

async function listLivePeers(config: Config): Promise<string[]> {
  const nodes = (await listNodes(config)) ?? [];
  return nodes.filter(({ self, status }) => self !== true && status === "alive").map(({ id }) => id);
}

function clusterPorts(
  { gossip_port, vxlan_port }: Pick<Config, "gossip_port" | "vxlan_port">,
  encryption: EncryptionSetting | undefined,
): ClusterPorts {
  const isEncrypted = encryption !== undefined && encryption.mode !== "off";
  const tunnel = isEncrypted && { wireguard: encryption.port, isVxlanClosed: encryption.mode === "required" };
  return { gossip: gossip_port, vxlan: vxlan_port, ...tunnel };
}

/** Plans the secret file; {@link withSecret} adds the content. Throws a NetError if a different secret exists. */
function planSecretFile({ files }: App, path: string, offer: JoinResponse): PlannedFile {
  const isUnchanged = files.stat(path) !== undefined;
  if (isUnchanged && !hasClusterSecret(files, path, offer)) {
    throw new NetError("conflict", {
      tried: "join",
      reason: `${path} contains another cluster's secret`,
      remedy: `rename the file: mv ${path} ${path}.old`,
    });
  }
  return { path, content: "", mode: 0o600, isSecret: true, isUnchanged };
}

function withSecret(plan: SetupPlan, secret: string): SetupPlan {
  const content = Buffer.concat([Buffer.from(secret, "base64"), Buffer.from("\n")]);
  return { ...plan, others: plan.others.map((file) => (file.isSecret === true ? { ...file, content } : file)) };
}

/** Throws a NetError if the member's clock differs too much from this host's. Both are Unix time in milliseconds. */
function checkClock(memberTime: number, localTime: number, host: string): void {
  const ahead = localTime - memberTime;
  if (Math.abs(ahead) <= MAX_SKEW_MS) return;
  const time = new Date(memberTime).toISOString().slice(0, 19).replace("T", " ");
  throw new NetError("conflict", {
    tried: "join",
    reason: `this host's clock is ${formatAge(Math.abs(ahead))} ${ahead > 0 ? "ahead of" : "behind"} the clock on ${host}`,
    remedy: `run timedatectl set-ntp true on the host with the wrong time, or set this host's clock: date --utc --set='${time}'`,
  });
}

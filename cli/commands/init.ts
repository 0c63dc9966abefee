import { type Command, Option } from "commander";
import { integerInRange, repeatable } from "../../agent/cli/checked.ts";
import { formatAge, show } from "../../agent/cli/output.ts";
import type { Key } from "../../agent/config/schema.ts";
import { isSetLocally } from "../../agent/config/scope.ts";
import type { App } from "../../agent/feature.ts";
import type { RestoreSummary } from "../../cluster/backup/restore.ts";
import { ENCRYPTION_OFF } from "../../cluster/definition/kinds/encryption.ts";
import { readSavedEncryption } from "../../cluster/encryption/saved-mode.ts";
import { JoinTokens, type TokenRecord } from "../../cluster/join/tokens.ts";
import { selectOwnAddresses } from "../../cluster/membership/own-address.ts";
import { formatIp, formatPrefix, parsePrefix } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import { asNetError, NetError } from "../../lib/error.ts";
import { findAdvertisedAddress, findPublicAddress, selectAdvertiseAddress } from "../membership/address.ts";
import { checkSameSettings, formatReport, planDefaults, reportCurrent } from "../membership/defaults.ts";
import { planEncryption } from "../membership/encryption.ts";
import { alreadyMemberError, checkSameAddress, type ExistingSetup, findExistingSetup } from "../membership/existing.ts";
import { waitUntilJoinable } from "../membership/healthy.ts";
import { formatJoinDefaults } from "../membership/join-defaults.ts";
import { type MesosOptions, mesosAgentOption, readMesosOptions } from "../membership/mesos.ts";
import { checkNewHost, type NewHost, openHost } from "../membership/new-host.ts";
import { findPreset, PRESETS, type Preset, type PresetName } from "../membership/presets.ts";
import { listRangeWarnings, planRanges, type RangePlan } from "../membership/range-plan.ts";
import {
  checkSameBackup,
  describeSavedCluster,
  listOverlapWarnings,
  listSavedSettings,
  readBackupArgument,
  rejectLeftoverState,
  type SavedCluster,
} from "../membership/restore.ts";
import {
  markComplete,
  type PlannedFile,
  planSettings,
  readMembership,
  type Settings,
} from "../membership/settings-file.ts";
import {
  applyPlan,
  defaultTaskSettings,
  describeFiles,
  formatFiles,
  reportHealth,
  type SetupPlan,
  startMember,
} from "../membership/start.ts";
import { addTokenOptions, readChosenToken, type TokenOptions } from "../membership/token-input.ts";
import { describeContent, describeSkipped, restoreThroughAgent, restoreUnlessAgentRuns } from "./backup.ts";
import { createInvitation, describeInvitation, formatInvitation, type TokenLimits, ttlOption } from "./token.ts";

const OPERATION = "create a cluster";
const TIMEOUT_REMEDY = "check `dcos-net status`, or undo the setup with `dcos-net leave`";

/** A restored cluster takes its ranges from the allocation store and the cluster definition. */
const SAVED_RANGES: RangePlan = { settings: {}, kept: {}, files: [], reasons: [] };

export interface InitOptions extends TokenOptions, TokenLimits, MesosOptions {
  readonly preset?: PresetName;
  readonly advertiseAddr?: string;
  readonly avoid?: readonly ReturnType<typeof parsePrefix>[];
  readonly encrypt?: boolean;
  readonly dryRun?: boolean;
  readonly json?: boolean;
}

export function addInit(program: Command, app: App): void {
  addTokenOptions(program.command("init"), "join token from `token generate`", "a new token")
    .description("create a cluster on this host and print the join command for other hosts")
    .addOption(
      new Option("--preset <scheduler>", "connect the cluster to this scheduler; `docker` is the default").choices(
        Object.keys(PRESETS),
      ),
    )
    .option(
      "--mesos-master <urls>",
      "Mesos masters, as comma-separated URLs or zk://HOST:PORT,.../mesos (default with the mesos preset: port 5050 of this host)",
    )
    .addOption(mesosAgentOption())
    .option(
      "--advertise-addr <address>",
      "address that other hosts connect to; required if this host has several addresses; can be the public address or hostname of a host with 1:1 NAT",
    )
    .option(
      "--avoid <subnets...>",
      "subnets that the cluster must not use, such as networks on other hosts",
      repeatable(parsePrefix),
    )
    .option("--no-encrypt", "send the traffic between nodes as plaintext instead of through WireGuard")
    // These options select the default.
    .addOption(new Option("--encrypt").hideHelp())
    .addOption(new Option("--private-ranges").hideHelp())
    .addOption(new Option("--no-prompt").hideHelp())
    .addOption(
      new Option(
        "--restore <file>",
        "rebuild a lost cluster from a file of `dcos-net backup`, or - for standard input",
      ).conflicts(["avoid", "encrypt"]),
    )
    .addOption(ttlOption("join token lifetime, such as 30m, 2h or 1d"))
    .option("--uses <number>", "maximum number of token uses (default: unlimited)", integerInRange(1, 10_000))
    .option("--dry-run", "show the files without writing them")
    .option("--json", "print JSON")
    .addHelpText(
      "after",
      `
This command checks the kernel, generates the cluster secret, writes the settings, starts the agent
and waits until other hosts can join. The host becomes the master: it allocates subnets and can run
containers. Existing settings are kept, and conflicts are reported. To undo, run \`dcos-net leave\`.
The cluster uses free private ranges and requires encryption. Your own settings and options take
precedence over a preset. Hosts that join get the preset's settings too, except those for masters.
Repeat the command with the same options to complete an interrupted setup or start a stopped agent.
A different token, --ttl, --uses, --avoid, --preset or address is rejected, and nothing is changed.`,
    )
    .action(({ restore, ...options }: InitOptions & { readonly restore?: string }) =>
      init(app, options, restore === undefined ? undefined : describeSavedCluster(readBackupArgument(restore))),
    );
}

export async function init(app: App, options: InitOptions, saved: SavedCluster | undefined): Promise<void> {
  const { files, out } = app;
  const { json = false, dryRun = false } = options;
  const token = readChosenToken(app, options);
  const host = openHost(app, OPERATION);
  const tokens = new JoinTokens(files, host.config.state_dir, Date.now);
  const existing = findExistingSetup(app, host);
  if (existing !== undefined) checkSameBackup(existing.record, saved, OPERATION);
  const wasComplete = existing?.record.isComplete === true;
  const { address, publicAddress, ranges, plan, settings } = existing
    ? await planRepeat(app, existing, options)
    : await planCluster(app, host, options, saved);
  let record = token === undefined ? undefined : tokens.get(token);
  if (wasComplete && token !== undefined && record === undefined) {
    const remedy = "to add the token, pass it to `dcos-net token create`";
    throw alreadyMemberError(OPERATION, "the cluster was created with a different token", remedy);
  }
  const output = { address, ranges, files: describeFiles(plan), settings };
  const report = formatReport(host, settings, !dryRun);
  const warnings = wasComplete ? [] : listWarnings(app, existing?.host ?? host, plan, options, saved);
  if (dryRun) {
    for (const warning of warnings) out.note(`warning: ${warning}`);
    const lines = [`This node's address: ${address}`, ...report, ...formatFiles(output.files)];
    return show(out, json, { ...output, warnings }, () => lines);
  }

  await applyPlan(app, host, plan);
  // Register the token before the agent listens, because other hosts may already be waiting.
  if (token !== undefined && !wasComplete) record = registerToken(tokens, token, options);
  const { node, changed, restored } = await startFirstNode(app, host, wasComplete ? undefined : saved);
  if (!wasComplete)
    await waitUntilJoinable({ files, runDir: host.config.run_dir, remedy: TIMEOUT_REMEDY }, systemClock);
  const health = reportHealth(app, host);
  if (wasComplete) {
    return show(out, json, { node, ...output, warnings, changed }, () => [
      `${node} at ${address} is ${health} and has already created its cluster.`,
      describeUnchangedToken(tokens, record),
    ]);
  }
  const config = { ...host.config, ...(publicAddress && { public_address: publicAddress }) };
  const tunnelPort = findTunnelPort(app, host, saved);
  const invitation = record
    ? describeInvitation(config, address, record)
    : createInvitation(app, config, address, options);
  for (const warning of warnings) out.note(`warning: ${warning}`);
  show(out, json, { node, ...output, warnings, changed, invitation, ...restored }, () => [
    ...report,
    ...(restored ? [...describeSkipped(restored), `Restored ${describeContent(restored)}.`] : []),
    `${node} at ${address} is ${health} and is the first node of ${restored ? "the restored" : "a new"} cluster.`,
    ...formatInvitation(invitation),
    `Allow TCP and UDP port ${config.gossip_port} and UDP port ${tunnelPort} between the hosts.`,
  ]);
  await markComplete(files, config);
}

/** Restores the backup before the agent starts, so that the agent never allocates from other ranges. */
async function startFirstNode(
  app: App,
  host: NewHost,
  saved: SavedCluster | undefined,
): Promise<{ readonly node: string; readonly changed: boolean; readonly restored: RestoreSummary | undefined }> {
  const offline =
    saved &&
    (await restoreUnlessAgentRuns(app, saved.backup).catch((error: unknown) => {
      // An interrupted run has filled the store. The agent adds the rest of the backup.
      if (asNetError(error).code === "already-exists") return undefined;
      throw error;
    }));
  const started = await startMember(app, host, 1, TIMEOUT_REMEDY);
  return { ...started, restored: offline ?? (saved && (await restoreThroughAgent(app, saved.backup))) };
}

function findTunnelPort({ files }: App, { config }: NewHost, saved: SavedCluster | undefined): number {
  const encryption = readSavedEncryption(files, config.state_dir);
  return encryption?.mode === "required" ? encryption.port : (saved?.backup.tunnel?.port ?? config.vxlan_port);
}

/** Describes the unsafe properties of the new cluster, and how to avoid them. */
function listWarnings(
  app: App,
  { config }: NewHost,
  plan: SetupPlan | undefined,
  options: InitOptions,
  saved: SavedCluster | undefined,
): string[] {
  const warnings = saved ? listOverlapWarnings(app, saved) : listRangeWarnings(config, plan);
  const encryption = saved?.encryption ?? readSavedEncryption(app.files, config.state_dir);
  if (options.encrypt === false || (encryption ?? (saved && ENCRYPTION_OFF))?.mode === "off")
    warnings.push("traffic between nodes is plaintext; to encrypt it, run `dcos-net encryption set required`");
  const savedDefaults = saved?.backup.joinDefaults;
  if (options.preset !== undefined && savedDefaults !== undefined && findPreset(savedDefaults) !== options.preset)
    warnings.push(`--preset ${options.preset} replaces the saved cluster's settings for new hosts: ${savedDefaults}`);
  return warnings;
}

/** Registers the token. If an interrupted run has already registered the token, its remaining uses are kept. */
function registerToken(tokens: JoinTokens, token: string, { ttl, uses }: TokenLimits): TokenRecord {
  return tokens.register(token, ttl, tokens.get(token)?.left ?? uses).record;
}

function describeUnchangedToken(tokens: JoinTokens, record: TokenRecord | undefined): string {
  if (record === undefined) return "No token was created. To add a host, run `dcos-net token create`.";
  const state = tokens.problemOf(record) ?? `valid until ${record.expires}`;
  return `The token is unchanged (${state}). To renew or replace the token, run \`dcos-net token create\`.`;
}

/** Plans the rest of an earlier `init`. Throws a NetError if the options differ from that command's options. */
async function planRepeat(app: App, { host, record, remaining }: ExistingSetup, options: InitOptions) {
  if (record.command !== "init") throw alreadyMemberError(OPERATION, "another host created that cluster");
  await checkSameAddress(app, host, options.advertiseAddr, OPERATION);
  if (record.ttl !== undefined && (record.ttl !== options.ttl || record.uses !== options.uses)) {
    const original = `a lifetime of ${formatAge(record.ttl)} and ${record.uses === undefined ? "no use limit" : `--uses ${record.uses}`}`;
    const remedy = "use the original --ttl and --uses, or pass the new values to `dcos-net token create`";
    throw alreadyMemberError(OPERATION, `its token was created with ${original}`, remedy);
  }
  const isEncrypted = readSavedEncryption(app.files, host.config.state_dir)?.mode === "required";
  const isWritten = remaining === undefined;
  if (isWritten && options.encrypt === !isEncrypted) {
    const difference = `the cluster ${isEncrypted ? "requires" : "does not require"} encryption`;
    throw alreadyMemberError(
      OPERATION,
      difference,
      `run \`dcos-net encryption set ${isEncrypted ? "off" : "required"}\``,
    );
  }
  const explicit = readMesosOptions(options);
  checkSameSettings(host, explicit, OPERATION);
  const presetSettings = options.preset === undefined ? {} : listSettings(PRESETS[options.preset]);
  rejectMissingSettings(app, host, presetSettings, explicit);
  const avoid = listAvoided(options);
  if (record.avoid === undefined) {
    if (avoid.length > 0) app.out.note("--avoid has no effect, because the cluster already has its address ranges");
  } else if (!Bun.deepEquals(record.avoid, avoid)) {
    const original = record.avoid.length === 0 ? "without --avoid" : `with --avoid ${record.avoid.join(" ")}`;
    throw alreadyMemberError(OPERATION, `the cluster was created ${original}`);
  }
  const address = await findAdvertisedAddress(app.kernel, host.config);
  const settings = reportCurrent(host, { ...presetSettings, ...explicit });
  return { address, publicAddress: host.config.public_address, ranges: [], plan: remaining, settings };
}

/** Throws a NetError if the earlier `init` neither wrote nor found one of the preset's settings. */
function rejectMissingSettings(app: App, { config, configFile }: NewHost, preset: Settings, explicit: Settings): void {
  const handled = { ...readMembership(app.files, config)?.settings, ...explicit };
  const missing = (Object.keys(preset) as Key[]).filter(
    (key) => !(key in handled || isSetLocally(app.settings(), key)),
  );
  if (missing.length === 0) return;
  const remedy = `add them to ${configFile} and restart the agent, or run \`dcos-net leave\` first`;
  throw alreadyMemberError(OPERATION, `it was created without the preset's settings ${missing.join(", ")}`, remedy);
}

/** Returns a preset's settings for the first node. */
function listSettings({ master, everyNode }: Preset): Settings {
  const joinDefaults = formatJoinDefaults(everyNode);
  return { ...master, ...everyNode, ...(joinDefaults !== "" && { join_defaults: joinDefaults }) };
}

function listAvoided({ avoid = [] }: InitOptions): string[] {
  return [...new Set(avoid.map(formatPrefix))].sort();
}

async function planCluster(app: App, host: NewHost, options: InitOptions, saved: SavedCluster | undefined) {
  const { files, out } = app;
  checkNewHost(app, host, OPERATION);
  if (saved !== undefined) rejectLeftoverState(app, host, OPERATION);
  const { address, named, publicAddress, encryption } = await planConnectivity(app, host, options, saved);
  // A detected IPv4 address is not saved, so that the node follows a DHCP change. An IPv6 address is always saved,
  // because the agent can detect its IPv6 address only if it has peers.
  const isFixed = named !== undefined || address.includes(":");
  const preset = options.preset && PRESETS[options.preset];
  const ranges = saved ? SAVED_RANGES : planRanges(app, host, options.avoid ?? []);
  for (const reason of ranges.reasons) out.note(reason);
  const explicit = readMesosOptions(options);
  const scheduler = preset ? listSettings(preset) : saved && listSavedSettings(app, saved);
  const defaults = planDefaults(app, address, { ...ranges.kept, ...ranges.settings, ...scheduler }, explicit);
  const secret = planSecretFile(app, `${host.dir}/secret`);
  const needed = {
    cluster_secret_file: secret.path,
    role: "master",
    overlay_subnets: "yes",
    ...(isFixed && { advertise_address: address }),
    ...(publicAddress !== undefined && { public_address: publicAddress }),
    ...ranges.settings,
    ...explicit,
  };
  const settings = planSettings(files, host.configFile, needed, { ...defaultTaskSettings(host), ...defaults.settings });
  const { ttl, uses } = options;
  const record = {
    command: "init",
    isComplete: false,
    avoid: listAvoided(options),
    ttl,
    uses,
    ...(saved && { backup: saved.digest }),
  } as const;
  const plan: SetupPlan = { settings, others: [secret, ...ranges.files, ...encryption], record };
  return { address, publicAddress, ranges: ranges.reasons, plan, settings: defaults.report };
}

/** Selects the node's addresses and plans its encryption. Throws a NetError if the host is unsuitable. */
export async function planConnectivity(app: App, host: NewHost, options: InitOptions, saved: SavedCluster | undefined) {
  const chosen = { ...ENCRYPTION_OFF, mode: options.encrypt === false ? "off" : "required" } as const;
  const mode = saved ? saved.encryption : chosen;
  const addresses = await selectAddresses(app, host, { ...options, encrypt: mode?.mode === "required" });
  return { ...addresses, encryption: planEncryption(app, host.config, OPERATION, mode) };
}

async function selectAddresses({ kernel, out }: App, { config }: NewHost, { advertiseAddr, encrypt }: InitOptions) {
  const command = "dcos-net init --advertise-addr";
  const publicAddress = findPublicAddress(kernel, advertiseAddr);
  const named = (publicAddress === undefined ? advertiseAddr : undefined) ?? (config.advertise_address || undefined);
  if (publicAddress === undefined) return { address: selectAdvertiseAddress(kernel, named, command), named };
  const address = formatIp((await selectOwnAddresses(kernel, { advertise: named ?? "", peerAddresses: [] })).address);
  if (encrypt !== true) {
    throw new NetError("invalid", {
      tried: "choose an address to advertise",
      reason: `${publicAddress.slice(0, 60)} is not a local address; this host has ${address}`,
      remedy: `if NAT forwards that address to this host, the cluster must be encrypted; otherwise run: ${command} ${address}`,
    });
  }
  out.note(`${publicAddress} is not a local address, so it must forward the cluster's ports to ${address}`);
  return { address, named, publicAddress };
}

/** Reuses the secret file if it exists. */
function planSecretFile({ files }: App, path: string): PlannedFile {
  const present = files.read(path);
  const generated = `${crypto.getRandomValues(new Uint8Array(32)).toBase64()}\n`;
  return { path, content: present ?? generated, mode: 0o600, isSecret: true, isUnchanged: present !== undefined };
}

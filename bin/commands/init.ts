import type { Command } from "commander";
import { integerInRange, repeatable } from "../../agent/cli/checked.ts";
import { formatAge, show } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import { DEFAULT_ENCRYPTION_PORT } from "../../cluster/definition/kinds/encryption.ts";
import { readSavedEncryption } from "../../cluster/encryption/saved-mode.ts";
import { JoinTokens, type TokenRecord } from "../../cluster/join/tokens.ts";
import { listUsedRanges, type UsedRange } from "../../cluster/networks/free-range.ts";
import { selectOwnAddresses } from "../../cluster/own-address.ts";
import { listConfiguredUpstreams } from "../../dns/host-upstreams.ts";
import { parseDnsSettings } from "../../dns/settings.ts";
import { formatIp, formatPrefix, hostPrefix, parsePrefix } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { findAdvertisedAddress, findPublicAddress, selectAdvertiseAddress } from "../membership/address.ts";
import { planEncryption } from "../membership/encryption.ts";
import { alreadyMemberError, checkSameAddress, type ExistingSetup, findExistingSetup } from "../membership/existing.ts";
import { checkNewHost, type NewHost, openHost } from "../membership/new-host.ts";
import { chooseRanges, renderOverlayNetwork } from "../membership/ranges.ts";
import { markComplete, type PlannedFile, planFile, planSettings } from "../membership/settings-file.ts";
import {
  applyPlan,
  defaultTaskSettings,
  describeFiles,
  formatFiles,
  type SetupPlan,
  startMember,
} from "../membership/start.ts";
import { addTokenOptions, readChosenToken, type TokenOptions } from "../membership/token-input.ts";
import { createInvitation, describeInvitation, formatInvitation, type TokenLimits, ttlOption } from "./token.ts";

const OPERATION = "create a cluster";
const TIMEOUT_REMEDY = "check `dcos-net status`, or undo the setup with `dcos-net leave`";

interface Options extends TokenOptions, TokenLimits {
  readonly advertiseAddr?: string;
  readonly avoid?: readonly ReturnType<typeof parsePrefix>[];
  readonly privateRanges?: true;
  readonly encrypt?: boolean;
  readonly dryRun?: boolean;
  readonly json?: boolean;
}

export function addInit(program: Command, app: App): void {
  addTokenOptions(program.command("init"), "join token from `token generate`", "a new token")
    .description("create a cluster on this host and print the join command for other hosts")
    .option(
      "--advertise-addr <address>",
      "address that other hosts connect to; required if this host has several addresses; with --encrypt, can be the public address or hostname of a host with 1:1 NAT",
    )
    .option("--private-ranges", "use free private address ranges instead of the DC/OS defaults, which are public")
    .option(
      "--avoid <subnets...>",
      "subnets that the cluster must not use, such as networks on other hosts",
      repeatable(parsePrefix),
    )
    .option("--encrypt", "encrypt the traffic between nodes with WireGuard (encryption mode `required`)")
    .addOption(ttlOption("join token lifetime, such as 30m, 2h or 1d"))
    .option("--uses <number>", "maximum number of token uses (default: unlimited)", integerInRange(1, 10_000))
    .option("--dry-run", "show the files without writing them")
    .option("--json", "print JSON")
    .addHelpText(
      "after",
      `
This command checks the kernel, generates the cluster secret, writes the settings, starts the agent
and waits until it is healthy. The host becomes the master: it allocates subnets and can also run
containers. Existing settings are kept, and conflicts are reported. To undo, run \`dcos-net leave\`.
Repeat the command with the same options to complete an interrupted setup or start a stopped agent.
A different token, --ttl, --uses, --avoid or address is rejected, and nothing is changed. The same
applies to --private-ranges if the cluster was created without it.`,
    )
    .action((options: Options) => init(app, options));
}

async function init(app: App, options: Options): Promise<void> {
  const { files, out } = app;
  const { json = false, dryRun = false } = options;
  const token = readChosenToken(app, options);
  const host = openHost(app, OPERATION);
  const tokens = new JoinTokens(files, host.config.state_dir, Date.now);
  const existing = findExistingSetup(app, host);
  const wasComplete = existing?.record.isComplete === true;
  const { address, publicAddress, ranges, plan } = existing
    ? await planRepeat(app, existing, options)
    : await planCluster(app, host, options);
  let record = token === undefined ? undefined : tokens.get(token);
  if (wasComplete && token !== undefined && record === undefined) {
    const remedy = "to add the token, pass it to `dcos-net token create`";
    throw alreadyMemberError(OPERATION, "the cluster was created with a different token", remedy);
  }
  const output = { address, ranges, files: describeFiles(plan) };
  if (dryRun) return show(out, json, output, () => [`This node's address: ${address}`, ...formatFiles(output.files)]);

  await applyPlan(app, host, plan);
  // Register the token before the agent listens, because other hosts may already be waiting.
  if (token !== undefined && !wasComplete) record = registerToken(tokens, token, options);
  const { node, changed } = await startMember(app, host, 1, TIMEOUT_REMEDY);
  if (wasComplete) {
    return show(out, json, { node, ...output, changed }, () => [
      `${node} at ${address} is healthy and has already created its cluster.`,
      describeUnchangedToken(tokens, record),
    ]);
  }
  const config = { ...host.config, ...(publicAddress && { public_address: publicAddress }) };
  const saved = readSavedEncryption(files, config.state_dir);
  const tunnelPort = saved?.mode === "required" ? saved.port : config.vxlan_port;
  const invitation = record
    ? describeInvitation(config, address, record)
    : createInvitation(app, config, address, options);
  show(out, json, { node, ...output, changed, invitation }, () => [
    `${node} at ${address} is healthy and is the first node of a new cluster.`,
    ...formatInvitation(invitation),
    `Allow TCP and UDP port ${config.gossip_port} and UDP port ${tunnelPort} between the hosts.`,
  ]);
  await markComplete(files, config);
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
async function planRepeat(app: App, { host, record, remaining }: ExistingSetup, options: Options) {
  if (record.command !== "init") throw alreadyMemberError(OPERATION, "another host created that cluster");
  await checkSameAddress(app, host, options.advertiseAddr, OPERATION);
  if (record.ttl !== undefined && (record.ttl !== options.ttl || record.uses !== options.uses)) {
    const original = `a lifetime of ${formatAge(record.ttl)} and ${record.uses === undefined ? "no use limit" : `--uses ${record.uses}`}`;
    const remedy = "use the original --ttl and --uses, or pass the new values to `dcos-net token create`";
    throw alreadyMemberError(OPERATION, `its token was created with ${original}`, remedy);
  }
  if (options.encrypt === true && readSavedEncryption(app.files, host.config.state_dir)?.mode !== "required") {
    const remedy = "run `dcos-net encryption set required`";
    throw alreadyMemberError(OPERATION, "the cluster does not require encryption", remedy);
  }
  if (options.privateRanges && !record.privateRanges)
    throw alreadyMemberError(OPERATION, "the cluster was created without --private-ranges");
  const avoid = listAvoided(options);
  if (record.avoid === undefined) {
    if (avoid.length > 0) app.out.note("--avoid has no effect, because the cluster already has its address ranges");
  } else if (!Bun.deepEquals(record.avoid, avoid)) {
    const original = record.avoid.length === 0 ? "without --avoid" : `with --avoid ${record.avoid.join(" ")}`;
    throw alreadyMemberError(OPERATION, `the cluster was created ${original}`);
  }
  const address = await findAdvertisedAddress(app.kernel, host.config);
  return { address, publicAddress: host.config.public_address, ranges: [], plan: remaining };
}

function listAvoided({ avoid = [] }: Options): string[] {
  return [...new Set(avoid.map(formatPrefix))].sort();
}

async function planCluster(app: App, host: NewHost, options: Options) {
  const { kernel, files, out } = app;
  checkNewHost(app, host, OPERATION);
  const { address, named, publicAddress } = await selectAddresses(app, host, options);
  // A detected IPv4 address is not saved, so that the node follows a DHCP change. An IPv6 address is always saved,
  // because the agent can detect its IPv6 address only if it has peers.
  const isFixed = named !== undefined || address.includes(":");
  const avoided = (options.avoid ?? []).map((prefix) => ({ prefix, by: "another host (--avoid)" }));
  const { privateRanges } = options;
  if (privateRanges) rejectConfiguredRanges(app, host);
  const resolvers = privateRanges ? listResolvers(host) : [];
  const ranges = chooseRanges([...avoided, ...listUsedRanges(kernel), ...resolvers], privateRanges);
  for (const reason of ranges.reasons) out.note(reason);
  const secret = planSecretFile(app, `${host.dir}/secret`);
  const network = renderOverlayNetwork(ranges);
  const overlays = network === undefined ? [] : [planOverlayFile(app, `${host.dir}/overlay.json`, network)];
  const [overlay] = overlays;
  const needed = {
    cluster_secret_file: secret.path,
    role: "master",
    overlay_subnets: "yes",
    ...(isFixed && { advertise_address: address }),
    ...(publicAddress !== undefined && { public_address: publicAddress }),
    l4lb_pool: ranges.pool,
    ...(overlay === undefined ? {} : { overlay_network_file: overlay.path }),
  };
  const settings = planSettings(files, host.configFile, needed, defaultTaskSettings(host));
  const { ttl, uses } = options;
  const record = {
    command: "init",
    isComplete: false,
    avoid: listAvoided(options),
    ttl,
    uses,
    ...(privateRanges && { privateRanges }),
  } as const;
  const required = { mode: "required", port: DEFAULT_ENCRYPTION_PORT } as const;
  const encryption = planEncryption(app, host.config, OPERATION, options.encrypt === true ? required : undefined);
  const plan: SetupPlan = { settings, others: [secret, ...overlays, ...encryption], record };
  return { address, publicAddress, ranges: ranges.reasons, plan };
}

async function selectAddresses({ kernel, out }: App, { config }: NewHost, { advertiseAddr, encrypt }: Options) {
  const command = "dcos-net init --advertise-addr";
  const publicAddress = findPublicAddress(kernel, advertiseAddr);
  const named = (publicAddress === undefined ? advertiseAddr : undefined) ?? (config.advertise_address || undefined);
  if (publicAddress === undefined) return { address: selectAdvertiseAddress(kernel, named, command), named };
  const address = formatIp((await selectOwnAddresses(kernel, { advertise: named ?? "", peerAddresses: [] })).address);
  if (encrypt !== true) {
    throw new NetError("invalid", {
      tried: "choose an address to advertise",
      said: `${publicAddress.slice(0, 60)} is not a local address; this host has ${address}`,
      remedy: `if NAT forwards that address to this host, add --encrypt; otherwise run: ${command} ${address}`,
    });
  }
  out.note(`${publicAddress} is not a local address, so it must forward the cluster's ports to ${address}`);
  return { address, named, publicAddress };
}

/** A value in the environment would override the selected range, so the settings file alone does not decide. */
function rejectConfiguredRanges(app: App, { config }: NewHost): void {
  const { origins } = app.settings();
  const key = (["overlay_network_file", "l4lb_pool"] as const).find(
    (each) => origins[each] !== "default" && (each === "l4lb_pool" || config[each] !== ""),
  );
  if (key === undefined) return;
  throw new NetError("conflict", {
    tried: OPERATION,
    said: `--private-ranges selects the address ranges, but ${key} is already set (${origins[key]})`,
    remedy: `remove ${key}, or omit --private-ranges`,
  });
}

/** A name server is often the only sign of a site network behind the default route. */
function listResolvers({ config }: NewHost): UsedRange[] {
  return listConfiguredUpstreams(parseDnsSettings(config)).map(({ ip }) => ({ prefix: hostPrefix(ip), by: "DNS" }));
}

/** Reuses the secret file if it exists. */
function planSecretFile({ files }: App, path: string): PlannedFile {
  const present = files.read(path);
  const generated = `${crypto.getRandomValues(new Uint8Array(32)).toBase64()}\n`;
  return { path, content: present ?? generated, mode: 0o600, isSecret: true, isUnchanged: present !== undefined };
}

function planOverlayFile({ files }: App, path: string, content: string): PlannedFile {
  return planFile(files, { path, content, mode: 0o644 }, "the file already defines different overlays");
}

import { type Command, Option } from "commander";
import { HOUR_MS, parseDuration } from "../../agent/cli/arguments.ts";
import { integerInRange } from "../../agent/cli/checked.ts";
import { formatAge, show, table } from "../../agent/cli/output.ts";
import type { Config } from "../../agent/config/config.ts";
import type { App } from "../../agent/feature.ts";
import { requireRoot } from "../../agent/host/self.ts";
import { deriveTokenKey, isWeakToken, newToken } from "../../cluster/join/token.ts";
import { JoinTokens, type TokenRecord } from "../../cluster/join/tokens.ts";
import { formatEndpoint } from "../../gossip/endpoint.ts";
import { NetError } from "../../lib/error.ts";
import { findAdvertisedAddress } from "../membership/address.ts";
import { addTokenOptions, readChosenToken, type TokenOptions } from "../membership/token-input.ts";

export interface TokenLimits {
  /** The lifetime in milliseconds. */
  readonly ttl: number;
  readonly uses?: number;
}

interface CreateOptions extends TokenOptions, TokenLimits {
  readonly json?: boolean;
}

export function addToken(program: Command, app: App): void {
  const token = program.command("token").description("manage this node's join tokens");
  token
    .command("generate")
    .description("print a random token for `init` or `token create`; needs neither root nor a cluster")
    .option("--json", "print JSON")
    .action(({ json = false }: { json?: boolean }) => generate(app, json));
  addTokenOptions(token.command("create"), "token from `token generate` to register or renew", "a new token")
    .description("create a token and print the join command for the new host")
    .addOption(ttlOption("token lifetime, such as 30m, 2h or 1d"))
    .option("--uses <number>", "maximum number of token uses (default: unlimited)", integerInRange(1, 10_000))
    .option("--json", "print JSON")
    .action((options: CreateOptions) => create(app, options));
  token
    .command("ls")
    .description("list this node's tokens, including recently expired, revoked and used-up tokens")
    .option("--json", "print JSON")
    .action(({ json = false }: { json?: boolean }) => list(app, json));
  token
    .command("revoke")
    .description("revoke a token; hosts that already joined are not affected")
    .argument("[id]", "token ID from `token ls`")
    .option("--all", "revoke all of this node's tokens")
    .option("--json", "print JSON")
    .action(
      (id: string | undefined, { all = false, json = false }: { all?: boolean; json?: boolean }, self: Command) => {
        if ((id === undefined) !== all) self.error("error: specify either an ID or --all");
        revoke(app, id, json);
      },
    );
}

/** Defines `--ttl`. The parsed value is in milliseconds. */
export function ttlOption(description: string): Option {
  return new Option("--ttl <duration>", description).argParser(parseDuration).default(HOUR_MS, "1h");
}

/** A token and its join command. */
export interface Invitation {
  /** Omitted if the user supplied the token, which keeps the token out of provisioning logs. */
  readonly token?: string;
  readonly id: string;
  readonly expires: string;
  readonly command: string;
}

/** Creates a random token for joining through this node at `address`. */
export function createInvitation(app: App, config: Config, address: string, { ttl, uses }: TokenLimits): Invitation {
  const { token, record } = new JoinTokens(app.files, config.state_dir, Date.now).create(ttl, uses, randomBytes);
  return { token, ...describeInvitation(config, address, record, `--token ${token}`) };
}

export function describeInvitation(
  { gossip_port: port, public_address: publicAddress }: Config,
  address: string,
  { id, expires }: TokenRecord,
  tokenOption = "--token-file FILE",
): Invitation {
  const host = publicAddress || address;
  const seed = port === 62_501 ? host : formatEndpoint(host, port);
  return { id, expires, command: `dcos-net join ${seed} ${tokenOption}` };
}

function randomBytes(count: number): Uint8Array {
  return crypto.getRandomValues(new Uint8Array(count));
}

export function formatInvitation({ command, expires }: Invitation): string[] {
  const time = formatAge(Date.parse(expires) - Date.now());
  return [`To add a host, run this command on it within ${time}:`, "", `  ${command}`, ""];
}

function generate({ out }: App, json: boolean): void {
  let token = newToken(randomBytes);
  while (isWeakToken(token)) token = newToken(randomBytes);
  show(out, json, { token, id: deriveTokenKey(token).fingerprint.toHex() }, () => [token]);
}

async function create(app: App, options: CreateOptions): Promise<void> {
  const chosen = readChosenToken(app, options);
  const config = requireMemberConfig(app, "create a token");
  const address = await findAdvertisedAddress(app.kernel, config);
  const tokens = new JoinTokens(app.files, config.state_dir, Date.now);
  const invitation =
    chosen === undefined
      ? createInvitation(app, config, address, options)
      : describeInvitation(config, address, tokens.register(chosen, options.ttl, options.uses).record);
  show(app.out, options.json === true, invitation, formatInvitation);
}

function list(app: App, json: boolean): void {
  const tokens = new JoinTokens(app.files, requireMemberConfig(app, "list tokens").state_dir, Date.now);
  const output = tokens.list().map(({ key: _key, receipts: _receipts, ...record }) => ({
    ...record,
    state: tokens.problemOf(record) ?? "works",
  }));
  show(app.out, json, output, (rows) =>
    table(
      ["ID", "STATE", "EXPIRES", "USES LEFT", "USED BY"],
      rows.map(({ id, state, expires, left, joined }) => [
        ...[id, state, formatExpiry(expires), left === undefined ? "any" : String(left), joined.join(" ") || "-"],
      ]),
    ),
  );
}

function revoke(app: App, id: string | undefined, json: boolean): void {
  const tokens = new JoinTokens(app.files, requireMemberConfig(app, "revoke a token").state_dir, Date.now);
  const revoked = tokens.revoke(id);
  if (id !== undefined && revoked.length === 0) {
    throw new NetError("not-found", {
      tried: `revoke ${JSON.stringify(id.slice(0, 20))}`,
      reason: "this node has no valid token with that ID",
      remedy: "see: dcos-net token ls",
    });
  }
  show(app.out, json, { revoked }, () =>
    revoked.length === 0 ? ["no valid tokens to revoke"] : revoked.map((each) => `revoked ${each}`),
  );
}

/** Returns the settings. Throws a NetError unless the user is root and this host is in a gossip cluster. */
function requireMemberConfig(app: App, tried: string): Config {
  requireRoot(tried);
  const { config } = app.settings();
  if (config.cluster_secret_file !== "") return config;
  throw new NetError("unavailable", {
    tried,
    reason: "this host is not a member of a cluster that others can join",
    remedy: "create a cluster with `dcos-net init`, or join one with `dcos-net join`",
  });
}

function formatExpiry(expires: string): string {
  const left = Date.parse(expires) - Date.now();
  return left > 0 ? `in ${formatAge(left)}` : `${formatAge(-left)} ago`;
}

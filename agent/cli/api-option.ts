import type { Command } from "commander";
import type { Receipt } from "../../cluster/definition/changes/operator-change.ts";
import { tryParseIp } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { formatCount } from "../../lib/text/count.ts";
import type { App } from "../feature.ts";
import { type ApiAddress, requestAllPages, requestApi } from "../http/client.ts";
import { isUnknownPath } from "../http/error-cause.ts";
import { UsageError, withUsageErrors } from "./checked.ts";
import { readTolerantConfig } from "./tolerant-config.ts";

/** Options shared by all commands that query the agent. */
export interface ApiOptions {
  readonly api?: ApiAddress;
  readonly json?: boolean;
}

export interface WriteOptions extends ApiOptions {
  readonly dryRun?: boolean;
  readonly force?: boolean;
}

export function withApi(command: Command): Command {
  return command
    .option(
      "--api <address>",
      "agent API address (overrides the api_address and api_port settings)",
      withUsageErrors(parseApiAddress),
    )
    .option("--json", "print JSON");
}

/** By the options of a command, which prints its receipt once even if it makes several changes. */
const lastReceipts = new WeakMap<ApiOptions, string>();

/** Completes the description of a `--force` option that has further effects. */
export const WITHOUT_MAJORITY = "or if this node reaches no majority or engine";

export function withForce(command: Command): Command {
  return command.option("--force", "make the change even if this node reaches no majority or engine");
}

/**
 * Sends a request to the selected agent; see {@link requestApi}. A request rejected as invalid is a usage error. If the
 * request has changed the cluster, reports how many nodes have stored the change.
 */
export async function queryAgent(
  app: App,
  options: ApiOptions,
  path: string,
  body?: object,
  timeoutMs?: number,
): Promise<unknown> {
  const answer = await requestApi(resolveApiAddress(app, options), path, body, timeoutMs).catch((error: unknown) => {
    throw toCliError(error);
  });
  const receipt = body && (answer as { readonly receipt?: Receipt } | null)?.receipt;
  if (receipt === undefined || (options.json === true && isSafe(receipt))) return answer;
  const note = formatReceipt(receipt);
  if (lastReceipts.get(options) !== note) app.out.note(note);
  lastReceipts.set(options, note);
  return answer;
}

function isSafe({ hasMajority, engine }: Receipt): boolean {
  return hasMajority || engine !== undefined;
}

function formatReceipt(receipt: Receipt): string {
  const { storedOn, nodes, engine } = receipt;
  const count = `stored ${engine ? `in ${engine} and ` : ""}on ${storedOn.length} of ${formatCount(nodes, "node")}`;
  return isSafe(receipt) ? count : `warning: ${count}; a failure or a later change elsewhere can undo it`;
}

/** Fetches a paginated list from the selected agent; see {@link requestAllPages}. */
export function queryAgentPages<P extends { readonly next?: string }, T>(
  app: App,
  options: ApiOptions,
  path: string,
  filters: Readonly<Record<string, string | undefined>>,
  entriesOf: (page: P) => readonly T[],
): Promise<T[]> {
  return requestAllPages(resolveApiAddress(app, options), path, filters, entriesOf).catch((error: unknown) => {
    throw toCliError(error);
  });
}

/** Makes an invalid request a usage error, and explains a route that the agent lacks. */
export function toCliError(error: unknown): unknown {
  if (!(error instanceof NetError)) return error;
  const { code, tried, reason, remedy } = error;
  if (code === "invalid") return new UsageError(code, { tried, ...(reason && { reason }), ...(remedy && { remedy }) });
  if (!isUnknownPath(error)) return error;
  return new NetError("unsupported", {
    tried: "query this node's agent",
    reason:
      "the agent does not support this request, because its cluster is static (a nodes file) or its version differs from this command's",
    remedy: "in a static cluster, use `dcos-net overlay peers` to list nodes and `dcos-net status` to check this node",
  });
}

/** Returns the `--api` address, or else the local agent's address. Throws a NetError if the local API is disabled. */
export function resolveApiAddress(app: App, { api }: ApiOptions): ApiAddress {
  if (api !== undefined) return api;
  const { api_address, api_port } = readTolerantConfig(app);
  if (api_address !== "") return { address: api_address, port: api_port };
  throw new NetError("unavailable", {
    tried: "query the agent",
    reason: "the API is disabled (setting api_address)",
    remedy: "enable it: `dcos-net config set api_address 127.0.0.1`",
  });
}

/** Parses `127.0.0.1:62080` or `[::1]:62080`. Throws a NetError for any other format. */
function parseApiAddress(text: string): ApiAddress {
  const [, bracketed, plain, digits] = /^(?:\[([^\]]+)\]|([^:]+)):(\d{1,5})$/.exec(text) ?? [];
  const address = bracketed ?? plain ?? "";
  const port = Number(digits);
  const expectedFamily = bracketed === undefined ? 4 : 6;
  if (tryParseIp(address)?.family === expectedFamily && port >= 1 && port <= 65_535) return { address, port };
  throw new NetError("invalid", {
    tried: `use ${JSON.stringify(text.slice(0, 100))} as the API address`,
    reason: "expected an IP address and a port",
    remedy: "use the format 127.0.0.1:62080 or [::1]:62080",
  });
}

import type { Command } from "commander";
import { type ApiAddress, askApi, askPages } from "../../api/client.ts";
import { classifyApiError } from "../../api/error-cause.ts";
import { tryParseIp } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import type { App } from "../app.ts";
import { checked, UsageError } from "../checked.ts";

/** What commands that ask the agent have in common. */
export interface ApiOptions {
  readonly api?: ApiAddress;
  readonly json?: boolean;
}

export function withApi(command: Command): Command {
  return command
    .option("--api <address>", "the agent's API (settings api_address, api_port)", checked(parseApiAddress))
    .option("--json", "print JSON");
}

/** Asks the agent that is meant; see {@link askApi}. What it refuses as invalid was typed wrongly. */
export function askAgent(app: App, options: ApiOptions, path: string, body?: object): Promise<unknown> {
  return askApi(apiMeant(app, options), path, body).catch((error: unknown) => {
    throw inWordsOfCommands(error);
  });
}

/** The same for a list that comes in pages; see {@link askPages}. */
export function askAgentPages<P extends { readonly next?: string }, T>(
  app: App,
  options: ApiOptions,
  path: string,
  filters: Readonly<Record<string, string | undefined>>,
  entriesOf: (page: P) => readonly T[],
): Promise<T[]> {
  return askPages(apiMeant(app, options), path, filters, entriesOf).catch((error: unknown) => {
    throw inWordsOfCommands(error);
  });
}

function inWordsOfCommands(error: unknown): unknown {
  if (!(error instanceof NetError)) return error;
  const { code, tried, said, remedy } = error;
  if (code === "invalid") return new UsageError(code, { tried, ...(said && { said }), ...(remedy && { remedy }) });
  if (classifyApiError(error) !== "unknown-path") return error;
  return new NetError("unsupported", {
    tried: "ask this node's agent",
    said: "it has nothing of this, because its cluster is static (a nodes file), or because it is an older version",
    remedy: "`dcos-net overlay peers` shows the nodes of a static cluster, `dcos-net status` how this one is doing",
  });
}

/** The agent that is meant: the one that `--api` names, or this node's by its settings. Throws a NetError when its API
 *  is switched off. */
export function apiMeant(app: App, { api }: ApiOptions): ApiAddress {
  if (api !== undefined) return api;
  const { api_address, api_port } = app.settings().config;
  if (api_address !== "") return { address: api_address, port: api_port };
  throw new NetError("unavailable", {
    tried: "ask the agent",
    said: "its API is switched off (setting api_address)",
    remedy: "set api_address, 127.0.0.1 for instance, and start the agent again",
  });
}

/** The API's address in `127.0.0.1:62080`, `[::1]:62080`. Throws a NetError for anything else. */
function parseApiAddress(text: string): ApiAddress {
  const [, bracketed, plain, digits] = /^(?:\[([^\]]+)\]|([^:]+)):(\d{1,5})$/.exec(text) ?? [];
  const address = bracketed ?? plain ?? "";
  const port = Number(digits);
  const fits = bracketed === undefined ? 4 : 6;
  if (tryParseIp(address)?.family === fits && port >= 1 && port <= 65_535) return { address, port };
  throw new NetError("invalid", {
    tried: `use ${JSON.stringify(text.slice(0, 100))} as the address of an API`,
    said: "an IP address and a port are needed",
    remedy: "give for example 127.0.0.1:62080 or [::1]:62080",
  });
}

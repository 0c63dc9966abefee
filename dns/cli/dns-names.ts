import type { Command } from "commander";
import { type ApiOptions, queryAgentPages, withApi } from "../../agent/cli/api-option.ts";
import { EXIT } from "../../agent/cli/app.ts";
import { type Line, show, table } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import type { ShortNameEntry, ShortNamePage } from "../api/short-names.ts";

interface Options extends ApiOptions {
  readonly network?: string;
}

export function addDnsNames(dns: Command, app: App): void {
  withApi(dns.command("names"))
    .description("list the short names of containers on each network, or look one up; exits 1 if the name is unknown")
    .argument("[name]", "list only the containers that this name resolves to for a container on this node")
    .option("--network <name>", "filter by cluster network")
    .action((name: string | undefined, options: Options) => list(app, name, options));
}

async function list(app: App, name: string | undefined, options: Options): Promise<void> {
  const { network } = options;
  const read = (page: ShortNamePage) => page.containers;
  const entries = await queryAgentPages(app, options, "/v1/dns/names", { network, name }, read);
  const subject = name === undefined ? "short names" : `container named ${name}`;
  const none = `no ${subject} on ${network === undefined ? "any network" : `network ${network}`}`;
  show(app.out, options.json === true, entries, () => (entries.length === 0 ? [none] : formatEntries(entries)));
  if (name !== undefined && entries.length === 0) app.exitCode = EXIT.bad;
}

function formatEntries(entries: readonly ShortNameEntry[]): Line[] {
  const rows = entries.map(({ network, runtimeNetwork, container, nodeName, stale, addresses, aliases, links }) => [
    runtimeNetwork === network ? network : `${network} (${runtimeNetwork})`,
    container,
    stale ? `${nodeName} (unreachable)` : nodeName,
    addresses.join(" "),
    aliases.join(" "),
    links.map(({ alias, target }) => `${target}:${alias}`).join(" "),
  ]);
  return table(["NETWORK", "CONTAINER", "NODE", "ADDRESSES", "ALIASES", "LINKS"], rows, { optional: ["LINKS"] });
}

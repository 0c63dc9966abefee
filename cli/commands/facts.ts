import { type Command, Option } from "commander";
import { type ApiOptions, queryAgent, queryAgentPages, withApi } from "../../agent/cli/api-option.ts";
import { resolveNodeId } from "../../agent/cli/arguments.ts";
import { keepNodeId, loadNodeNames, type NodeNamer } from "../../agent/cli/node-names.ts";
import { formatAge, formatCount, type Line, show, table } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import { type FactPage, LISTED_KINDS, type ListedFact } from "../../agent/http/facts.ts";
import type { NodeEntry } from "../../agent/http/nodes.ts";
import { ignoreNetError } from "../../lib/error.ts";

interface Options extends ApiOptions {
  readonly kind?: ListedFact["kind"];
  readonly owner?: string;
}

export function addFacts(program: Command, app: App): void {
  withApi(program.command("facts"))
    .description("list the cluster's replicated facts with their owner and age")
    .addOption(new Option("--kind <kind>", "filter by kind").choices(LISTED_KINDS))
    .option("--owner <id>", "filter by the owner's node ID or name")
    .action((options: Options) => list(app, options));
}

async function list(app: App, options: Options): Promise<void> {
  const { kind } = options;
  const owner = options.owner && (await resolveOwner(app, options, options.owner));
  const facts = await queryAgentPages(app, options, "/v1/facts", { kind, owner }, (page: FactPage) => page.facts);
  const nameNode = await loadNodeNames(app, options);
  show(app.out, options.json === true, facts, (output) => formatFacts(output, Date.now(), nameNode));
}

/** A static cluster has no node list, and a fact can outlive its owner's entry. */
async function resolveOwner(app: App, options: Options, selector: string): Promise<string> {
  const resolve = (nodes: unknown): string => resolveNodeId(selector, nodes as readonly NodeEntry[]);
  return (await queryAgent(app, options, "/v1/nodes").then(resolve).catch(ignoreNetError)) ?? selector;
}

/** Formats one line per fact, then the total. `now` is Unix time in milliseconds. */
export function formatFacts(facts: readonly ListedFact[], now: number, nameNode: NodeNamer = keepNodeId): Line[] {
  const rows = facts.map(({ kind, key, owner, version, observedAt }) => [
    kind,
    key,
    nameNode(owner),
    String(version),
    formatAge(now - observedAt),
  ]);
  const header = ["KIND", "KEY", "OWNER", "VERSION", "AGE"];
  return [...(rows.length === 0 ? [] : table(header, rows, { right: ["VERSION"] })), formatCount(facts.length, "fact")];
}

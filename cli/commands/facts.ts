import { type Command, Option } from "commander";
import { type ApiOptions, queryAgentPages, withApi } from "../../agent/cli/api-option.ts";
import { resolveNodeId } from "../../agent/cli/arguments.ts";
import { keepNodeId, loadNodes, type NodeNamer, nameNodes } from "../../agent/cli/node-names.ts";
import { formatAge, formatCount, type Line, show, table } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import { type FactPage, LISTED_KINDS, type ListedFact } from "../../agent/http/facts.ts";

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
  const query = (owner: string | undefined) =>
    queryAgentPages(app, options, "/v1/facts", { kind: options.kind, owner }, (page: FactPage) => page.facts);
  const [byId, nodes] = await Promise.all([query(options.owner), loadNodes(app, options)]);
  // A fact can outlive its owner's entry in the list of nodes, so an ID is not looked up there.
  const name = byId.length === 0 && nodes.length > 0 ? options.owner : undefined;
  const facts = name === undefined ? byId : await query(resolveNodeId(name, nodes));
  show(app.out, options.json === true, facts, (output) => formatFacts(output, Date.now(), nameNodes(nodes)));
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

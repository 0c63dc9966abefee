import type { Command } from "commander";
import type { NetworkDetails, NetworkEntry, NetworkRequest, NetworkResult, NetworkSpec } from "../../api/networks.ts";
import { fields, show, table } from "../../host/output.ts";
import { truncateList } from "../../lib/log.ts";
import { overlayNameProblem } from "../../overlay/subnet.ts";
import type { App } from "../app.ts";
import { integerInRange, UsageError } from "../checked.ts";
import { type ApiOptions, queryAgent, withApi } from "./api-option.ts";

const MAX_NODES_SHOWN = 10;
const SPEC_OPTIONS = ["subnet", "prefix", "subnet6", "prefix6", "ipv4", "ipv6", "isolated", "enabled"] as const;
const VERBS = {
  create: ["created", "would create"],
  update: ["updated", "would update"],
  delete: ["removed", "would remove"],
} as const;

type ChangeOptions = ApiOptions & Partial<Record<(typeof SPEC_OPTIONS)[number] | "force" | "dryRun", unknown>>;

export function addNetwork(program: Command, app: App): void {
  const network = program.command("network").description("create, list and remove cluster-wide overlay networks");
  withSpecOptions(network.command("create"))
    .description("create an overlay network on all nodes")
    .option("--no-ipv4", "create an IPv6-only network")
    .action((name: string, options: ChangeOptions) => change(app, "create", name, options));
  withApi(network.command("ls"))
    .description("list the overlay networks")
    .action(async (options: ApiOptions) => {
      const entries = (await queryAgent(app, options, "/v1/networks")) as NetworkEntry[];
      show(app.out, options.json === true, entries, formatList);
    });
  withApi(network.command("inspect"))
    .description("show a network and each node's subnets")
    .argument("<name>", "network name")
    .action(async (name: string, options: ApiOptions) => {
      const problem = overlayNameProblem(name);
      if (problem !== undefined)
        throw new UsageError("invalid", { tried: "inspect the network", said: `the name ${problem}` });
      const details = (await queryAgent(app, options, `/v1/networks/${encodeURIComponent(name)}`)) as NetworkDetails;
      show(app.out, options.json === true, details, formatDetails);
    });
  withSpecOptions(network.command("update"))
    .description("change a network; options that you omit keep their values")
    .option("--no-isolated", "remove the isolation")
    .action((name: string, options: ChangeOptions) => {
      if (SPEC_OPTIONS.some((key) => options[key] !== undefined)) return change(app, "update", name, options);
      const remedy = "see `dcos-net network update --help`";
      throw new UsageError("invalid", { tried: "update the network", said: "no change was specified", remedy });
    });
  withApi(network.command("rm"))
    .alias("remove")
    .description("remove a network from all nodes; fails if containers are attached")
    .argument("<name>", "network name")
    .option("--dry-run", "check the removal without applying it")
    .action((name: string, options: ChangeOptions) => change(app, "delete", name, options));
}

function withSpecOptions(command: Command): Command {
  return withApi(command)
    .argument("<name>", "network name")
    .option("--subnet <range>", "IPv4 range of the whole network (default for a new network: a free private range)")
    .option(
      "--prefix <length>",
      "prefix length of each node's IPv4 subnet (default for a new range: 24, if it fits)",
      integerInRange(1, 29),
    )
    .option("--ipv6", "add a free IPv6 range")
    .option("--subnet6 <range>", "IPv6 range of the whole network")
    .option(
      "--prefix6 <length>",
      "prefix length of each node's IPv6 subnet (default for a new range: 80)",
      integerInRange(1, 125),
    )
    .option("--isolated", "block traffic to other networks and to external addresses")
    .option("--enabled", "allocate a subnet to each node (the default for a new network)")
    .option("--no-enabled", "reserve the range, but allocate no further subnets")
    .option("--force", "accept a range that overlaps a host route, or a new address family while Docker containers run")
    .option("--dry-run", "check the change without applying it");
}

async function change(app: App, action: NetworkRequest["action"], name: string, options: ChangeOptions): Promise<void> {
  const given = Object.fromEntries(([...SPEC_OPTIONS, "force", "dryRun"] as const).map((key) => [key, options[key]]));
  const result = (await queryAgent(app, options, "/v1/networks", { action, name, ...given })) as NetworkResult;
  show(app.out, options.json === true, result, ({ network, dryRun, pendingOn }) => [
    `${VERBS[action][dryRun ? 1 : 0]} network ${network.name}: ${formatRanges(network)}`,
    ...(pendingOn.length === 0
      ? []
      : [
          `These nodes have not confirmed the change, and will apply it automatically: ${truncateList(pendingOn, MAX_NODES_SHOWN).join(", ")}`,
          ...(action === "delete" ? [] : [`For details, run: dcos-net network inspect ${network.name}`]),
        ]),
  ]);
}

function formatRanges({ subnet, prefix, subnet6, prefix6 }: NetworkSpec): string {
  const ranges = [subnet && `${subnet} (/${prefix} per node)`, subnet6 && `${subnet6} (/${prefix6} per node)`];
  return ranges.filter(Boolean).join(", ");
}

function formatList(entries: readonly NetworkEntry[]): string[] {
  const rows = entries.map(({ name, subnet = "-", subnet6 = "-", state, isolated, nodeCount, containers }) => {
    return [name, subnet, subnet6, state, isolated ? "yes" : "no", String(nodeCount), String(containers)];
  });
  return table(["NAME", "IPV4", "IPV6", "STATE", "ISOLATED", "NODES", "CONTAINERS"], rows, [5, 6]);
}

function formatDetails(details: NetworkDetails): string[] {
  const { name, state, isolated, nodes } = details;
  const rows = nodes.map((node) => [
    node.name,
    node.subnet ?? "-",
    node.subnet6 ?? "-",
    String(node.containers ?? "-"),
    node.problem === undefined ? node.state : `${node.state}: ${node.problem}`,
  ]);
  return [
    ...fields({ name, state, ranges: formatRanges(details), isolated: isolated ? "yes" : "no" }),
    "",
    ...table(["NODE", "IPV4", "IPV6", "CONTAINERS", "STATE"], rows, [3]),
  ];
}

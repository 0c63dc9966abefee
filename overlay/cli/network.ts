import { type Command, Option } from "commander";
import { type ApiOptions, queryAgent, WITHOUT_MAJORITY, withApi } from "../../agent/cli/api-option.ts";
import { integerInRange, UsageError } from "../../agent/cli/checked.ts";
import { fields, type Line, show, table, verdict } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import { overlayNameProblem } from "../../cluster/networks/subnet.ts";
import { isNomadInstalled } from "../../lib/host/nomad.ts";
import { formatList } from "../../lib/log.ts";
import type { LocalNetworkEntry, NetworkDetails, NetworkEntry, NetworkResult, NetworkSpec } from "../api/networks.ts";

const SPEC_OPTIONS = [
  "subnet",
  "prefix",
  "subnet6",
  "prefix6",
  "ipv4",
  "ipv6",
  "isolated",
  "closed",
  "internal",
  "project",
  "gateway",
  "dynamic",
  "static",
  "enabled",
] as const;
const VERBS = {
  create: ["created", "would create"],
  update: ["updated", "would update"],
  delete: ["removed", "would remove"],
} as const;

type ChangeOptions = ApiOptions & Partial<Record<(typeof SPEC_OPTIONS)[number] | "open" | "force" | "dryRun", unknown>>;

export function addNetwork(program: Command, app: App): void {
  const network = program.command("network").description("create, list and remove cluster-wide overlay networks");
  withSpecOptions(network.command("create"))
    .description("create an overlay network on all nodes; by default, the network is closed to other networks")
    .option("--no-ipv4", "create an IPv6-only network")
    .action((name: string, options: ChangeOptions) => change(app, "create", name, options));
  withApi(network.command("ls"))
    .description("list the overlay networks and, unless you pass --json, the local networks of Docker and Podman")
    .action((options: ApiOptions) => listNetworks(app, options));
  withApi(network.command("inspect"))
    .description("show a network and each node's subnets")
    .argument("<name>", "network name")
    .action((name: string, options: ApiOptions) => inspectNetwork(app, name, options));
  withApi(network.command("show"))
    .description("same as `inspect`; without a name, same as `ls`")
    .argument("[name]", "network name")
    .action((name: string | undefined, options: ApiOptions) =>
      name === undefined ? listNetworks(app, options) : inspectNetwork(app, name, options),
    );
  withSpecOptions(network.command("update"))
    .description("change a network; options that you omit keep their values")
    .option("--no-isolated", "remove the isolation")
    .option("--no-internal", "allow external addresses and published ports")
    .option("--no-project", "detach the network from its Compose project")
    .action((name: string, options: ChangeOptions) => {
      if ([...SPEC_OPTIONS, "open" as const].some((key) => options[key] !== undefined))
        return change(app, "update", name, options);
      const remedy = "see `dcos-net network update --help`";
      throw new UsageError("invalid", { tried: "update the network", reason: "no change was specified", remedy });
    });
  withApi(network.command("rm"))
    .description("remove a network from all nodes; fails if containers are attached")
    .argument("<name>", "network name")
    .option("--force", `remove a project's network even if nodes still have its Docker network, ${WITHOUT_MAJORITY}`)
    .option("--dry-run", "check the removal without applying it")
    .action((name: string, options: ChangeOptions) => change(app, "delete", name, options));
}

async function listNetworks(app: App, options: ApiOptions): Promise<void> {
  const entries = (await queryAgent(app, options, "/v1/networks")) as NetworkEntry[];
  // Programs expect every entry of the JSON list to be an overlay.
  const local =
    options.json === true ? [] : ((await queryAgent(app, options, "/v1/local-networks")) as LocalNetworkEntry[]);
  show(app.out, options.json === true, entries, () => formatNetworks(entries, local));
}

async function inspectNetwork(app: App, name: string, options: ApiOptions): Promise<void> {
  const problem = overlayNameProblem(name);
  if (problem !== undefined)
    throw new UsageError("invalid", { tried: "inspect the network", reason: `the name ${problem}` });
  const details = (await queryAgent(app, options, `/v1/networks/${encodeURIComponent(name)}`)) as NetworkDetails;
  show(app.out, options.json === true, details, formatDetails);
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
    .option("--gateway <address>", "make the network flat: all nodes have this gateway and the whole IPv4 range")
    .option("--dynamic <range>", "make the network flat, and allocate dynamic addresses only from this range")
    .option(
      "--static <addresses>",
      "make the network flat, and reserve these comma-separated addresses for `docker run --ip`",
      (text) => text.split(/[\s,]+/).filter(Boolean),
    )
    .option("--ipv6", "add a free IPv6 range")
    .option("--subnet6 <range>", "IPv6 range of the whole network")
    .option(
      "--prefix6 <length>",
      "prefix length of each node's IPv6 subnet (default for a new range: 80)",
      integerInRange(1, 125),
    )
    .option("--closed", "block direct traffic to and from other networks (the default for a new network)")
    .addOption(new Option("--open", "allow traffic to and from other open networks").conflicts("closed"))
    .option("--internal", "close the network, and also block external addresses and published ports")
    .option("--isolated", "block traffic to other networks and to external addresses, but allow published ports")
    .option("--project <name>", "Compose project that creates the Docker network on each node")
    .option("--enabled", "allocate a subnet to each node (the default for a new network)")
    .option("--no-enabled", "reserve the range, but allocate no further subnets")
    .option(
      "--force",
      `proceed even if a range overlaps a host route or Docker networks in use cannot follow, ${WITHOUT_MAJORITY}`,
    )
    .option("--dry-run", "check the change without applying it");
}

async function change(app: App, action: keyof typeof VERBS, name: string, options: ChangeOptions): Promise<void> {
  const given = Object.fromEntries(([...SPEC_OPTIONS, "force", "dryRun"] as const).map((key) => [key, options[key]]));
  if (options.open === true) given["closed"] = false;
  if (options.project === false) given["project"] = "";
  const result = (await queryAgent(app, options, "/v1/networks", { action, name, ...given })) as NetworkResult;
  show(app.out, options.json === true, result, ({ network, dryRun, pendingOn }) => [
    `${VERBS[action][dryRun ? 1 : 0]} network ${network.name}: ${formatRanges(network)}, ${describeAccess(network)}`,
    ...(pendingOn.length === 0
      ? []
      : [
          `These nodes have not confirmed the change, and will apply it automatically: ${formatList(pendingOn)}`,
          ...(action === "delete" ? [] : [`For details, run: dcos-net network inspect ${network.name}`]),
        ]),
  ]);
  if (action === "create" && !result.dryRun && isNomadInstalled(app.files, app.env["PATH"]))
    app.out.note(`Nomad finds cni/${name} only after you send SIGHUP to each client: systemctl reload nomad`);
}

function formatRanges({ subnet, prefix, subnet6, prefix6 }: NetworkSpec): string {
  const ranges = [subnet && `${subnet} (/${prefix} per node)`, subnet6 && `${subnet6} (/${prefix6} per node)`];
  return ranges.filter(Boolean).join(", ");
}

function describeAccess({ isolated, closed, internal }: NetworkSpec): string {
  if (closed) return internal ? "internal" : "closed";
  return isolated ? "isolated" : "open";
}

function formatNetworks(entries: readonly NetworkEntry[], local: readonly LocalNetworkEntry[]): Line[] {
  const rows = entries.map((entry) => {
    const { name, subnet = "-", subnet6 = "-", state, project = "-", nodeCount, containers } = entry;
    return [name, subnet, subnet6, state, describeAccess(entry), project, String(nodeCount), String(containers)];
  });
  const localRows = local.map(({ name, subnets, internal, containers }) => {
    const ranges = [false, true].map((isV6) => subnets.filter((each) => each.includes(":") === isV6).join() || "-");
    return [name, ...ranges, "local", internal ? "internal" : "-", "-", "1", String(containers)];
  });
  const header = ["NAME", "IPV4", "IPV6", "STATE", "ACCESS", "PROJECT", "NODES", "CONTAINERS"];
  return [
    ...table(header, [...rows, ...localRows], { right: ["NODES", "CONTAINERS"], optional: ["NODES", "PROJECT"] }),
    ...local.flatMap(({ name, command, runtime }) => [
      "",
      `${runtime === "podman" ? "Podman" : "Docker"} network ${name} is local to this host. For a cluster network, remove its containers and run:`,
      `  ${command}`,
    ]),
  ];
}

function formatDetails(details: NetworkDetails): Line[] {
  const { name, state, project, gateway, dynamic, nodes } = details;
  const rows = nodes.map((node) => [
    node.name,
    node.subnet ?? "-",
    node.subnet6 ?? "-",
    String(node.containers ?? "-"),
    node.problem === undefined ? node.state : verdict(`${node.state}: ${node.problem}`, false),
  ]);
  return [
    ...fields({
      name,
      state,
      ranges: formatRanges(details),
      access: describeAccess(details),
      ...(project && { project }),
      ...(gateway && { gateway }),
      ...(dynamic && { dynamic }),
      ...(details.static && { static: details.static.join(", ") }),
    }),
    "",
    ...table(["NODE", "IPV4", "IPV6", "CONTAINERS", "STATE"], rows, { right: ["CONTAINERS"] }),
  ];
}

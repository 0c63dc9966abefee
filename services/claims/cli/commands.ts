import type { Command } from "commander";
import { type ApiOptions, queryAgent, type WriteOptions, withApi } from "../../../agent/cli/api-option.ts";
import { show, table } from "../../../agent/cli/output.ts";
import type { App, Examples } from "../../../agent/feature.ts";
import { NetError } from "../../../lib/error.ts";
import { truncateList } from "../../../lib/log.ts";
import { type Binding, describeBinding } from "../../../lib/net/bindings.ts";
import { escapeControls } from "../../../lib/text/controls.ts";
import type { BindingChange } from "../api/bindings.ts";
import type { Reservation } from "../api/claims.ts";

const TARGET =
  "a hostname, HOSTNAME/PATH, a wildcard such as '*.example.com', a service port such as :5432, an address or a subnet";
const GROUPS = "exact names of Compose projects, frameworks or namespaces";
const FORCE = "make the change even if it cuts off running services, or this node reaches no majority or engine";
const MAX_LOSSES_SHOWN = 20;

export const EXAMPLES: Examples = {
  binding: ["dcos-net binding set shop.example.com sales", "dcos-net binding ls"],
  "binding set": ["dcos-net binding set shop.example.com sales", "dcos-net binding set shop.example.com/api orders"],
  "binding add": ["dcos-net binding add '*.example.com' sales", "dcos-net binding add 10.200.1.0/24 red blue"],
  "binding rm": ["dcos-net binding rm 10.200.1.0/24 blue", "dcos-net binding rm '*.example.com'"],
  "binding ls": ["dcos-net binding ls", "dcos-net binding ls --json"],
};

export function addCommands(program: Command, app: App): void {
  const binding = program
    .command("binding")
    .description("reserve, share or transfer hostnames, ports and virtual IPs")
    .addHelpText(
      "after",
      `
Without a binding, a hostname, service port, virtual IP or task name belongs to the group that
claimed it first. A binding gives it to the listed groups instead, as \`dcos-net ps\` prints them.
Bindings apply to the whole cluster, and the most specific binding decides. To bind a named virtual
IP or a task name, use its DNS name, such as db.shop.l4lb.thisdcos.directory. A hostname covers all
of its paths, and HOSTNAME/PATH covers one route, such as shop.example.com/ or shop.example.com/api.`,
    );
  withChange(binding.command("set"))
    .description("transfer the target to these groups, replacing its list of groups")
    .argument("<target>", TARGET)
    .argument("<group...>", GROUPS)
    .action((target: string, frameworks: string[], options: WriteOptions) =>
      change(app, { action: "set", target, frameworks }, options),
    );
  withChange(binding.command("add"))
    .description("add groups to the target's list, so that they share it; unlisted groups are refused")
    .argument("<target>", TARGET)
    .argument("<group...>", GROUPS)
    .action((target: string, frameworks: string[], options: WriteOptions) =>
      change(app, { action: "add", target, frameworks }, options),
    );
  withChange(binding.command("rm"))
    .description("remove a binding, or some of its groups")
    .argument("<target>", TARGET)
    .argument("[group...]", "the groups to remove (default: all)")
    .action((target: string, frameworks: string[], options: WriteOptions) =>
      change(app, { action: "remove", target, ...(frameworks.length > 0 && { frameworks }) }, options),
    );
  withApi(binding.command("ls"))
    .description("list the bindings, and the claims that are reserved for their owners")
    .action((options: ApiOptions) => list(app, options));
}

function withChange(command: Command): Command {
  return withApi(command).option("--force", FORCE);
}

async function change(app: App, request: object, options: WriteOptions): Promise<void> {
  const result = (await queryAgent(app, options, "/v1/bindings", {
    ...request,
    force: options.force,
  })) as BindingChange;
  show(
    app.out,
    options.json === true,
    result,
    ({ target, frameworks, losses = [], paths = [], pendingOn, unsupportedOn }) => [
      frameworks.length === 0 ? `${target} is no longer bound` : describeBinding({ target, frameworks }),
      ...truncateList(losses, MAX_LOSSES_SHOWN),
      ...paths.map((path) => `${describeBinding(path)}, which takes precedence`),
      ...(pendingOn.length === 0 ? [] : [`these nodes apply the change when they reconnect: ${pendingOn.join(", ")}`]),
      ...(unsupportedOn.length === 0
        ? []
        : [`a static cluster does not share bindings with these nodes: ${unsupportedOn.join(", ")}`]),
    ],
  );
}

async function list(app: App, options: ApiOptions): Promise<void> {
  const bindings = (await queryAgent(app, options, "/v1/bindings")) as readonly Binding[];
  const reservations = options.json ? [] : await fetchReservations(app, options);
  show(app.out, options.json === true, bindings, (all) => {
    const rows = all.map(({ target, frameworks }) => [target, frameworks.join(", ")]);
    const reserved = reservations.map(({ title, owner, isOwnerRunning, until }) =>
      [title, owner, isOwnerRunning ? "runs without the label" : "has no task", until].map(escapeControls),
    );
    return [
      ...(rows.length === 0 ? ["there are no bindings"] : table(["TARGET", "GROUPS"], rows)),
      ...(reserved.length === 0 ? [] : ["", ...table(["RESERVATION", "OWNER", "STATE", "UNTIL"], reserved)]),
    ];
  });
}

/** An agent without claims has no reservations. */
async function fetchReservations(app: App, options: ApiOptions): Promise<readonly Reservation[]> {
  return (await queryAgent(app, options, "/v1/claims/reserved").catch((error: unknown) => {
    if (error instanceof NetError && error.code === "unsupported") return [];
    throw error;
  })) as Reservation[];
}

import type { Command } from "commander";
import { type ApiOptions, queryAgent, type WriteOptions, withApi, withForce } from "../../agent/cli/api-option.ts";
import { show, table } from "../../agent/cli/output.ts";
import type { App, Examples } from "../../agent/feature.ts";
import { type Binding, describeBinding } from "../../lib/net/bindings.ts";
import type { BindingChange } from "../api/bindings.ts";

const TARGET = "a hostname, a wildcard such as '*.example.com', a service port such as :5432, an address or a subnet";

export const EXAMPLES: Examples = {
  binding: ["dcos-net binding add shop.example.com sales", "dcos-net binding ls"],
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
IP or a task name, use its DNS name, such as db.shop.l4lb.thisdcos.directory.`,
    );
  withForce(withApi(binding.command("add")))
    .description("allow these groups to claim the target, and refuse all unlisted groups")
    .argument("<target>", TARGET)
    .argument("<group...>", "exact names of Compose projects, frameworks or namespaces")
    .action((target: string, frameworks: string[], options: WriteOptions) =>
      change(app, { action: "add", target, frameworks }, options),
    );
  withForce(withApi(binding.command("rm")))
    .description("remove a binding, or some of its groups")
    .argument("<target>", TARGET)
    .argument("[group...]", "the groups to remove (default: all)")
    .action((target: string, frameworks: string[], options: WriteOptions) =>
      change(app, { action: "remove", target, ...(frameworks.length > 0 && { frameworks }) }, options),
    );
  withApi(binding.command("ls"))
    .description("list the bindings")
    .action((options: ApiOptions) => list(app, options));
}

async function change(app: App, request: object, options: WriteOptions): Promise<void> {
  const result = (await queryAgent(app, options, "/v1/bindings", {
    ...request,
    force: options.force,
  })) as BindingChange;
  show(app.out, options.json === true, result, ({ target, frameworks, pendingOn, unsupportedOn }) => [
    frameworks.length === 0 ? `${target} is no longer bound` : describeBinding({ target, frameworks }),
    ...(pendingOn.length === 0 ? [] : [`these nodes apply the change when they reconnect: ${pendingOn.join(", ")}`]),
    ...(unsupportedOn.length === 0
      ? []
      : [`these nodes run an older release and ignore bindings: ${unsupportedOn.join(", ")}`]),
  ]);
}

async function list(app: App, options: ApiOptions): Promise<void> {
  const bindings = (await queryAgent(app, options, "/v1/bindings")) as readonly Binding[];
  show(app.out, options.json === true, bindings, (all) => {
    const rows = all.map(({ target, frameworks }) => [target, frameworks.join(", ")]);
    return rows.length === 0 ? ["there are no bindings"] : table(["TARGET", "GROUPS"], rows);
  });
}

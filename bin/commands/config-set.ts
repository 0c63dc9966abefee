import type { Command } from "commander";
import { queryAgent, WITHOUT_MAJORITY, type WriteOptions, withApi } from "../../agent/cli/api-option.ts";
import { withUsageErrors } from "../../agent/cli/checked.ts";
import { show } from "../../agent/cli/output.ts";
import { listClusterKeys, requireClusterKey } from "../../agent/config/scope.ts";
import type { App } from "../../agent/feature.ts";
import type { SettingChange } from "../../agent/http/settings.ts";
import { formatList } from "../../lib/log.ts";
import { SCHEMA } from "../features.ts";

export function addConfigSet(config: Command, app: App): void {
  withChangeOptions(config.command("set"))
    .description("change a cluster-wide setting on all nodes")
    .argument("<value>", "the new value")
    .action((key: string, value: string, options: WriteOptions) => change(app, { action: "set", key, value }, options));
  withChangeOptions(config.command("unset"))
    .description("restore the default of a cluster-wide setting on all nodes")
    .action((key: string, options: WriteOptions) => change(app, { action: "unset", key }, options));
}

function withChangeOptions(command: Command): Command {
  const parseKey = withUsageErrors((key) => requireClusterKey(SCHEMA, key, "change the setting for the cluster"));
  return withApi(command)
    .argument("<key>", listClusterKeys(SCHEMA).join(", "), parseKey)
    .option("--dry-run", "check the value on all nodes without applying it")
    .option(
      "--force",
      `apply the value even if a node reports a conflict, cannot check it or would be disconnected, ${WITHOUT_MAJORITY}`,
    );
}

async function change(app: App, request: object, options: WriteOptions): Promise<void> {
  const { dryRun, force } = options;
  const result = (await queryAgent(app, options, "/v1/settings", { ...request, dryRun, force })) as SettingChange;
  show(app.out, options.json === true, result, formatChange);
}

function formatChange({ key, before, value, dryRun, overriddenOn, restartOn, pendingOn }: SettingChange): string[] {
  const listNodes = (text: string, names: readonly string[]) =>
    names.length === 0 ? [] : [`${text}: ${formatList(names)}`];
  const [from, to] = [before, value].map((each) => (each === "" ? "(empty)" : each));
  const isOverridden = overriddenOn.length > 0;
  return [
    before === value
      ? `${isOverridden ? "the cluster-wide value of " : ""}${key} is already ${to}`
      : `${dryRun ? "would change" : "changed"} ${key} from ${from} to ${to}`,
    ...listNodes("These nodes keep the value from their own configuration", overriddenOn),
    ...(isOverridden ? [`To apply the value there, remove ${key} from config.json and reload the agent.`] : []),
    ...listNodes("These nodes need an agent restart to apply the value", restartOn),
    ...listNodes("These nodes have not stored the change yet, and will do so automatically", pendingOn),
    ...(["vxlan_port", "vxlan_vni"].includes(key) && before !== value && pendingOn.length > 0
      ? ["The containers on those nodes are disconnected for as long as their agent is unreachable."]
      : []),
    ...(key === "vxlan_port" && before !== value ? [`Firewalls between the hosts must allow UDP port ${value}.`] : []),
  ];
}

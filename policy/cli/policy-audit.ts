import { type Command, Option } from "commander";
import { withApi } from "../../agent/cli/api-option.ts";
import { parseDuration } from "../../agent/cli/arguments.ts";
import { integerInRange } from "../../agent/cli/checked.ts";
import type { App } from "../../agent/feature.ts";
import type { DeniedOptions, SuggestOptions } from "./audit.ts";

const SINCE_HELP = "only traffic that was last seen within this time, such as 30m, 2h or 1d";

const AUDIT_HELP = `
To start an audit, apply a policy with \`mode: audit\`, and let the services run.
\`dcos-net policy example\` prints a policy to start from.`;

const load = () => import("./audit.ts");

export function addPolicyAudit(policy: Command, app: App): void {
  withApi(policy.command("denied"))
    .description("list the cluster's refused and audited traffic, and the nodes whose records are missing")
    .addOption(new Option("--outcome <outcome>", "filter by outcome").choices(["refused", "audited"]))
    .option("--policy <name>", "filter by the responsible policy")
    .option("--task <task>", "filter by either end: a group, or a name, ID or address from `dcos-net ps`")
    .option("--port <port>", "filter by port, such as tcp/80, tcp, 80 or icmp")
    .option("--since <duration>", SINCE_HELP, parseDuration)
    .option("--limit <count>", "maximum number of entries", integerInRange(1, 10_000), 100)
    .action(async (options: DeniedOptions) => (await load()).listDenials(app, options));
  withApi(policy.command("suggest"))
    .description("print policies that allow the audited traffic; exits 1 if the records of a node are missing")
    .addHelpText("after", AUDIT_HELP)
    .option("--policy <name>", "only the traffic that this audit policy recorded")
    .option("--since <duration>", SINCE_HELP, parseDuration)
    .addOption(
      new Option("--enforce", "end the audit: include all audit policies, in the mode enforce").conflicts("policy"),
    )
    .action(async (options: SuggestOptions) => (await load()).suggestPolicies(app, options));
}

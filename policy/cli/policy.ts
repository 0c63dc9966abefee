import { type Command, Option } from "commander";
import { type ApiOptions, withApi, withForce } from "../../agent/cli/api-option.ts";
import { durationInRange, HOUR_MS } from "../../agent/cli/arguments.ts";
import type { App } from "../../agent/feature.ts";
import { formatDuration } from "../../lib/text/duration.ts";
import { EXAMPLE_HINT } from "./example.ts";
import type { TestOptions } from "./read.ts";
import type { WriteOptions } from "./write.ts";

const PATH_HELP = "YAML or JSON files, directories of such files, or - for standard input";
const DEFAULT_WAIT_MS = 15_000;

// The agent shares this command tree, so the implementation is loaded on demand.
const loadRead = () => import("./read.ts");
const loadWrite = () => import("./write.ts");

export function addPolicy(program: Command, app: App): Command {
  const policy = program.command("policy").description("control which tasks can connect to each other");
  policy
    .command("example")
    .description("print a commented policy to edit and apply; needs no agent")
    .option("--json", "print JSON")
    .action(async ({ json = false }: { json?: boolean }) => (await loadRead()).printExample(app, json));
  withWriteOptions(policy.command("apply"))
    .description("create or replace policies in one change; exits 1 if a test fails or a policy cannot be enforced")
    .argument("<path...>", PATH_HELP)
    .option("--prune", "also remove all other policies")
    .addHelpText("after", `\n${EXAMPLE_HINT}.`)
    .showHelpAfterError(`(${EXAMPLE_HINT}; add --help for usage information)`)
    .action(async (paths: string[], options: WriteOptions) => {
      const sources = (await import("./files.ts")).readPolicyFiles(paths, app.out.note);
      await (await loadWrite()).writePolicies(app, options, sources, []);
    });
  withApi(policy.command("ls"))
    .description("list the policies, and the nodes that do not enforce them")
    .action(async (options: ApiOptions) => (await loadRead()).listPolicies(app, options));
  withApi(policy.command("show"))
    .description("print policies in a form that `policy apply` accepts")
    .argument("[name...]", "policies to print (default: all)")
    .action(async (names: string[], options: ApiOptions) => (await loadRead()).showPolicies(app, options, names));
  withWriteOptions(policy.command("rm"))
    .description("remove policies in one change; exits 1 if a test of a remaining policy fails")
    .argument("<name...>", "policies to remove")
    .action(async (names: string[], options: WriteOptions) =>
      (await loadWrite()).writePolicies(app, options, new Map(), names),
    );
  withApi(policy.command("test"))
    .description(
      "run the tests of the cluster's policies, with the given files applied; exits 1 if one fails or a workload escapes",
    )
    .argument("[path...]", PATH_HELP)
    .option("--offline", "test only the files, without an agent")
    .action(async (paths: string[], options: TestOptions) => (await loadRead()).testPolicies(app, options, paths));
  withApi(policy.command("check"))
    .description("show whether a connection is allowed, and the deciding rule; exits 1 if it is refused")
    .argument("<from>", "workload (SERVICE, SERVICE.GROUP, container name or ID), node or address")
    .argument("<to>", "workload, node, address or virtual IP")
    .argument("<port>", "such as 80, udp/53, tcp/NAME or icmp")
    .action(async (from: string, to: string, port: string, options: ApiOptions) =>
      (await import("./check.ts")).checkConnection(app, options, { from, to, port }),
    );
  return policy;
}

function withWriteOptions(command: Command): Command {
  return withForce(withApi(command))
    .option("--dry-run", "show the changes and predict the exit status, but change nothing")
    .addOption(
      new Option("--wait <duration>", "how long to wait for the nodes; 0 does not wait")
        .argParser(durationInRange(0, HOUR_MS, "s"))
        .default(DEFAULT_WAIT_MS, formatDuration(DEFAULT_WAIT_MS)),
    );
}

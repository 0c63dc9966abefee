import type { Command } from "commander";
import { type ApiOptions, queryAgent, type WriteOptions, withApi, withForce } from "../cli/api-option.ts";
import { show } from "../cli/output.ts";
import type { App, Examples } from "../feature.ts";
import type { ConflictEntry } from "./state.ts";

export const EXAMPLES: Examples = {
  "conflict ls": ["dcos-net conflict ls", "dcos-net conflict ls --json"],
  "conflict accept": ["dcos-net conflict accept policy db", "dcos-net conflict accept setting log_level"],
};

export function addCommands(program: Command, app: App): void {
  const conflict = program
    .command("conflict")
    .description("review changes that a concurrent change has overridden")
    .addHelpText("after", "\nTo restore a discarded value, repeat the command that set it.");
  withApi(conflict.command("ls"))
    .description("show the value in effect and the discarded values of each conflict")
    .action(async (options: ApiOptions) => {
      const conflicts = (await queryAgent(app, options, "/v1/conflicts")) as readonly ConflictEntry[];
      show(app.out, options.json === true, conflicts, (all) =>
        all.length === 0 ? ["there are no conflicts"] : all.flatMap(formatConflict),
      );
    });
  withForce(withApi(conflict.command("accept")))
    .description("keep the value in effect, and forget the discarded values")
    .argument("<type>", "binding, encryption, network, policy, pool or setting")
    .argument("<name>", "the name from `conflict ls`")
    .action(async (type: string, name: string, options: WriteOptions) => {
      const result = await queryAgent(app, options, "/v1/conflicts", { type, name, force: options.force });
      show(app.out, options.json === true, result, () => [`${type} ${name} keeps its current value`]);
    });
}

function formatConflict({ type, name, value, discarded }: ConflictEntry): string[] {
  return [
    `${type} ${name}`,
    `  in effect: ${value ?? "(removed)"}`,
    ...discarded.map((change) => `  discarded, from ${change.node} at ${change.at}: ${change.value ?? "(removed)"}`),
  ];
}

import { type Command, InvalidArgumentError } from "commander";
import type { App } from "../../agent/feature.ts";
import { namesPreviousRelease, PREVIOUS_VERSION } from "../../history/previous-release/release.ts";
import { type RollbackOptions, rollBack } from "../../history/previous-release/rollback.ts";
import { pauseService } from "../membership/service.ts";

export function addRollback(program: Command, app: App): void {
  program
    .command("rollback")
    .description("stop the agent and prepare this host for the previous release")
    .argument("<release>", `the previous release, ${PREVIOUS_VERSION}`, parseRelease)
    .option("--dry-run", "list the effects without changing anything")
    .option("-y, --yes", "accept the loss of the listed protections and functions")
    .option("--force", "like --yes, but proceed even if the host or its containers would be cut off")
    .option("--json", "print JSON")
    .addHelpText(
      "after",
      `
The command first lists the protections and functions that the previous release lacks. It then
stops the agent, converts the settings, and removes the resources that it would not
maintain. Container traffic and DNS continue. Install and start that release next.

You can repeat the command, even after the downgrade. To undo it, start the current agent.`,
    )
    .action((_release: string, options: RollbackOptions) => rollBack(app, options, pauseService));
}

function parseRelease(text: string): string {
  if (namesPreviousRelease(text)) return text;
  throw new InvalidArgumentError(
    `A host can return only to ${PREVIOUS_VERSION}; continue with that release's command.`,
  );
}

import { type Command, InvalidArgumentError } from "commander";
import type { App } from "../../agent/feature.ts";
import { findEarlierRelease, RELEASE_NAMES, type Release } from "../../lib/releases.ts";
import type { RollbackOptions } from "../rollback.ts";

const EARLIER = `${RELEASE_NAMES.slice(0, -1).join(", ")}; 0.1.0 means a5a9f4e`;

export function addRollback(program: Command, app: App): void {
  program
    .command("rollback")
    .description("stop the agent and prepare this host for an earlier release")
    .argument("<release>", `version or commit: ${EARLIER}`, parseRelease)
    .option("--dry-run", "list the effects without changing anything")
    .option("-y, --yes", "accept the loss of the listed protections and functions")
    .option("--force", "like --yes, but proceed even if the host or its containers would be cut off")
    .option("--json", "print JSON")
    .addHelpText(
      "after",
      `
The command first lists the protections and functions in use that the earlier release lacks. It then
stops the agent, converts the settings and task files, and removes the resources that the earlier
release would not maintain. Container traffic and DNS continue. Install and start that release next.

You can repeat the command, even after the downgrade. To undo it, start the current agent.`,
    )
    // Imported lazily because it loads every feature.
    .action(async (release: Release, options: RollbackOptions) =>
      (await import("../rollback.ts")).rollBack(app, release, options),
    );
}

function parseRelease(text: string): Release {
  const release = findEarlierRelease(text);
  if (release === undefined) throw new InvalidArgumentError(`The earlier releases are ${EARLIER}.`);
  return release;
}

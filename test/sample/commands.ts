import type { Command } from "commander";
import { type ApiOptions, queryAgent, withApi } from "../../agent/cli/api-option.ts";
import { show } from "../../agent/cli/output.ts";
import type { App, Examples } from "../../agent/feature.ts";

export function addCommands(program: Command, app: App): void {
  withApi(program.command("blocked"))
    .description("show the blocked port")
    .helpGroup("Networks:")
    .action(async (options: ApiOptions) => {
      const body = (await queryAgent(app, options, "/v1/blocked")) as { port?: number };
      show(app.out, options.json === true, body, () => [String(body.port ?? "none")]);
    });
}

export const EXAMPLES: Examples = { blocked: ["dcos-net blocked"] };

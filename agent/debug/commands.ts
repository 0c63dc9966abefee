import type { Command } from "commander";
import { type ApiOptions, queryAgent, withApi } from "../cli/api-option.ts";
import { formatAge, type Line, show, table } from "../cli/output.ts";
import type { App, Examples } from "../feature.ts";
import type { ControllerEntry, ControllerList } from "./controllers.ts";

const HEADER = ["FEATURE", "NAME", "RUNS", "FAILURES", "LAST RUN", "DURATION", "NEXT RUN", "LAST ERROR"];

export function addCommands(program: Command, app: App): void {
  const debug = program.command("debug").description("show the agent's internal state");
  withApi(debug.command("controllers"))
    .description("list the agent's recurring work, with the last run and the last error of each controller")
    .action(async (options: ApiOptions) => {
      const list = (await queryAgent(app, options, "/v1/debug/controllers")) as ControllerList;
      show(app.out, options.json === true, list, formatControllers);
    });
}

export function formatControllers({ now, controllers }: ControllerList): Line[] {
  const rows = controllers.map((controller) => formatRow(controller, Date.parse(now)));
  return table(HEADER, rows, { right: ["RUNS", "FAILURES", "DURATION"], optional: ["NEXT RUN", "RUNS", "DURATION"] });
}

function formatRow(controller: ControllerEntry, now: number): string[] {
  const { feature, name, runs, failures, running, lastRun, lastDurationMs, nextRun, lastError } = controller;
  const formatPast = (time: string): string => `${formatAge(now - Date.parse(time))} ago`;
  // Messages can quote the output of other programs, with line breaks and escape sequences.
  const message = lastError?.message?.replace(/\p{Cc}+/gu, " ") ?? "(the message requires write access)";
  return [
    feature,
    name,
    String(runs),
    String(failures),
    lastRun === undefined ? "-" : `${formatPast(lastRun)}${running ? ", running" : ""}`,
    lastDurationMs === undefined ? "-" : `${lastDurationMs.toFixed(1)} ms`,
    nextRun === undefined ? "-" : `in ${formatAge(Date.parse(nextRun) - now)}`,
    lastError === undefined ? "-" : `${formatPast(lastError.at)}: ${message}`,
  ];
}

export const EXAMPLES: Examples = { "debug controllers": ["dcos-net debug controllers"] };

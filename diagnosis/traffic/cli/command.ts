import { type Command, Option } from "commander";
import { withApi } from "../../../agent/cli/api-option.ts";
import { durationInRange } from "../../../agent/cli/arguments.ts";
import { integerInRange } from "../../../agent/cli/checked.ts";
import type { App } from "../../../agent/feature.ts";
import { HISTORY_MINUTES, MAX_PAIRS } from "../report.ts";
import type { TrafficOptions } from "./format.ts";

const MINUTE_MS = 60_000;

export function addTraffic(program: Command, app: App): void {
  withApi(program.command("traffic"))
    .description("show the cluster's traffic between services: rates, failures and policy denials")
    .option("--service <name>", "filter by the service or address of either end; an instance stands for its service")
    .addOption(new Option("--direction <direction>", "only traffic to or from --service").choices(["in", "out"]))
    .option("--node <node>", "only the traffic that this node recorded, by name or ID")
    .option("--vip <vip>", "filter by virtual IP, such as web.marathon:80")
    .addOption(new Option("--protocol <protocol>", "filter by protocol").choices(["tcp", "udp", "http"]))
    .addOption(
      new Option("--since <duration>", "period to add up, rounded up to whole minutes (default: 5m)")
        .argParser(durationInRange(1000, HISTORY_MINUTES * MINUTE_MS))
        .conflicts("minutes"),
    )
    .addOption(new Option("--minutes <count>").argParser(integerInRange(1, HISTORY_MINUTES)).default(5).hideHelp())
    .option("--limit <count>", "maximum number of pairs", integerInRange(1, MAX_PAIRS), 100)
    .addOption(new Option("--history", "print one row for each minute of the last hour").conflicts("byNode"))
    .option("--by-node", "print one row for each node")
    .action(async ({ since, ...options }: TrafficOptions & { readonly since?: number }) => {
      const period = since === undefined ? {} : { minutes: Math.ceil(since / MINUTE_MS) };
      await (await import("./format.ts")).showTraffic(app, { ...options, ...period });
    });
}

import type { Command } from "commander";
import { findCommand } from "../../agent/cli/arguments.ts";
import type { App, Examples } from "../../agent/feature.ts";
import { addDnsBridge } from "./dns-bridge.ts";
import { addMigrate } from "./migrate.ts";
import { addMigrateCluster } from "./migrate-cluster.ts";

export function addCommands(program: Command, app: App): void {
  addMigrate(program, app);
  addMigrateCluster(program, app);
  addDnsBridge(findCommand(program, "dns"), app);
}

export const EXAMPLES: Examples = {
  "migrate plan": ["dcos-net migrate plan", "dcos-net migrate plan --json | jq .obstacles"],
  "migrate apply": ["dcos-net migrate apply"],
  "migrate refresh": ["dcos-net migrate refresh"],
  "migrate status": ["dcos-net migrate status", "dcos-net migrate status --json | jq .hosts"],
  "migrate finish": ["dcos-net migrate finish", "dcos-net migrate finish --undo"],
  "migrate undo": ["dcos-net migrate undo"],
};

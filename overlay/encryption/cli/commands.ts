import type { Command } from "commander";
import type { App, Examples } from "../../../agent/feature.ts";
import { addEncryption } from "./encryption.ts";

export function addCommands(program: Command, app: App): void {
  addEncryption(program, app);
}

export const EXAMPLES: Examples = {
  encryption: ["dcos-net encryption set required", "dcos-net encryption status"],
  "encryption status": ["dcos-net encryption status", "dcos-net encryption status --json | jq '.nodes[].tunnel'"],
  "encryption set": ["dcos-net encryption set required", "dcos-net encryption set preferred --port 51820"],
  "encryption rotate": ["dcos-net encryption rotate", "dcos-net encryption rotate --all"],
};

import type { Command } from "commander";
import type { App, Examples } from "../../agent/feature.ts";
import { addPolicy } from "./policy.ts";
import { addPolicyAudit } from "./policy-audit.ts";

export function addCommands(program: Command, app: App): void {
  addPolicyAudit(addPolicy(program, app), app);
}

export const EXAMPLES: Examples = {
  "policy example": ["dcos-net policy example >shop.yaml"],
  "policy apply": [
    "dcos-net policy apply shop.yaml",
    "dcos-net policy example | dcos-net policy apply - --dry-run",
    "dcos-net policy apply policies --prune --dry-run",
  ],
  "policy ls": ["dcos-net policy ls", "dcos-net policy ls --json | jq '.nodes[] | select(.state != \"enforcing\")'"],
  "policy show": ["dcos-net policy show shop-db", "dcos-net policy show >policies.yaml"],
  "policy rm": ["dcos-net policy rm shop-db", "dcos-net policy rm shop-db shop-web --dry-run"],
  "policy check": ["dcos-net policy check web.shop db.shop 5432", "dcos-net policy check web 192.0.2.1 udp/53 --json"],
  "policy test": ["dcos-net policy test", "dcos-net policy test --offline policies"],
  "policy denied": ["dcos-net policy denied --since 1h", "dcos-net policy denied --task db.shop --outcome refused"],
  "policy suggest": ["dcos-net policy suggest >suggested.yaml", "dcos-net policy suggest --enforce >shop.yaml"],
};

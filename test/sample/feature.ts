import { listTable } from "../../agent/cleanup/feature-tables.ts";
import { integer } from "../../agent/config/kinds.ts";
import type { Feature, FeatureFindings } from "../../agent/feature.ts";
import { getJson } from "../../agent/http/route-builders.ts";
import { StateSlot } from "../../agent/http/state-slot.ts";
import { ManagedTable } from "../../kernel/packet-path/drift/managed-table.ts";
import { HOOKS } from "../../kernel/packet-path/hooks.ts";
import { PORTS } from "../../kernel/packet-path/rules/agent-fields.ts";
import { resetTcp } from "../../kernel/packet-path/rules/agent-statements.ts";
import { buildChain } from "../../kernel/packet-path/rules/commands.ts";
import { is } from "../../kernel/packet-path/rules/statements.ts";
import { startTimer } from "../../lib/scheduling/controller.ts";

const TABLE = "dcos_sample";

const SETTINGS = {
  blocked_port: integer(0, "port", 0, 65_535, { doc: "TCP port that this host refuses, or 0.", reload: "live" }),
};

declare module "../../agent/config/schema.ts" {
  interface Schema extends Readonly<typeof SETTINGS> {}
}

declare module "../../agent/status/status-file.ts" {
  interface AgentStatus {
    readonly blockedPort?: number | undefined;
  }
}

/** The port that the kernel refuses. */
const BLOCKED_PORT = new StateSlot<number>("sample");

const findings: FeatureFindings<{ readonly blockedPort: number | undefined }> = {
  observe: (state) => ({ blockedPort: BLOCKED_PORT.read(state) }),
  rules: [
    {
      kind: "ssh-blocked",
      severity: "notice",
      *find({ blockedPort }) {
        if (blockedPort === 22) yield { object: "port 22", cause: "SSH is refused", remedy: "change blocked_port" };
      },
    },
  ],
};

/** The example of the development guide. It refuses connections to one port. */
export const sampleFeature: Feature = {
  name: "sample",
  needs: ["nftables"],
  settings: SETTINGS,
  isEnabled: (config) => config.blocked_port !== 0,
  isOptional: true,
  async start({ config, kernel, clock }) {
    const table = new ManagedTable(kernel.nftables, TABLE);
    let applied: number | undefined;
    const apply = (): void => {
      const rules = [[is(PORTS.tcp.destination, config.blocked_port), resetTcp]];
      // A real feature registers its own entry in HOOKS.
      table.put(buildChain({ family: "inet", name: TABLE }, "input", rules, HOOKS.isolation.input));
      applied = config.blocked_port;
    };
    apply();
    // The controller repairs the table, and ends with the feature.
    startTimer(clock, "table", 2000, apply);
    return { state: BLOCKED_PORT.provide(() => applied), reload: apply };
  },
  tables: [TABLE],
  resources: async (host) => listTable(host, TABLE),
  routes: (state) => [getJson("/v1/blocked", () => ({ port: BLOCKED_PORT.read(state) }))],
  findings,
  status: {
    read: ({ state }) => ({ blockedPort: BLOCKED_PORT.read(state) }),
    format: ({ blockedPort }) => (blockedPort === undefined ? [] : [`blocked port    ${blockedPort}`]),
  },
  commands: () => require("./commands.ts") as typeof import("./commands.ts"),
};

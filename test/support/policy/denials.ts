import type { Denial, WorkloadParty } from "../../../policy/denials/denial.ts";

/** Returns a task of the framework `shop`. */
export function party(name: string, overrides: Partial<WorkloadParty> = {}): WorkloadParty {
  return { kind: "task", framework: "shop", name, network: "dcos", groups: [], labels: {}, ...overrides };
}

/** Returns audited ingress traffic from `web` to port 5432 of `db`. */
export function denial(overrides: Partial<Denial> = {}): Denial {
  return {
    outcome: "audited",
    direction: "ingress",
    client: party("web"),
    server: party("db"),
    protocol: "tcp",
    port: 5432,
    clientAddress: "9.0.1.2",
    serverAddress: "9.0.2.2",
    policies: ["audit"],
    count: 1,
    lastSeen: 1000,
    ...overrides,
  };
}

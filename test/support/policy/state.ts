import type { PolicyState } from "../../../policy/api/policies.ts";

const COVERAGE = { responded: 1, incomplete: [] };
const REVIEW = { tests: [], warnings: [] };
const ENFORCEMENT = { revision: "", nodes: [] };

/** The policy feature's state for tests of the HTTP server and the metrics page. */
export const SAMPLE_POLICY_STATE: PolicyState = {
  observe: () => undefined,
  observeAudit: () => ({
    totals: { refused: { ingress: 3, egress: 0 }, audited: { ingress: 0, egress: 5 } },
    records: 2,
    fullSets: 0,
    truncated: [],
  }),
  policies: () => [],
  load: async () => ({
    audit: {
      listDenials: async () => ({ ...COVERAGE, total: 0, denials: [] }),
      suggest: async () => ({ ...COVERAGE, policies: [], omitted: [], failedTests: [] }),
    },
    list: async () => ({ ...ENFORCEMENT, policies: [] }),
    enforcement: () => ENFORCEMENT,
    change: async ({ dryRun }) => ({ ...REVIEW, dryRun, revision: "", changes: [] }),
    check: async () => ({ result: "allowed", paths: [], omitted: 0 }),
    review: async () => REVIEW,
  }),
};

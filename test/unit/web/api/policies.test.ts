import { expect } from "chai";
import type { ApiState } from "../../../../agent/http/state.ts";
import { POLICY_STATE, type PolicyState } from "../../../../policy/api/policies.ts";
import type { DenialEntry } from "../../../../policy/api/policy-audit.ts";
import { matchesFilter } from "../../../../policy/denials/denial.ts";
import { parsePolicy } from "../../../../policy/document.ts";
import { policiesView, policyView } from "../../../../web/api/policies.ts";
import { searchView } from "../../../../web/api/search.ts";
import { servicesView } from "../../../../web/api/services.ts";
import { workloadView } from "../../../../web/api/workload.ts";
import { workloadsView } from "../../../../web/api/workloads.ts";
import { ROOT } from "../../../support/agent/api-state.ts";
import { denial, party } from "../../../support/policy/denials.ts";
import { SAMPLE_POLICY_STATE } from "../../../support/policy/state.ts";
import { retry } from "../../../support/wait.ts";
import { PageCluster } from "../../../support/web/page-cluster.ts";

const query = (parameters: Record<string, string> = {}): URLSearchParams => new URLSearchParams(parameters);
const POLICIES = [
  {
    name: "basket",
    tasks: { service: "cart.marathon" },
    ingress: [{ from: [{ service: "storefront" }, { service: "*.ops" }, "nodes"], ports: "tcp/8081" }],
    egress: [],
  },
  { name: "unused", mode: "audit", tasks: { service: "nothing" }, ingress: [] },
].map((document) => parsePolicy(document));
const [CLIENT, SERVER] = [party("payments", { framework: "marathon" }), party("cart", { framework: "marathon" })];
const DENIAL = denial({ outcome: "refused", client: CLIENT, server: SERVER, policies: ["basket"], lastSeen: 5000 });
const BEHIND = { cause: "the node has not applied the current policies", remedy: "" };

const STATE: PolicyState = {
  ...SAMPLE_POLICY_STATE,
  policies: () => POLICIES,
  async load() {
    const sample = await SAMPLE_POLICY_STATE.load();
    const entry: DenialEntry = { ...DENIAL, lastSeen: new Date(5000).toISOString(), nodes: [], current: "allowed" };
    const incomplete = [{ id: "a1", name: "a1", state: "no-response", cause: "the node is unreachable" } as const];
    return {
      ...sample,
      enforcement: () => ({
        revision: "r",
        nodes: [{ id: "a2", name: "a2", state: "behind", revision: "", problem: BEHIND }],
      }),
      audit: {
        ...sample.audit,
        async listDenials(filter) {
          const denials = matchesFilter(DENIAL, filter, 5000) ? [entry] : [];
          return { responded: 1, incomplete, total: denials.length, denials };
        },
      },
    };
  },
};

describe("policies in the web UI", () => {
  let cluster: PageCluster;
  let state: ApiState;
  before(() => {
    cluster = new PageCluster({ nodes: 4, tasks: 9, vips: 3 });
    state = { ...cluster.state, ...POLICY_STATE.provide(() => STATE) };
  });
  after(() => cluster.stop());

  it("lists each with its selection and denials, and names the nodes that are missing or behind", () =>
    retry(async () => {
      const { rows, coverage } = await policiesView(state, query());
      expect(rows[0]).to.deep.equal({
        name: "basket",
        mode: "enforce",
        selector: "service: cart.marathon",
        ingress: "1 rule",
        egress: "closed",
        selected: 3,
        denials: { count: 1, lastAt: 5000 },
      });
      expect(rows[1])
        .to.include({ mode: "audit", selected: 0, egress: "unrestricted" })
        .and.not.have.property("denials");
      expect(coverage.gaps).to.deep.equal(["a1: the node is unreachable", `a2: ${BEHIND.cause}`]);
    }));

  it("links a policy to its peers, denials and workloads", async () => {
    const { policy, denials } = await policyView(state, query({ name: "basket" }));
    expect(policy?.rules[0]?.peers.map(({ link }) => link)).to.deep.equal([
      "tasks?search=storefront",
      undefined,
      "nodes",
    ]);
    expect(denials?.rows[0]).to.deep.include({
      client: { text: "payments.marathon", link: "tasks?search=payments.marathon" },
      outcome: "refused, now allowed",
    });
    await retry(async () => {
      const { rows } = await workloadsView(state, query({ policy: "basket" }));
      expect(rows.map(({ name }) => name)).to.deep.equal(["cart", "cart", "cart"]);
    });
    expect(await policyView(state, query({ name: "removed" }))).to.deep.equal({});
  });

  it("links a service and a workload to their policies, and a client to its denials", async () => {
    const { rows } = await servicesView(state, query());
    expect(rows.map(({ name, policies }) => [name, policies.map(({ link }) => link)])).to.deep.equal([
      ["cart", ["policies/basket"]],
      ["payments", []],
      ["storefront", []],
    ]);
    const inspect = async (service: string) => {
      const [row] = (await workloadsView(state, query({ service }))).rows;
      const { task } = await workloadView(state, query({ key: row?.key ?? "" }), ROOT);
      return [task?.policies.map(({ effect }) => effect), task?.denials?.total];
    };
    expect(await inspect("cart")).to.deep.equal([["restricts ingress and egress"], 1]);
    expect(await inspect("payments")).to.deep.equal([[], 1]);
    expect(await inspect("storefront")).to.deep.equal([[], 0]);
  });

  it("finds a policy by its name, selector and rules", async () => {
    for (const search of ["basket", "cart.marathon", "tcp/8081"]) {
      const { found } = await searchView(state, query({ search }));
      expect(
        found.map(({ link }) => link),
        search,
      ).to.include("policies/basket");
    }
  });

  it("does not load the policy engine in a cluster without policies", async () => {
    let loads = 0;
    const idle = { ...STATE, policies: () => [], load: () => Promise.reject(new Error(`load ${++loads}`)) };
    const view = await policiesView({ ...state, ...POLICY_STATE.provide(() => idle) }, query());
    expect([view.total, loads]).to.deep.equal([0, 0]);
  });
});

import { type ApiOptions, queryAgent } from "../../agent/cli/api-option.ts";
import { EXIT } from "../../agent/cli/app.ts";
import { UsageError } from "../../agent/cli/checked.ts";
import { show, table } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import { DEFAULT_NETWORK } from "../../cluster/allocation/network.ts";
import { parsePrefix } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import { readDocuments } from "../../lib/formats/document.ts";
import { runSliced } from "../../lib/scheduling/time-slice.ts";
import { formatCount } from "../../lib/text/count.ts";
import type { PolicyListBody, PolicyReview } from "../api/policies.ts";
import { unknownPolicyError } from "../change.ts";
import { parsePolicy } from "../document.ts";
import { DNS_ADDRESSES } from "../evaluate.ts";
import { formatPolicy, formatSelector, toDocument } from "../format.ts";
import type { Policy, Rule } from "../model.ts";
import { runTests } from "../tests.ts";
import { findWarnings } from "../warnings.ts";
import { EXAMPLE_HINT, EXAMPLE_POLICY } from "./example.ts";
import { readPolicyFiles, type SourcePolicy } from "./files.ts";
import { formatEnforcement } from "./nodes.ts";
import { formatEscapes, formatTestResults, formatWarnings, hasFailedTest, locateReview } from "./review.ts";
import { requestChange } from "./write.ts";

export interface TestOptions extends ApiOptions {
  readonly offline?: boolean;
}

export function printExample(app: App, isJson: boolean): void {
  const document = toDocument(parsePolicy(readDocuments(new TextEncoder().encode(EXAMPLE_POLICY))[0]?.value));
  show(app.out, isJson, document, () => EXAMPLE_POLICY.split("\n"));
}

export async function listPolicies(app: App, options: ApiOptions): Promise<void> {
  const body = (await queryAgent(app, options, "/v1/policies")) as PolicyListBody;
  show(app.out, options.json === true, body, () => {
    const rows = body.policies.map(({ document, selected }) => {
      const { name, mode, tasks, ingress, egress, tests } = parsePolicy(document);
      return [
        name,
        mode,
        `${selected}`,
        countRules(ingress),
        countRules(egress),
        `${tests.length}`,
        formatSelector(tasks),
      ];
    });
    const header = ["NAME", "MODE", "SELECTED", "INGRESS", "EGRESS", "TESTS", "TASKS"];
    return [
      ...(rows.length === 0 ? [] : [...table(header, rows, { right: ["SELECTED", "TESTS"], optional: ["TESTS"] }), ""]),
      ...formatEnforcement(body),
    ];
  });
}

function countRules(rules: readonly Rule[] | undefined): string {
  if (rules === undefined) return "-";
  return rules.length === 0 ? "closed" : formatCount(rules.length, "rule");
}

/** Prints documents that `policy apply` accepts. Without names, prints all policies. */
export async function showPolicies(app: App, options: ApiOptions, names: readonly string[]): Promise<void> {
  const { policies } = (await queryAgent(app, options, "/v1/policies")) as PolicyListBody;
  const stored = new Map(policies.map(({ document }) => [document.name, document]));
  const documents = [...new Set(names.length === 0 ? stored.keys() : names)].map((name) => {
    const document = stored.get(name);
    if (document === undefined) throw unknownPolicyError("show the policy", name, [...stored.keys()]);
    return document;
  });
  show(app.out, options.json === true, names.length === 1 ? documents[0] : documents, () =>
    documents.flatMap((document, index) => [...(index === 0 ? [] : ["---"]), ...formatPolicy(parsePolicy(document))]),
  );
}

export async function testPolicies(app: App, options: TestOptions, paths: readonly string[]): Promise<void> {
  const sources = readPolicyFiles(paths, app.out.note);
  const review = locateReview(await fetchReview(app, options, sources), sources);
  if (options.json !== true) for (const line of formatWarnings(review)) app.out.note(line);
  show(app.out, options.json === true, review, () => [
    ...(review.tests.length === 0 ? ["the policies have no tests"] : formatTestResults(review)),
    ...formatEscapes(review),
  ]);
  if (hasFailedTest(review) || review.escapes.length > 0) app.exitCode = EXIT.bad;
}

function fetchReview(
  app: App,
  options: TestOptions,
  sources: ReadonlyMap<string, SourcePolicy>,
): Promise<PolicyReview> {
  if (options.offline) return reviewOffline([...sources.values()].map(({ policy }) => policy));
  // A test needs no majority.
  if (sources.size > 0) return requestChange(app, options, sources, { dryRun: true, force: true });
  return queryAgent(app, options, "/v1/policy/tests") as Promise<PolicyReview>;
}

/** Without a cluster, tasks have addresses in the default overlays, and nodes have none. */
async function reviewOffline(policies: readonly Policy[]): Promise<PolicyReview> {
  if (policies.length === 0) {
    throw new UsageError("invalid", {
      tried: "test the policies",
      reason: "--offline needs at least one file",
      remedy: EXAMPLE_HINT,
    });
  }
  const networks = DEFAULT_NETWORK.overlays.map((overlay) => ({
    name: overlay.name,
    prefix: parsePrefix("subnet" in overlay ? overlay.subnet : overlay.subnet6),
  }));
  const topology = { networks, nodeAddresses: { client: [], server: [] }, dns: DNS_ADDRESSES };
  return {
    tests: await runSliced(runTests(policies, topology), systemClock),
    warnings: await runSliced(findWarnings(policies, policies), systemClock),
  };
}

import type { Config } from "../../agent/config/config.ts";
import type { TaskFact } from "../../facts/fact.ts";
import { FactView, type Snapshot } from "../../facts/view.ts";
import { createLabelTable } from "../../l7lb/agent/label-pool.ts";
import { readSavedDefinitions } from "../../l7lb/agent/marathon.ts";
import { listStandaloneProcesses } from "../../l7lb/agent/standalone/processes.ts";
import { simulateDeployment } from "../../l7lb/check/simulate.ts";
import { loadTable } from "../../l7lb/cli/check/apps.ts";
import { openTarget, SILENT_LOG, type Target } from "../../l7lb/cli/check/target.ts";
import { withTemporaryDirectory } from "../../l7lb/cli/l7-check.ts";
import { findBindAddress, isUnavailableById, selectServicesById } from "../../l7lb/marathon-lb/application-port.ts";
import type { LabelTable } from "../../l7lb/marathon-lb/table.ts";
import { memoWeak } from "../../lib/collections/memo.ts";
import type { UpgradeCheck, UpgradeContext } from "./check.ts";

const PLACEHOLDER_CREDENTIALS = "realm:user:$6$salt$hashOfThePassword";

export const l7PortCheck: UpgradeCheck = {
  name: "layer 7 access rules",
  change: "a port is closed if the load balancer cannot enforce a label that may restrict access",
  since: "0.3.0",
  stopsService: true,
  remedy:
    "change each application as described; old agents do not replicate multi-line frontend templates, " +
    "so upgrade the nodes of those tasks first, or set l7_marathon",
  async find(context) {
    const problems = (await loadTables(context)).flatMap((table) => [...table.problems()]);
    const lines = problems.flatMap(({ application, label, problem, remedy, isBlocked }) =>
      isBlocked ? `${application}: ${label} ${problem}; ${remedy}` : [],
    );
    return [...new Set(lines)];
  },
};

export const l7TemplateCheck: UpgradeCheck = {
  name: "layer 7 frontend templates",
  change: "with l7_templates on, the rules in frontend templates are enforced",
  since: "0.3.0",
  stopsService: false,
  remedy: "review these applications with `dcos-net l7 check`",
  async find(context) {
    const services = (await loadTables(context)).flatMap((table) => table.services());
    const affected = services.filter((each) => each.hostRules ?? each.applicationRules ?? each.frontend?.backendRules);
    return [...new Set(affected.map(({ application }) => application.name))];
  },
};

export const l7LabelCheck: UpgradeCheck = {
  name: "layer 7 access labels",
  change: "a misspelled access label or an invalid REDIRECT_TO_HTTPS value closes the port",
  since: "0.5.0",
  stopsService: true,
  remedy: "correct or remove each label; also look for names such as haproxy_0_auth, which old agents do not replicate",
  async find(context) {
    const problems = (await loadTables(context)).flatMap((table) => [...table.detailedProblems()]);
    const lines = problems.flatMap(({ application, label, problem, remedy, isMisspelled, isNote }) =>
      isMisspelled || (/^HAPROXY_\d+_REDIRECT_TO_HTTPS$/.test(label) && isNote === undefined)
        ? `${application}: ${label} ${problem}; ${remedy}`
        : [],
    );
    return [...new Set(lines)];
  },
};

export const l7ApplicationPortCheck: UpgradeCheck = {
  name: "layer 7 application ID port",
  change: "requests with X-Marathon-App-Id are subject to the restrictions of the application's other ports",
  since: "0.5.0",
  stopsService: false,
  remedy: "if clients reach these applications through port 9091, move the clients to a service port or a virtual IP",
  find: async (context) => [...new Set((await loadTables(context)).flatMap(listLimitsById))],
};

function listLimitsById(table: LabelTable): string[] {
  const { frontends, applicationRoutes = [] } = table.assembled().pool;
  if (!frontends.some(({ by }) => by === "application")) return [];
  return [...selectServicesById(table.services())].flatMap(([id, service]) => {
    if (isUnavailableById(service)) return `${id}: not served, because of its TLS settings or frontend rules`;
    const address = findBindAddress(service);
    const { redirectToHttps, rules = [] } = service.backend.http ?? {};
    const limits = [
      ...(applicationRoutes.some(({ host }) => host === id) ? ["served only for its own paths"] : []),
      ...(address === undefined ? [] : [`served only at ${address}`]),
      ...(redirectToHttps || rules.some((line) => line.includes("fe_name http application"))
        ? ["redirected to HTTPS"]
        : []),
    ];
    return limits.length === 0 ? [] : `${id}: ${limits.join(", ")}`;
  });
}

/** Builds the label pools that the agent and the running standalone load balancers will have after the upgrade. */
const loadTables = memoWeak(async (context: UpgradeContext): Promise<LabelTable[]> => {
  const { config, files } = context;
  const load = (own: Config, build: (target: Target) => LabelTable | Promise<LabelTable>): Promise<LabelTable> =>
    withTemporaryDirectory(async (directory) => {
      const redirected = { ...own, l7_ignore: config.l7_ignore, state_dir: directory };
      return build((await openTarget({ config: redirected, files, standalone: undefined })).target);
    });
  const tables = config.l7 === "on" ? [await load(config, (target) => buildAgentTable(context, target))] : [];
  for (const own of listStandaloneProcesses(config.run_dir)) {
    tables.push(await load(own, (target) => buildStandaloneTable(own, target)));
  }
  return tables;
});

async function buildAgentTable({ config, files, view, node }: UpgradeContext, target: Target): Promise<LabelTable> {
  const saved = config.l7_marathon === "" ? undefined : readSavedDefinitions(config, files, SILENT_LOG);
  const snapshot = await view();
  const table = createLabelTable({
    ...target,
    addresses: snapshot.nodes.get(node)?.fact.body.addresses ?? [],
    definitionOf: ({ framework, id }) => (framework === saved?.framework ? saved.definitions.get(id) : undefined),
  });
  table.begin(withPlaceholderCredentials(snapshot));
  return table;
}

/** A standalone load balancer saves its applications, but not their tasks. */
function buildStandaloneTable(config: Config, target: Target): LabelTable {
  const apps = [...readSavedDefinitions(config, target.files, SILENT_LOG).definitions]
    .filter(([, { instances }]) => instances > 0)
    .map(([id, { labels, servicePorts, checks }]) => ({ id, labels, ports: servicePorts, healthChecks: checks }));
  return loadTable(simulateDeployment(apps), target).table;
}

/** The API hides credentials. An invalid `AUTH` label would close the port before its templates are examined. */
function withPlaceholderCredentials(snapshot: Snapshot): Snapshot {
  const restore = (fact: TaskFact): TaskFact => {
    const { l7 } = fact.body;
    if (l7 === undefined) return fact;
    const entries = Object.entries(l7.values).map(([label, value]) => [
      label,
      /^HAPROXY_\d+_AUTH$/.test(label) ? PLACEHOLDER_CREDENTIALS : value,
    ]);
    return { ...fact, body: { ...fact.body, l7: { ...l7, values: Object.fromEntries(entries) } } };
  };
  const view = new FactView();
  view.apply([...snapshot.inventory.registrations.values()].map((fact) => ({ type: "put", fact: restore(fact) })));
  return { ...snapshot, inventory: view.snapshot().inventory };
}

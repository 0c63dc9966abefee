import { expect } from "chai";
import { FactView } from "../../../../facts/view.ts";
import { type MarathonApp, tasksOfApp } from "../../../../inventory/adapters/mesos/marathon-apps.ts";
import type { Task } from "../../../../inventory/task.ts";
import type { Definition } from "../../../../l7lb/marathon-lb/application.ts";
import { readDefinitions } from "../../../../l7lb/marathon-lb/definitions.ts";
import { LabelTable } from "../../../../l7lb/marathon-lb/table.ts";
import { taskFact } from "../../../support/cluster/facts.ts";
import {
  FAILING,
  healthChecks,
  IN_GRACE_PERIOD,
  marathonApp,
  marathonTask,
  PASSING,
  V1,
  V2,
} from "../../../support/l7lb/marathon-apps.ts";

const WAITING = "waiting for Marathon's health check";
const HTTP = healthChecks();
const DEPLOYING = { readinessChecks: [{ name: "ready" }], deployments: [{ id: "d" }], version: V2 };

interface Scene {
  /** Marathon's successive responses. */
  readonly reads: readonly (readonly MarathonApp[])[];
  /** The tasks that Mesos reports. Defaults to the tasks of the last response. */
  readonly mesos?: readonly MarathonApp[];
  /** Changes to the reported tasks, by port. Tasks of the owner `far` are on an unreachable node. */
  readonly facts?: Readonly<Record<number, Partial<Task> & { readonly owner?: string }>>;
  readonly isCurrent?: boolean;
  readonly deploying?: readonly string[];
  /** Selects the standalone load balancer, with or without `--health-check`. */
  readonly healthCheckOption?: boolean;
}

/** Returns each server's state: `up`, `prove`, `no-check` or the reason for weight 0. */
function statesOf({ reads, mesos, facts = {}, isCurrent = true, deploying, healthCheckOption }: Scene): string[] {
  let previous = new Map<string, Definition>();
  for (const apps of reads) previous = readDefinitions(apps, { previous, deploying: deploying && new Set(deploying) });
  const view = new FactView();
  for (const task of (mesos ?? reads.at(-1) ?? []).flatMap((app) => tasksOfApp(app, { keepsUnreachable: true }))) {
    const { owner = "near", ...more } = facts[task.agentPorts[0] ?? 0] ?? {};
    view.apply([{ type: "put", fact: taskFact(owner, { ...task, health: "unknown", ...more }) }]);
  }
  view.apply([{ type: "owner", owner: "far", liveness: "unreachable" }]);
  const options = { login: {}, assignedPorts: undefined, ownApplication: undefined, templates: {} };
  const table = new LabelTable({
    groups: ["external"],
    strict: false,
    addresses: [],
    standalone: healthCheckOption === undefined ? undefined : { ...options, requiresHealthResults: healthCheckOption },
    definitionOf: ({ id }) => previous.get(id),
    isMarathonCurrent: () => isCurrent,
    shared: () => ({ http: 80, https: 0, application: 0, reservedPorts: [], tls: undefined }),
    certificate: () => undefined,
  });
  table.begin(view.snapshot());
  const servers = table.services().flatMap(({ backend }) => backend.servers);
  return servers
    .toSorted((a, b) => a.port - b.port)
    .map(({ weight, reason = "", mustProve, options }) => {
      return weight === 0 ? reason : mustProve === true ? "prove" : (options ?? "up");
    });
}

function shop(results: readonly object[], more: object = HTTP): MarathonApp[] {
  const tasks = results.map((each, index) => marathonTask(index + 1, each));
  return [marathonApp(tasks, more)];
}

describe("task admission", () => {
  describe("health results", () => {
    const partial = { healthCheckResults: [{ alive: true }, { alive: false }] };
    const results = [PASSING, {}, IN_GRACE_PERIOD, FAILING, partial];

    for (const protocol of ["HTTP", "HTTPS", "TCP", "MESOS_HTTP", "MESOS_HTTPS", "MESOS_TCP", "COMMAND"]) {
      it(`are required for ${protocol}`, () => {
        const reads = [shop(results, healthChecks(protocol))];
        const expected = ["up", WAITING, WAITING, "failing Marathon's health check", "prove"];
        expect(statesOf({ reads })).to.deep.equal(expected);
        expect(statesOf({ reads, healthCheckOption: true })).to.deep.equal(expected);
      });
    }

    it("are replaced by HAProxy's check without --health-check", () => {
      const states = statesOf({ reads: [shop(results)], healthCheckOption: false });
      expect(states).to.deep.equal(["up", "prove", "prove", "prove", "prove"]);
    });

    it("stay in effect after an election deletes them", () => {
      const reads = [shop([PASSING, FAILING, {}]), shop([{}, { healthCheckResults: [] }, {}])];
      expect(statesOf({ reads })).to.deep.equal(["up", "failing Marathon's health check", WAITING]);
    });

    it("are awaited for a task that only Mesos has reported", () => {
      expect(statesOf({ reads: [shop([PASSING])], mesos: shop([{}, {}]) })).to.deep.equal(["up", WAITING]);
    });

    it("come from Mesos first if Mesos runs the check", () => {
      const facts = { 1: { health: "healthy" }, 2: { health: "unhealthy" } } as const;
      const reads = [shop([{}, PASSING], healthChecks("MESOS_HTTP"))];
      expect(statesOf({ reads, facts })).to.deep.equal(["up", "health check not passed"]);
    });

    it("are replaced by HAProxy's check for new tasks while Marathon is unreachable", () => {
      const scene = { reads: [shop([PASSING, FAILING, {}])], mesos: shop([{}, {}, {}, {}]), isCurrent: false };
      expect(statesOf(scene)).to.deep.equal(["up", "failing Marathon's health check", "prove", "prove"]);
      expect(statesOf({ reads: [shop([FAILING])], isCurrent: false })).to.deep.equal(["prove"]);
    });

    it("hold back the only task", () => {
      expect(statesOf({ reads: [shop([IN_GRACE_PERIOD])] })).to.deep.equal([WAITING]);
    });
  });

  describe("readiness results", () => {
    const latest = { ...PASSING, version: V2 };
    const deploy = (ready: boolean | undefined, more: object = {}) => {
      const readinessCheckResults = ready === undefined ? [] : [{ taskId: marathonTask(2).id, ready }];
      const versionInfo = { lastConfigChangeAt: V1 };
      return shop([PASSING, latest], { ...HTTP, ...DEPLOYING, versionInfo, readinessCheckResults, ...more });
    };

    it("are required for the tasks that a deployment starts", () => {
      expect(statesOf({ reads: [deploy(undefined)] })).to.deep.equal(["up", "waiting for Marathon's readiness check"]);
      expect(statesOf({ reads: [deploy(false)] })).to.deep.equal(["up", "not ready"]);
      expect(statesOf({ reads: [deploy(true)] })).to.deep.equal(["up", "up"]);
      expect(statesOf({ reads: [deploy(false)], healthCheckOption: false })).to.deep.equal(["up", "up"]);
    });

    it("stay in effect after an election deletes them", () => {
      expect(statesOf({ reads: [deploy(true), deploy(undefined)] })).to.deep.equal(["up", "up"]);
      expect(statesOf({ reads: [deploy(false), deploy(undefined)] })).to.deep.equal(["up", "not ready"]);
    });

    it("are not required after the application's deployment step", () => {
      expect(statesOf({ reads: [deploy(false), deploy(undefined, { deployments: [] })] })).to.deep.equal(["up", "up"]);
      expect(statesOf({ reads: [deploy(false), deploy(undefined)], deploying: ["/db"] })).to.deep.equal(["up", "up"]);
    });
  });

  describe("if Mesos reports the old task's stop before Marathon's result is read", () => {
    const reads = [shop([PASSING, IN_GRACE_PERIOD])];

    it("admits the new task at once", () => {
      expect(statesOf({ reads, facts: { 1: { state: "killing" } } })).to.deep.equal(["stopping", "up"]);
      expect(statesOf({ reads, facts: { 1: { state: "terminal" } } })).to.deep.equal(["up"]);
    });

    it("admits the new task even if its own Mesos report is late", () => {
      const facts = { 1: { state: "killing" }, 2: { health: "unhealthy" } } as const;
      for (const result of [{}, PASSING]) {
        const states = statesOf({ reads: [shop([PASSING, result], healthChecks("MESOS_HTTP"))], facts });
        expect(states).to.deep.equal(["stopping", "up"]);
      }
    });

    it("holds the new task back if another task remains, or if Marathon knows of the stop", () => {
      const facts = { 1: { state: "killing" } } as const;
      expect(statesOf({ reads: [shop([PASSING, {}, PASSING])], facts })).to.deep.equal(["stopping", WAITING, "up"]);
      expect(statesOf({ reads: [shop([{ ...PASSING, state: "TASK_KILLING" }, {}])] })).to.deep.equal([
        "stopping",
        WAITING,
      ]);
    });
  });

  it("uses unreachable tasks only if no other task is admitted", () => {
    const facts = { 1: { owner: "far" } };
    expect(statesOf({ reads: [shop([PASSING, PASSING])], facts })).to.deep.equal(["up"]);
    expect(statesOf({ reads: [shop([PASSING, {}])], facts })).to.deep.equal(["up", WAITING]);
    const unreachable = { ...PASSING, state: "TASK_UNREACHABLE" };
    const standalone = (other: object) => statesOf({ reads: [shop([unreachable, other])], healthCheckOption: true });
    expect(standalone(PASSING)).to.deep.equal(["node unreachable", "up"]);
    expect(standalone({})).to.deep.equal(["up", WAITING]);
  });

  describe("a new application version", () => {
    const next = (checks: object, old: object = PASSING) =>
      shop([old, { ...PASSING, version: V2 }], { ...checks, version: V2, versionInfo: { lastConfigChangeAt: V2 } });
    const changed = healthChecks("HTTP", "/ready");

    it("does not apply a changed check to old tasks", () => {
      expect(statesOf({ reads: [shop([PASSING]), next(changed)] })).to.deep.equal(["no-check", "up"]);
      expect(statesOf({ reads: [next(changed)] })).to.deep.equal(["no-check", "up"]);
      expect(statesOf({ reads: [shop([{}], {}), next(changed, {})] })).to.deep.equal(["no-check", "up"]);
    });

    it("uses Marathon's results for those old tasks even without --health-check", () => {
      const states = statesOf({ reads: [shop([PASSING]), next(changed, FAILING)], healthCheckOption: false });
      expect(states).to.deep.equal(["failing Marathon's health check", "up"]);
    });

    it("keeps checking old tasks if the check is unchanged", () => {
      expect(statesOf({ reads: [shop([PASSING]), next(HTTP)] })).to.deep.equal(["up", "up"]);
    });
  });

  describe("a blue-green deployment", () => {
    const REPLACED = "replaced in a blue-green deployment";
    const color = (name: string, startedAt: string, results: Readonly<Record<number, object>>, more: object) => {
      const labels = {
        ...marathonApp([]).labels,
        HAPROXY_DEPLOYMENT_GROUP: "shop",
        HAPROXY_DEPLOYMENT_STARTED_AT: startedAt,
        HAPROXY_DEPLOYMENT_TARGET_INSTANCES: "2",
        HAPROXY_DEPLOYMENT_NEW_INSTANCES: "0",
      };
      const tasks = Object.entries(results).map(([port, result]) => marathonTask(Number(port), result, name));
      return marathonApp(tasks, { id: `/${name}`, labels, ...HTTP, ...more });
    };
    const withGreen = (result: object, more: object = {}) => [
      [color("blue", V1, { 1: PASSING, 2: PASSING }, {}), color("green", V2, { 3: result }, more)],
    ];

    it("drains an old task only for a healthy and ready new task", () => {
      const unready = { readinessCheckResults: [{ taskId: marathonTask(3, {}, "green").id, ready: false }] };
      expect(statesOf({ reads: withGreen({}) })).to.deep.equal(["up", "up", WAITING]);
      expect(statesOf({ reads: withGreen({}), healthCheckOption: false })).to.deep.equal(["up", "up", "prove"]);
      expect(statesOf({ reads: withGreen(PASSING, unready) })).to.deep.equal(["up", "up", "not ready"]);
      expect(statesOf({ reads: withGreen(PASSING) })).to.deep.equal([REPLACED, "up", "up"]);
    });

    it("does not apply the old application's check to new tasks with another check", () => {
      const reads = withGreen(PASSING, healthChecks("HTTP", "/ready"));
      expect(statesOf({ reads })).to.deep.equal([REPLACED, "up", "no-check"]);
    });
  });
});

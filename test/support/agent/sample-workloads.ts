import type { Fact, WorkloadFact } from "../../../facts/fact.ts";
import { COMPOSE_PROJECT, COMPOSE_SERVICE } from "../../../inventory/identity.ts";
import type { Task } from "../../../inventory/task.ts";
import { endpointFact, withContainer } from "../cluster/endpoints.ts";
import { nodeFact, sampleTask, taskFact } from "../cluster/facts.ts";
import { composeTask } from "../services/tasks.ts";
import { type SampleState, sampleState } from "./api-state.ts";
import { type Outcome, runCommand } from "./command-line.ts";
import { sampleApi } from "./sample-api.ts";

export const API_ID = "c0ffee".padEnd(64, "1");

/** The registration of the labeled Compose container `shop-api-1`. */
export const API_TASK: Task = sampleTask({
  id: API_ID,
  name: "shop-api-1",
  framework: { id: "docker.n2.docker", name: "docker" },
  agent: { id: "n2", addresses: ["10.0.0.2"] },
  addresses: [{ address: "9.0.1.9", network: "dcos" }],
  runtime: "docker",
  health: "healthy",
  ports: [{ protocol: "tcp", host: 8080, container: 80, vips: ["/api:80"] }],
  identity: { labels: { [COMPOSE_PROJECT]: "shop", [COMPOSE_SERVICE]: "api" } },
  l7: { values: { HAPROXY_0_VHOST: "api.example", HAPROXY_0_AUTH: "realm:user:$6$salt$secret" } },
});

/** Returns the registration of a Compose container. `qualified` is `SERVICE.PROJECT`. */
export function composeReplica(
  node: string,
  name: string,
  qualified: string,
  address: string,
  labels: Readonly<Record<string, string>> = {},
): WorkloadFact {
  const [service = "", project = ""] = qualified.split(".");
  const container = { name, address, agent: { id: node, addresses: [] } };
  return taskFact(node, composeTask(project, service, { VIP_0: "/front:80", ...labels }, container));
}

export interface SampleWorkloads {
  readonly sample: () => SampleState;
  readonly port: () => number;
  /** Runs a command against the sample's API. */
  readonly run: (...args: string[]) => Promise<Outcome>;
}

/** Serves a Mesos task and two Compose projects on the nodes `m1` and `n2`, for each test of the calling suite. */
export function useSampleWorkloads(): SampleWorkloads {
  let sample: SampleState;
  let api: Awaited<ReturnType<typeof sampleApi>>;
  beforeEach(async () => {
    sample = sampleState();
    sample.learn(
      nodeFact("n2"),
      taskFact("m1", sampleTask()),
      taskFact("n2", API_TASK),
      composeFact("m1", "shop-web-1", "9.0.0.2"),
      composeFact("n2", "shop-web-2", "9.0.1.2"),
      composeFact("n2", "shop-db-1", "9.0.1.3"),
      composeFact("n2", "blog-db-1", "9.0.1.4"),
    );
    api = await sampleApi(sample.state);
  });
  afterEach(() => api.stop());
  return {
    sample: () => sample,
    port: () => api.port,
    run: (...args) => runCommand([...args, "--api", `127.0.0.1:${api.port}`]),
  };
}

/** `name` has the form `PROJECT-SERVICE-NUMBER`. */
function composeFact(owner: string, name: string, address: string): Fact {
  const [project = "", service = ""] = name.split("-");
  const fact = endpointFact(owner, name, { overlay: "dcos", network: `${project}_default`, addresses: [address] });
  const identity = { labels: { [COMPOSE_PROJECT]: project, [COMPOSE_SERVICE]: service } };
  return withContainer(fact, { identity });
}

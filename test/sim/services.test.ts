import { expect } from "chai";
import type { Task } from "../../inventory/task.ts";
import { listRefusedClaims } from "../../services/claims/api/claims.ts";
import { RESERVATION_MS } from "../../services/claims/recorder.ts";
import { byLevel } from "../support/level.ts";
import { seededRandom } from "../support/random.ts";
import { SEED } from "../support/seed.ts";
import { TableCluster, type TableNode } from "../support/services/cluster.ts";
import {
  type Deployment,
  HASHES,
  labelsOf,
  Model,
  nameContainer,
  type Request,
  RUNTIMES,
  type Step,
} from "../support/services/model.ts";
import { composeLabels, dockerTasks, nomadTasks, podmanTasks } from "../support/services/tasks.ts";

const NODES = 3;
const STEPS = 30;
const RUNS = Number(process.env["SERVICE_RUNS"] ?? byLevel(12, 1000));

/** Runs the model's containers as tasks of a {@link TableCluster}. */
class World {
  readonly cluster = new TableCluster(NODES);
  /** The answer of the container at each address. */
  readonly #answers = new Map<string, string>();
  readonly #addresses = new Map<Deployment, string[]>();

  apply(step: Step): void {
    const { cluster } = this;
    if (step.do === "deploy") {
      if (step.old) cluster.stop(step.old.node, ...this.#buildTasks(step.old, false));
      if (step.next) cluster.start(step.next.node, ...this.#buildTasks(step.next, false));
    } else if (step.do === "run once") cluster.start(step.deployment.node, ...this.#buildOneOff(step.deployment));
    else if (step.do === "restart") cluster.restart(step.node);
    else if (step.do === "bind") cluster.bind(step.target, step.group);
    else if (step.do === "wait") cluster.wait(RESERVATION_MS);
    else cluster.start(step.deployment.node, ...this.#buildTasks(step.deployment, step.do === "pause"));
  }

  send(node: TableNode, request: Request): string[] {
    return listReceivers(node, request).map((address) => this.#answers.get(address) ?? address);
  }

  #allocate(answer: string): string {
    const address = `9.0.0.${this.#answers.size + 1}`;
    this.#answers.set(address, answer);
    return address;
  }

  #buildTasks(deployment: Deployment, isPaused: boolean): Task[] {
    const { id, runtime, project, service, node, replicas } = deployment;
    const allocate = () => Array.from({ length: replicas }, (_, replica) => this.#allocate(`${id} ${replica}`));
    return this.#addresses.getOrInsertComputed(deployment, allocate).flatMap((address, replica) => {
      const [name, labels] = [nameContainer(deployment, replica), labelsOf(deployment)];
      const container = { name, address, labels, isPaused, agent: agentOf(node) };
      if (runtime === "nomad") return nomadTasks(project, { ...container, name: service });
      if (runtime === "podman") return podmanTasks(container);
      const own = runtime === "compose" ? composeLabels(project, service) : {};
      return dockerTasks({ ...container, labels: { ...labels, ...own } });
    });
  }

  #buildOneOff(deployment: Deployment): Task[] {
    const labels = { ...labelsOf(deployment), ...composeLabels(deployment.project, deployment.service, true) };
    return dockerTasks({ name: "backup", address: this.#allocate("one-off"), labels, agent: agentOf(deployment.node) });
  }
}

function agentOf(node: number): Task["agent"] {
  return { id: `n${node}`, addresses: [`10.0.0.${node + 1}`] };
}

function listReceivers(node: TableNode, request: Request): string[] {
  if (request.to === "host")
    return node.route(request.host, request.path, request.password && HASHES[request.password]);
  if (request.to === "port") return node.connect(request.port);
  return request.to === "vip" ? node.balance(request.name) : node.resolve(request.name);
}

/** Every printed command must work without `--force`, and take only the refused claim from other services. */
function checkRemedies(cluster: TableCluster): void {
  for (const { kind, title, remedy } of listRefusedClaims(cluster.claims, true)) {
    // Each check visits all claims, and the other kinds of claims do not overlap.
    if (kind !== "route") continue;
    for (const command of cluster.readCommands(remedy))
      for (const loss of cluster.preview(...command)) expect(loss.split(" loses the ")[1], remedy).to.equal(title);
  }
}

describe("services of several projects and runtimes", () => {
  it("reach only ready replicas of each claim's owner, under their access rules, and reach them all", () => {
    for (let run = 0; run < RUNS; run++) {
      const model = new Model({
        random: seededRandom(SEED + run),
        runtimes: RUNTIMES,
        nodes: NODES,
        run,
        canWait: true,
      });
      const [world, steps] = [new World(), [] as Step[]];
      try {
        while (steps.length < STEPS) {
          steps.push(model.next());
          world.apply(steps.at(-1) as Step);
          checkRemedies(world.cluster);
          for (const requests of model.listRequests()) {
            const [first, ...others] = world.cluster.nodes.map((node) =>
              requests.map((each) => world.send(node, each)),
            );
            model.check(requests, first ?? []);
            for (const answers of others)
              expect(answers, `all nodes' ${JSON.stringify(requests[0])}`).to.deep.equal(first);
          }
        }
      } catch (cause) {
        const history = steps.map((step) => JSON.stringify(step)).join("\n");
        throw new Error(`SEED=${SEED + run}: ${(cause as Error).message}\n${history}`, { cause });
      }
    }
  });
});

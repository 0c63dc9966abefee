import type { TaskFact } from "../../facts/fact.ts";
import { reachViaContainer, reachViaNode } from "../../facts/reach.ts";
import type { Task, TaskPort } from "../../facts/task.ts";
import { ShapeError } from "../../lib/shape.ts";
import { applicationOf, listTaskPorts, selectEndpoint } from "../marathon-lb/application.ts";
import type { Server } from "../pool.ts";
import type { EndpointDocument, ServiceDocument } from "./document.ts";

/** Selects the tasks and endpoints for one service in a pool definition. */
export interface Matcher {
  /** Set if the service is a static address or hostname instead of tasks. */
  readonly fixed?: { readonly address: string; readonly port: number; readonly weight: number };
  /** Returns one server per selected port, or an empty list if the task does not match. */
  readonly serversOf: (fact: TaskFact, isLocal: boolean) => Omit<Server, "weight">[];
  /** The weight of each server that is not draining. */
  readonly weight: number;
}

/** Throws a ShapeError with the path of the invalid field. */
export function compileMatcher({ marathon, mesos, endpoint = {} }: ServiceDocument): Matcher {
  const weight = parseWeight(endpoint.miscStr);
  if (endpoint.type === "ADDRESS") {
    const { address = "", port = -1 } = endpoint;
    if (!/^[\w.:-]{1,253}$/.test(address))
      throw new ShapeError("endpoint.address", "expected an IP address or hostname");
    if (port < 1) throw new ShapeError("endpoint.port", "a port is required");
    return { fixed: { address, port, weight }, serversOf: () => [], weight };
  }
  const tests = [
    ...compileSelector("marathon", marathon ?? {}, {
      serviceID: (task) => (isMarathon(task) ? applicationOf(task).id : undefined),
      containerName: parseContainerName,
    }),
    ...compileSelector("mesos", mesos ?? {}, {
      frameworkName: ({ framework }) => framework.name,
      frameworkID: ({ framework }) => framework.id,
      taskName: ({ name }) => name,
      taskID: ({ id }) => id,
    }),
  ];
  if (tests.length === 0) throw new ShapeError("marathon", "a marathon or mesos task selector is required");
  return {
    weight,
    serversOf(fact, isLocal) {
      if (!tests.every((test) => test(fact.body))) return [];
      return selectPorts(fact.body, endpoint).flatMap((port) => buildServer(fact, port, endpoint, isLocal) ?? []);
    },
  };
}

type FieldReader = (task: Task) => string | undefined;

/** Builds an exact match for each field, and a regular expression match for its `Pattern` variant. */
function compileSelector(
  at: string,
  selector: Readonly<Partial<Record<string, string>>>,
  readers: Readonly<Record<string, FieldReader>>,
): ((task: Task) => boolean)[] {
  return Object.entries(readers).flatMap(([field, read]) => {
    const [exact, pattern] = [selector[field], selector[`${field}Pattern`]];
    const plain = field === "serviceID" && exact !== undefined ? `/${exact.replace(/^\/+/, "")}` : exact;
    const expression = pattern ? compilePattern(`${at}.${field}Pattern`, pattern) : undefined;
    return [
      ...(plain ? [(task: Task) => read(task) === plain] : []),
      ...(expression ? [(task: Task) => expression.test(read(task) ?? "")] : []),
    ];
  });
}

function compilePattern(at: string, pattern: string): RegExp {
  try {
    return new RegExp(pattern);
  } catch {
    throw new ShapeError(at, `${JSON.stringify(pattern.slice(0, 80))} is not a valid regular expression`);
  }
}

function isMarathon({ framework }: Task): boolean {
  return framework.name.startsWith("marathon");
}

/** Extracts the container name from a pod task ID: `pod.instance-<uuid>.<container>`. */
function parseContainerName({ id }: Task): string | undefined {
  return /\.instance-[0-9a-f-]{36}\.([^.]+)$/.exec(id)?.[1];
}

function selectPorts(task: Task, { port = -1, portName, allPorts }: EndpointDocument): TaskPort[] {
  const ports = listTaskPorts(task).flatMap((each) => (each?.protocol === "tcp" ? [each] : []));
  if (allPorts === true) return ports;
  if (portName) return ports.filter(({ name }) => name === portName);
  if (port < 1) return ports.slice(0, 1);
  const known = ports.find(({ host, container }) => host === port || container === port);
  return [known ?? { protocol: "tcp", host: port, container: port, vips: [] }];
}

function buildServer(fact: TaskFact, port: TaskPort, { type }: EndpointDocument, isLocal: boolean) {
  const { body } = fact;
  const reach =
    type === "AGENT_IP" ? reachViaNode(body) : type === "CONTAINER_IP" ? reachViaContainer(body) : undefined;
  if (reach === undefined) {
    const endpoint = selectEndpoint(fact, port, isLocal);
    return endpoint && { ...endpoint, task: body.id };
  }
  const [[ip], number] = [reach.addresses, reach.portOf(port)];
  return ip === undefined || number === undefined ? undefined : { ip, port: number, task: body.id };
}

/** Edge-LB accepts any HAProxy server option in `miscStr`. dcos-net supports only the most common option, `weight`. */
function parseWeight(text = ""): number {
  const [, digits] = /^\s*weight\s+(\d{1,3})\s*$/.exec(text) ?? [];
  if (text.trim() === "") return 1;
  if (digits !== undefined && Number(digits) <= 256) return Number(digits);
  throw new ShapeError(
    "endpoint.miscStr",
    `${JSON.stringify(text.slice(0, 80))} is not supported; specify only a weight, such as "weight 20"`,
  );
}

import { explainUnprotected, type Route } from "../../inventory/reach.ts";
import type { RegisteredTask, Task, TaskPort } from "../../inventory/task.ts";
import { declaredName, ownsName } from "../../inventory/task-names.ts";
import { formatIp, tryParseIp } from "../../lib/address.ts";
import { ShapeError } from "../../lib/formats/shape.ts";
import { applicationOf, listTaskPorts, selectEndpoint } from "../marathon-lb/application.ts";
import type { Server, Target } from "../pool.ts";
import type { EndpointDocument, ServiceDocument } from "./document.ts";
import { compilePattern } from "./pattern.ts";
import type { Report } from "./remark.ts";
import { compileServerSettings, type ServerSettings } from "./server-settings.ts";

/** Selects the tasks and endpoints for one service in a pool definition. */
export interface Matcher extends ServerSettings {
  /** Set if the service is a static address or hostname instead of tasks. */
  readonly fixed?: Pick<Target, "host" | "port">;
  /** Returns one server per selected port, or an empty list if the task does not match. */
  readonly serversOf: (fact: RegisteredTask, isLocal: boolean) => Omit<Server, "weight">[];
  /** Returns the reason if the task matches, but the required encryption keeps it from being a server. */
  readonly findUnprotected?: (fact: RegisteredTask) => ReturnType<typeof explainUnprotected>;
}

/**
 * Throws a ShapeError with the path of the invalid field. Returns undefined if the service must get no traffic.
 * `report` receives paths relative to the endpoint.
 */
export function compileMatcher(service: ServiceDocument, isTrusted: boolean, report: Report): Matcher | undefined {
  const { endpoint = {} } = service;
  const selection = selectsAddress(service) ? compileAddress(endpoint) : compileTaskSelection(service);
  reportUnusedFields(service, report);
  const settings = compileServerSettings(endpoint, isTrusted, report);
  return settings && { ...settings, ...selection };
}

/** The type is optional if an address is the only selector. */
function selectsAddress(service: ServiceDocument): boolean {
  const { type, address } = service.endpoint ?? {};
  return type === "ADDRESS" || (Boolean(address) && !hasSelector(service));
}

function hasSelector({ marathon, mesos }: ServiceDocument): boolean {
  return Object.values({ ...marathon, ...mesos }).some(Boolean);
}

function reportUnusedFields(service: ServiceDocument, report: Report): void {
  const { address, port = -1, portName, allPorts } = service.endpoint ?? {};
  if (selectsAddress(service)) {
    if (hasSelector(service) || portName || allPorts)
      report("note", "address", "replaces the service's task and port selectors");
    return;
  }
  if (address) report("warning", "address", "has no effect with this type", "set the type to ADDRESS");
  if ([allPorts, portName, port > 0].filter(Boolean).length > 1)
    report("warning", "", "selects ports in several ways; allPorts overrides portName, and portName overrides port");
}

function compileAddress({ address = "", port = -1 }: EndpointDocument): Pick<Matcher, "fixed" | "serversOf"> {
  if (!/^[\w.:-]{1,253}$/.test(address)) throw new ShapeError("endpoint.address", "expected an IP address or hostname");
  if (port < 1) throw new ShapeError("endpoint.port", "a port is required");
  const ip = tryParseIp(address);
  return { fixed: { host: ip === undefined ? address : formatIp(ip), port }, serversOf: () => [] };
}

function compileTaskSelection({
  marathon,
  mesos,
  endpoint = {},
}: ServiceDocument): Pick<Matcher, "serversOf" | "findUnprotected"> {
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
  const usesName = Boolean(mesos?.taskName || mesos?.taskNamePattern);
  const listPorts = (fact: RegisteredTask): TaskPort[] => {
    const isMatch = (!usesName || ownsName(fact, declaredName(fact.body))) && tests.every((test) => test(fact.body));
    return isMatch ? selectPorts(fact.body, endpoint) : [];
  };
  return {
    serversOf: (fact, isLocal) => listPorts(fact).flatMap((port) => buildServer(fact, port, endpoint, isLocal) ?? []),
    findUnprotected: (fact) =>
      listPorts(fact).flatMap((port) => explainUnprotected(fact.body, port, chooseRoute(endpoint, false)) ?? [])[0],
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
    const plain = field === "serviceID" && exact ? `/${exact.replace(/^\/+/, "")}` : exact;
    const expression = pattern ? compilePattern(`${at}.${field}Pattern`, pattern) : undefined;
    return [
      ...(plain ? [(task: Task) => read(task) === plain] : []),
      ...(expression ? [(task: Task) => expression.test(read(task) ?? "")] : []),
    ];
  });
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

function chooseRoute({ type }: EndpointDocument, isLocal: boolean): Route {
  return type === "AGENT_IP" ? "node" : type === "CONTAINER_IP" ? "container" : { isOwn: isLocal };
}

function buildServer(fact: RegisteredTask, port: TaskPort, document: EndpointDocument, isLocal: boolean) {
  const endpoint = selectEndpoint(fact, port, chooseRoute(document, isLocal));
  return endpoint && { ...endpoint, task: fact.body.id };
}

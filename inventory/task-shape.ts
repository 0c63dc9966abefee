import {
  flag,
  integer,
  interned,
  ipText,
  list,
  maybe,
  object,
  oneOf,
  type Parser,
  ShapeError,
  text,
  textSet,
} from "../lib/formats/shape.ts";
import { identityShape } from "./identity.ts";
import { l7Labels } from "./l7-labels.ts";
import { LIMIT } from "./limit.ts";
import type {
  Discovery,
  DiscoveryPort,
  Framework,
  PortBalance,
  Protocol,
  Task,
  TaskAddress,
  TaskAgent,
  TaskPort,
} from "./task.ts";
import { shareTaskFields } from "./task-sharing.ts";

/** A transport port number. Rejects 0, which means no port. */
export const portNumber = integer(1, 65_535);
export const protocol: Parser<Protocol> = oneOf("tcp", "udp", "sctp");
export const label = text(LIMIT.text);

const framework = interned(object<Framework>({ id: label, name: label }));
const agent = interned(object<TaskAgent>({ id: label, addresses: list(ipText, LIMIT.addresses) }));
const address = object<Pick<TaskAddress, "address" | "network">>({ address: ipText, network: maybe(interned(label)) });

const discoveryPort = object<DiscoveryPort>({
  protocol,
  number: portNumber,
  scope: oneOf("host", "container"),
  name: maybe(label),
  network: maybe(label),
});

const discovery = object<Discovery>({
  name: maybe(text(LIMIT.text, 0)),
  visibility: oneOf("framework", "cluster", "external"),
  ports: list(discoveryPort, LIMIT.ports),
});

const word = text(LIMIT.word, 0);

const portFields = object<TaskPort>({
  protocol,
  host: maybe(portNumber),
  container: maybe(portNumber),
  name: maybe(interned(label)),
  vips: textSet(label, LIMIT.vips),
  balance: maybe(
    interned(
      object<PortBalance>({
        scheduler: maybe(word),
        affinity: maybe(word),
        weight: maybe(word),
        shared: maybe(word),
        isImplied: maybe(flag),
      }),
    ),
  ),
});

const port: Parser<TaskPort> = (value, at) => {
  const found = portFields(value, at);
  if (found.host === undefined && found.container === undefined)
    throw new ShapeError(at, "has neither a host port nor a container port");
  return found;
};

const taskFields = object<Omit<Task, "unprotected">>({
  id: label,
  framework,
  name: label,
  discovery: maybe(interned(discovery)),
  agent,
  addresses: list(address, LIMIT.addresses),
  mode: oneOf("host", "bridge", "container"),
  runtime: oneOf("mesos", "docker", "other"),
  ports: interned(list(port, LIMIT.ports)),
  agentPorts: list(portNumber, LIMIT.agentPorts),
  l7: maybe(l7Labels),
  identity: maybe(identityShape),
  executor: maybe(label),
  state: oneOf("preparing", "running", "killing", "terminal"),
  health: oneOf("healthy", "unhealthy", "unknown"),
  observer: oneOf("node", "master"),
  at: maybe(integer(0, Number.MAX_SAFE_INTEGER)),
});

/** Validates an untrusted task and returns its canonical form: fixed field order, canonical addresses, sorted sets. */
export const taskShape: Parser<Task> = (value, at) => shareTaskFields(taskFields(value, at));

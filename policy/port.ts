import { type Path, PolicyError, quote, readText } from "./fields.ts";
import type { PolicyProtocol, PortRule, SubjectPort } from "./model.ts";

const PROTOCOLS: readonly PolicyProtocol[] = ["tcp", "udp", "sctp"];
const MAX_PORT = 65_535;
const FORMS = "write tcp, tcp/80, tcp/8000-8099 or tcp/NAME, with the protocol tcp, udp or sctp";

/** The destination of one connection: a port number, the name of a server's port, or ICMP. */
export type ProbedPort =
  | { readonly protocol: PolicyProtocol | "icmp"; readonly port: number }
  | { readonly protocol: PolicyProtocol; readonly name: string };

export function readPortRule(value: unknown, path: Path): PortRule {
  if (typeof value === "object" && value !== null) throw new PolicyError(path, `not a port; ${FORMS}`);
  const text = readText(value, path);
  const [, prefix = "", rest] = /^([^/]*)(?:\/(.*))?$/s.exec(text) ?? [];
  const protocol = PROTOCOLS.find((each) => each === prefix.toLowerCase());
  if (protocol === undefined) throw new PolicyError(path, `${quote(text)} is not a port; ${suggestPort(text)}`);
  if (rest === undefined) return { kind: "range", protocol, first: 0, last: MAX_PORT };
  const [, from, to = from] = /^(\d+)(?:-(\d+))?$/.exec(rest) ?? [];
  if (from === undefined) {
    if (/^(?=.*[A-Za-z])\w[\w.-]*$/.test(rest)) return { kind: "name", protocol, name: rest };
    throw new PolicyError(path, `${quote(text)} is not a port; ${FORMS}`);
  }
  const [first, last] = [Number(from), Number(to)];
  if (first < 1 || last > MAX_PORT) throw new PolicyError(path, `${quote(text)} is not within 1 to ${MAX_PORT}`);
  if (first > last) throw new PolicyError(path, `the range ${quote(text)} ends before it starts`);
  return { kind: "range", protocol, first, last };
}

function suggestPort(text: string): string {
  const [, ports, protocol = "tcp"] = /^(\d+(?:-\d+)?)(?:\/(tcp|udp|sctp))?$/i.exec(text) ?? [];
  if (ports !== undefined) return `write the protocol first: ${protocol.toLowerCase()}/${ports}`;
  return /^icmp/i.test(text) ? "only a rule without ports allows ICMP" : FORMS;
}

export function formatPortRule(rule: PortRule): string {
  if (rule.kind === "name") return `${rule.protocol}/${rule.name}`;
  if (rule.first === 0) return rule.protocol;
  return `${rule.protocol}/${rule.first === rule.last ? rule.first : `${rule.first}-${rule.last}`}`;
}

export function readProbedPort(value: unknown, path: Path): ProbedPort {
  if (typeof value === "string" && value.toLowerCase() === "icmp") return { protocol: "icmp", port: 0 };
  const rule = readPortRule(value, path);
  if (rule.kind === "name") return { protocol: rule.protocol, name: rule.name };
  if (rule.first === rule.last) return { protocol: rule.protocol, port: rule.first };
  throw new PolicyError(path, `expected a single port, such as ${rule.protocol}/80, or icmp`);
}

export function formatProbedPort(port: ProbedPort): string {
  return port.protocol === "icmp" ? "icmp" : `${port.protocol}/${"name" in port ? port.name : port.port}`;
}

/** Returns the port's number, or undefined if the server has no port of that name. */
export function resolvePort(port: ProbedPort, ports: readonly SubjectPort[]): number | undefined {
  if (!("name" in port)) return port.port;
  return ports.find(({ name, protocol }) => name === port.name && protocol === port.protocol)?.container;
}

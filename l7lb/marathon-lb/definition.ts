import { readField } from "../../lib/shape.ts";
import type { DefinedCheck, Definition } from "./application.ts";

/**
 * Parses an application from `GET /v2/apps` of Marathon 1.0 or later. Returns undefined if it has no ID. Malformed
 * fields are treated as missing.
 */
export function readDefinition(app: unknown): { readonly id: string; readonly definition: Definition } | undefined {
  const id = asString(readField(app, "id"));
  if (id === undefined) return undefined;
  const version = readField(readField(app, "versionInfo"), "lastScalingAt");
  const scaledAt = Date.parse(asString(version) ?? "");
  return {
    id,
    definition: {
      servicePorts: readServicePorts(app),
      checks: asArray(readField(app, "healthChecks")).map(readCheck),
      labels: asStringMap(readField(app, "labels")),
      instances: asUnsigned(readField(app, "instances")) ?? 0,
      scaledAt: Number.isNaN(scaledAt) ? 0 : scaledAt,
    },
  };
}

/** With container networking, each port mapping has a `servicePort`. Otherwise the defined port is the service port. */
function readServicePorts(app: unknown): number[] {
  const container = readField(app, "container");
  const docker = readField(container, "docker");
  const mappings = [readField(docker, "portMappings"), readField(container, "portMappings")].map(asArray);
  const mapped = mappings.find((list) => list.length > 0) ?? [];
  if (!isHostMode(app, docker) && mapped.length > 0) {
    return mapped.map((mapping) => asPort(readField(mapping, "servicePort")) ?? 0);
  }
  const definitions = asArray(readField(app, "portDefinitions"));
  if (definitions.length > 0) return definitions.map((definition) => asPort(readField(definition, "port")) ?? 0);
  return asArray(readField(app, "ports")).map((port) => asPort(port) ?? 0);
}

function isHostMode(app: unknown, docker: unknown): boolean {
  const networks = asArray(readField(app, "networks"));
  if (networks.length > 0) return networks.every((network) => readField(network, "mode") === "host");
  const network = asString(readField(docker, "network"));
  return network === undefined || network === "HOST";
}

function readCheck(check: unknown): DefinedCheck {
  const port = asPort(readField(check, "port"));
  const index = asUnsigned(readField(check, "portIndex"));
  const path = asString(readField(check, "path"));
  return {
    protocol: asString(readField(check, "protocol")) ?? "HTTP",
    path: path !== undefined && /^\/[!-~]*$/.test(path) ? path : undefined,
    portIndex: index,
    port,
    intervalSeconds: readSeconds(readField(check, "intervalSeconds"), 60),
    timeoutSeconds: readSeconds(readField(check, "timeoutSeconds"), 20),
    maxConsecutiveFailures: Math.min(asUnsigned(readField(check, "maxConsecutiveFailures")) ?? 3, 1000),
  };
}

function readSeconds(value: unknown, fallback: number): number {
  return Math.min(Math.max(asUnsigned(value) ?? fallback, 1), 86_400);
}

function asPort(value: unknown): number | undefined {
  const port = asUnsigned(value);
  return port !== undefined && port > 0 && port < 65_536 ? port : undefined;
}

function asUnsigned(value: unknown): number | undefined {
  return typeof value === "number" && Number.isSafeInteger(value) && value >= 0 ? value : undefined;
}

function asString(value: unknown): string | undefined {
  return typeof value === "string" ? value : undefined;
}

function asArray(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : [];
}

function asStringMap(value: unknown): Readonly<Record<string, string>> {
  const entries = typeof value === "object" && value !== null ? Object.entries(value) : [];
  return Object.fromEntries(entries.filter((entry): entry is [string, string] => typeof entry[1] === "string"));
}

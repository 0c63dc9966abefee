import { tryParseIp } from "../../lib/address.ts";
import { dcosFragment } from "../../lib/dcos/label.ts";
import { VIP_ZONE } from "../../lib/dcos/names.ts";
import { ShapeError } from "../../lib/formats/shape.ts";
import type { EndpointDocument, ServerDocument, ServiceDocument } from "./document.ts";
import { compileMatcher, type Matcher } from "./match.ts";
import { compilePattern } from "./pattern.ts";
import { type Report, reportBelow } from "./remark.ts";

/** Compiles the `servers` of a V1 backend. Invalid entries are skipped, because stored definitions can have them. */
export function compileV1Servers(servers: readonly ServerDocument[], isTrusted: boolean, report: Report): Matcher[] {
  return servers.flatMap((server, index) => {
    const reportServer = reportBelow(`servers[${index}]`, report);
    try {
      return compileMatcher(toService(server), isTrusted, reportServer) ?? [];
    } catch (error) {
      if (!(error instanceof ShapeError)) throw error;
      reportServer("skipped", error.at, error.problem, "correct the value");
      return [];
    }
  });
}

function toService({
  type = "AUTO_IP",
  framework = {},
  task = {},
  port = {},
  ...common
}: ServerDocument): ServiceDocument {
  if (type === "VIP" || (port.vip && !port.name && !task.value))
    return { endpoint: { ...common, ...parseVip(port.vip ?? "", framework.value || "marathon") } };
  if (!framework.value && !task.value) throw new ShapeError("task.value", "a task or framework name is required");
  const names = Object.entries({ framework, task }).map(([field, { value = "", match }]) => {
    if (match === "REGEX") compilePattern(`${field}.value`, value);
    return [match === "REGEX" ? `${field}NamePattern` : `${field}Name`, value];
  });
  return {
    mesos: Object.fromEntries(names),
    endpoint: { ...common, type, ...(port.name && { portName: port.name }), ...(port.all && { allPorts: true }) },
  };
}

/** Converts a VIP label, such as `/shop:80` or `10.1.2.3:80`, to its address. */
function parseVip(label: string, framework: string): EndpointDocument {
  const [, host = "", digits = "0"] = /^\[?(.+?)\]?:(\d{1,5})$/.exec(label) ?? [];
  const port = Number(digits);
  const address =
    tryParseIp(host) === undefined ? `${dcosFragment(host)}.${dcosFragment(framework)}.${VIP_ZONE}` : host;
  if (port < 1 || port > 65_535 || address.startsWith(".") || address.length > 253)
    throw new ShapeError("port.vip", "expected a virtual IP such as /shop:80");
  return { type: "ADDRESS", address, port };
}

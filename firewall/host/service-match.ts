import { PORTS } from "../../kernel/packet-path/rules/agent-fields.ts";
import { DESTINATION } from "../../kernel/packet-path/rules/fields.ts";
import { hasAddress, is } from "../../kernel/packet-path/rules/statements.ts";
import type { Rule } from "../../kernel/packet-path/rules/syntax.ts";
import { type Family, parseIp, parsePrefix } from "../../lib/address.ts";
import type { HostService } from "./opening.ts";

/** Returns nothing if the service has an address of the other family. */
export function matchService(service: HostService, family: Family): Rule[] {
  const { address } = service;
  if (address?.includes(":") === (family === 4)) return [];
  const parse = (text: string) => (text.includes("/") ? parsePrefix(text) : parseIp(text));
  return [
    [
      ...(address === undefined ? [] : [hasAddress(DESTINATION, parse(address))]),
      ...(service.port === undefined ? [] : [is(PORTS[service.protocol].destination, service.port)]),
    ],
  ];
}

import type { ContainerLink, ContainerNetwork, ContainerReport } from "../inventory/container.ts";
import { identityShape } from "../inventory/identity.ts";
import { portNumber, protocol } from "../inventory/task-shape.ts";
import {
  flag,
  ipText,
  list,
  matching,
  maybe,
  object,
  oneOf,
  type Parser,
  text,
  textSet,
} from "../lib/formats/shape.ts";
import { LIMIT } from "./limit.ts";

const name = text(LIMIT.text);

export const NETWORK_FIELDS = {
  network: name,
  addresses: list(ipText, LIMIT.addresses, 1),
  aliases: textSet(name, LIMIT.aliases),
  links: maybe(list(object<ContainerLink>({ alias: name, target: name }), LIMIT.aliases)),
  isUnnamed: maybe(flag),
};

/** Validates the body of an endpoint or a local endpoint. */
export function containerShape<N extends ContainerNetwork>(
  network: Parser<N>,
  minNetworks: number,
): Parser<ContainerReport<N>> {
  return object<ContainerReport<N>>({
    id: matching(/^[\w.-]+$/, "a container ID of letters, digits, '.', '_' and '-'", 253),
    name,
    networks: list(network, LIMIT.overlays, minNetworks),
    runtime: maybe(text(LIMIT.word)),
    identity: maybe(identityShape),
    group: maybe(name),
    service: maybe(name),
    ports: maybe(list(object({ protocol, container: portNumber }), LIMIT.declaredPorts)),
    otherNetworks: maybe(list(object({ network: name, hasGateway: flag }), LIMIT.overlays)),
    health: maybe(oneOf("healthy", "unhealthy", "unknown")),
  });
}

import { ADDRESS_BINDING } from "./address-binding.ts";
import type { FirewallTable } from "./commands.ts";
import { DOCKER_HOLD, DOCKER_PORTS } from "./docker-gateway.ts";
import { MAC_SPOOF } from "./macspoof.ts";
import { MASQUERADE } from "./masquerade.ts";
import { HOST_PORTS } from "./portmap-rules.ts";

/** The tables that the CNI plugins and the Docker driver share. */
export const SHARED_TABLES: readonly FirewallTable[] = [
  MASQUERADE[4],
  MASQUERADE[6],
  HOST_PORTS[4],
  HOST_PORTS[6],
  MAC_SPOOF,
  ADDRESS_BINDING,
];

/** All tables that hold container rules. */
export const CONTAINER_TABLES: readonly FirewallTable[] = [...SHARED_TABLES, DOCKER_PORTS, DOCKER_HOLD];

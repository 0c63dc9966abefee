import { ADDRESS_BINDING } from "./address-binding.ts";
import type { FirewallTable } from "./commands.ts";
import { MAC_SPOOF } from "./macspoof.ts";
import { MASQUERADE } from "./masquerade.ts";
import { HOST_PORTS } from "./portmap-rules.ts";

/** All tables that hold container rules. The CNI plugins and the Docker driver share them. */
export const CONTAINER_TABLES: readonly FirewallTable[] = [
  MASQUERADE[4],
  MASQUERADE[6],
  HOST_PORTS[4],
  HOST_PORTS[6],
  MAC_SPOOF,
  ADDRESS_BINDING,
];

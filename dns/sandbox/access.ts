import { parseIp } from "../../lib/address.ts";
import type { Endpoint } from "../endpoint.ts";
import type { Transport } from "../respond.ts";

/** The address of Docker's resolver in every container. */
export const DOCKER_RESOLVER: Endpoint = { ip: parseIp("127.0.0.11"), port: 53 };

/** The privileged operations in one container's network namespace. The caller closes each returned descriptor. */
export interface SandboxAccess {
  /** Returns the socket that receives the container's queries. Each call returns the same socket. */
  takeListener(transport: Transport): number;
  /** Returns a socket that bypasses the redirect, and connects to Docker's resolver. */
  connectRelay(transport: Transport): number;
  /** Lists the subnets of the container's networks that use another driver. */
  listOtherSubnets(): readonly string[];
  /** Lists the name servers from which a socket in the container awaits a reply. */
  listAwaitedServers(): readonly string[];
}

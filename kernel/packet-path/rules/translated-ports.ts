import { FIRST_CLIENT_PORT } from "../../../lib/net/client-ports.ts";

// NAT avoids only the tuples that conntrack knows, and the flows on the flow cache's edges are not among them. With the
// cache, a connection that reaches its own network through a virtual IP or a host port therefore gets a source port
// below those of clients.

export const TRANSLATED_PORTS = { first: 1024, last: FIRST_CLIENT_PORT - 1 } as const;

interface Settings {
  readonly flow_cache: "auto" | "off";
}

export function lowersTranslatedPorts({ flow_cache }: Settings): boolean {
  return flow_cache !== "off";
}

/** Returns false if the client port that a server sees shows that this node has not translated the connection. */
export function mayBeTranslated(settings: Settings, clientPort: number): boolean {
  return !lowersTranslatedPorts(settings) || clientPort <= TRANSLATED_PORTS.last;
}

import type { SynSocket } from "../../kernel/sockets/syn.ts";
import type { Ip } from "../../lib/address.ts";
import type { ProbePorts } from "../../lib/net/probe-ports.ts";
import type { Services } from "../../lib/services.ts";
import type { EchoPort } from "./prober.ts";

export type TcpProbeSocket = Pick<SynSocket, "send" | "receive" | "close">;

/** Opens the sockets of the probes. Both functions throw a NetError if `from` is not a local IPv4 address. */
export interface ProbeHost extends Pick<Services, "clock" | "random"> {
  openEcho(from: Ip): EchoPort & { close(): void };
  openSyn(from: Ip, sourcePorts: ProbePorts): TcpProbeSocket;
}

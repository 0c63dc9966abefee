import { invertTuple } from "../../../kernel/conntrack/linux.ts";
import type { Kernel } from "../../../kernel/kernel.ts";
import { ScratchNamespaces } from "../../../kernel/netns/scratch.ts";
import { ClientSocket } from "../../../kernel/sockets/client.ts";
import { linuxFiles } from "../../../kernel/system/file.ts";
import { type Family, formatIp } from "../../../lib/address.ts";
import { systemClock } from "../../../lib/clock.ts";
import { messageOf } from "../../../lib/error.ts";
import { equalBytes } from "../../../lib/formats/bytes.ts";
import { runSliced } from "../../../lib/scheduling/time-slice.ts";
import { BpfDatapath } from "./bpf-datapath.ts";
import type { Datapath } from "./datapath.ts";
import { PROTOCOL } from "./headers.ts";
import { findSymbols, type Symbols } from "./shortcut/symbols.ts";
import { addressOf, ENDPOINTS, TunnelNetwork } from "./trial-network.ts";

const PORT = 80;
const REPLY_TIMEOUT_MS = 5000;
/** Long enough that the result does not depend on the speed of the machine. */
const TRIAL_LEASE_MS = 600_000;
/** The first two messages can be needed to earn a lease. The large TCP messages are sent as GSO packets. */
const MESSAGE_BYTES = { tcp: [8000, 8000, 8000, 100, 100], udp: [1000, 1000, 1000, 101] } as const;

/**
 * Returns the reason why the flow cache does not work on this kernel, if any. Loading the programs proves little,
 * because bpf_skb_adjust_room checks its flags only when it runs.
 */
export function runTrial(machine: Kernel): Promise<string | undefined> {
  return withTrialNetwork(machine, undefined, (network, datapath) =>
    tryAllConnections(network, (family, protocol) => tryConnection(network, datapath, family, protocol)),
  ).catch(messageOf);
}

/** Implements `FlowKernel.prepareShortcut`. */
export async function prepareShortcut(machine: Kernel): Promise<Symbols> {
  // After a boot, the first request loads the conntrack module, without which its functions would seem to be missing.
  await machine.conntrack.listAsync(4, PROTOCOL.udp, () => false);
  const symbols = await runSliced(findSymbols(linuxFiles), systemClock);
  const problem = await withTrialNetwork(machine, symbols, (network, datapath) => {
    network.openShortcut(datapath, TRIAL_LEASE_MS);
    return tryAllConnections(network, async (family, protocol) => {
      const countAnswers = () => sum(datapath.shortcut.takeEdges().map(({ accepted }) => accepted));
      // A peer that earns no lease does no harm, so only the shortcut's own count is checked.
      const problem = await tryConnection(network, undefined, family, protocol);
      return problem ?? (countAnswers() === 0 ? "did not take the shortcut" : undefined);
    });
  });
  if (problem !== undefined) throw new Error(problem);
  return symbols;
}

const sum = (numbers: readonly number[]): number => numbers.reduce((total, each) => total + each, 0);

async function withTrialNetwork(
  machine: Kernel,
  symbols: Symbols | undefined,
  run: (network: TunnelNetwork, datapath: Datapath) => Promise<string | undefined>,
): Promise<string | undefined> {
  using scratch = new ScratchNamespaces(machine);
  using open = new DisposableStack();
  const network = new TunnelNetwork(scratch);
  const datapath = new BpfDatapath(network.host, { leaseMs: TRIAL_LEASE_MS, symbols });
  open.defer(() => datapath.close());
  network.attach(datapath);
  datapath.renew(TRIAL_LEASE_MS);
  return await run(network, datapath);
}

async function tryAllConnections(
  { families }: TunnelNetwork,
  attempt: (family: Family, protocol: "tcp" | "udp") => Promise<string | undefined>,
): Promise<string | undefined> {
  for (const family of families) {
    for (const protocol of ["udp", "tcp"] as const) {
      const problem = await attempt(family, protocol);
      if (problem !== undefined) return `a test connection (${protocol.toUpperCase()}, IPv${family}) ${problem}`;
    }
  }
  return undefined;
}

/** Without `datapath`, the connection gets no entry of its own. */
async function tryConnection(
  network: TunnelNetwork,
  datapath: Datapath | undefined,
  family: Family,
  protocol: "tcp" | "udp",
) {
  const [source, destination] = [addressOf(ENDPOINTS.container, family), addressOf(ENDPOINTS.peer, family)];
  using open = new DisposableStack();
  open.defer(await network.peer.enter(() => serveEcho(protocol, formatIp(destination))));
  using client = network.container.enter(() => ClientSocket.open(protocol, family));
  const outcome = await client.connect(destination, PORT, REPLY_TIMEOUT_MS);
  if (outcome !== "connected") return `failed: ${outcome}`;

  const ports = { sourcePort: client.port, destinationPort: PORT };
  const original = { protocol: PROTOCOL[protocol], source, destination, ...ports };
  const connection = { original, reply: invertTuple(original) };
  datapath?.insert(0, connection);
  for (const bytes of MESSAGE_BYTES[protocol]) {
    const problem = await exchange(client, bytes);
    if (problem !== undefined) return problem;
  }
  const uncached = datapath?.delete(connection).find(({ packets }) => packets === 0);
  return uncached && `was not cached in the ${uncached.isReply ? "receiving" : "sending"} direction`;
}

/** Starts a server in the current namespace. Resolves to the function that stops it. */
async function serveEcho(protocol: "tcp" | "udp", hostname: string): Promise<() => void> {
  if (protocol === "tcp") {
    const server = Bun.listen({ hostname, port: PORT, socket: { data: (socket, data) => void socket.write(data) } });
    return () => server.stop(true);
  }
  const server = await Bun.udpSocket({
    hostname,
    port: PORT,
    socket: { data: (socket, data, port, address) => void socket.send(data, port, address) },
  });
  return () => server.close();
}

async function exchange(client: ClientSocket, bytes: number): Promise<string | undefined> {
  const message = Uint8Array.from({ length: bytes }, (_, index) => index % 251);
  const refusal = client.send(message);
  if (refusal !== undefined) return `failed: ${refusal}`;
  for (let received = 0; received < bytes;) {
    const reply = await client.receive(REPLY_TIMEOUT_MS);
    if (typeof reply === "string") return `failed: ${reply}`;
    const expected = message.subarray(received, received + reply.length);
    if (reply.length === 0 || !equalBytes(reply, expected)) return "received damaged data";
    received += reply.length;
  }
  return undefined;
}

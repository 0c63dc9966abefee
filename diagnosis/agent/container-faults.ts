import { MAX_SERVERS, parseResolvConf, RESOLVER_PORT } from "../../dns/resolv-conf.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { inNamespace } from "../../kernel/netns/in-namespace.ts";
import { ClientSocket } from "../../kernel/sockets/client.ts";
import { readPortRange } from "../../kernel/sockets/port-range.ts";
import { formatIp, type Ip, isLoopback, tryParseIp } from "../../lib/address.ts";
import { mapSliced } from "../../lib/scheduling/time-slice.ts";
import type { ContainerFault } from "../observations.ts";
import type { PortExhaustion } from "../source-ports.ts";
import type { ContainerInspection } from "./containers.ts";
import { readProc, unlessExited } from "./containers.ts";
import { ProcessFileReader, readResolvConf } from "./process-file-reader.ts";
import { EXHAUSTED_FRACTION, findPortExhaustion, hasUnusedPort } from "./source-ports.ts";

/** A finding ends after this many inspections without a new failure, even if its cause remains. */
const MAX_QUIET_SAMPLES = 10;
/** With fewer TCP sockets, a container's port range is not read. */
const MIN_SOCKETS = 64;
/**
 * Listing tens of thousands of sockets blocks the agent. It happens only once per this many inspections, both for a
 * confirmed fault and for a busy proxy that uses every port without a fault.
 */
const SAMPLES_PER_SOCKET_LIST = 10;

/** Follows a kernel counter of failures across inspections. */
class FailureCounter {
  #value: number | undefined;
  #rises = 0;
  #quietSamples = 0;

  /** Returns the number of recent samples in which the counter rose. */
  update(value: number): number {
    const hasRisen = value > (this.#value ?? value);
    this.#value = value;
    this.#quietSamples = hasRisen ? 0 : this.#quietSamples + 1;
    this.#rises = this.#quietSamples >= MAX_QUIET_SAMPLES ? 0 : this.#rises + Number(hasRisen);
    return this.#rises;
  }

  /** Forgets the earlier failures, which had another cause. */
  dismiss(): void {
    this.#rises = 0;
  }

  /** Ignores the failures up to `value`, which the agent's own probe has caused. */
  skipTo(value: number): void {
    this.#value = value;
  }
}

interface History {
  readonly refusedDatagrams: FailureCounter;
  droppedFrames?: FailureCounter | undefined;
  /** The result of the last socket list, while the cheap checks still agree with it. */
  exhaustion?: PortExhaustion | undefined;
  samplesUntilSocketList: number;
}

/**
 * Detects faults inside containers whose traffic never reaches the host's counters. A setting is reported only if
 * the container's kernel counters show failures too. A healthy container costs two small reads from /proc.
 */
export class ContainerFaults {
  /** By the index of the container's bridge port. */
  #histories = new Map<number, History>();
  readonly #resolvConfs = new ProcessFileReader(readResolvConf);

  async update(kernel: Kernel, inspections: readonly ContainerInspection[]): Promise<ContainerFault[]> {
    const previous = this.#histories;
    this.#histories = new Map();
    const samples = await mapSliced(inspections, (inspection) => {
      const { pid, port } = inspection;
      const history = previous.get(port.index) ?? { refusedDatagrams: new FailureCounter(), samplesUntilSocketList: 0 };
      this.#histories.set(port.index, history);
      const rises = unlessExited(() => history.refusedDatagrams.update(countRefusedDatagrams(pid))) ?? 0;
      return { inspection, history, rises, resolvConf: "" };
    });
    for (const sample of samples)
      if (sample.rises > 0) sample.resolvConf = await this.#resolvConfs.read(sample.inspection.pid);
    const found = await mapSliced(samples, ({ inspection, history, ...lookups }) => {
      const { id: container, pid, addresses } = inspection;
      return [
        unlessExited(() => findDeadResolver(inspection, history, kernel, lookups)),
        unlessExited(() => findMtuMismatch(inspection, history)),
        unlessExited(() => findExhaustedPorts(inspection, history, kernel)),
      ].flatMap((problem) => (problem === undefined ? [] : { container, pid, address: addresses[0]?.ip, problem }));
    });
    return found.flat();
  }
}

type Problem = ContainerFault["problem"] | undefined;

function findDeadResolver(
  { pid, sockets }: ContainerInspection,
  history: History,
  kernel: Kernel,
  { rises, resolvConf }: { readonly rises: number; readonly resolvConf: string },
): Problem {
  const counter = history.refusedDatagrams;
  if (rises === 0) return undefined;
  const listed = parseResolvConf(resolvConf).servers;
  const servers = listed.flatMap((text) => tryParseIp(text) ?? []).slice(0, MAX_SERVERS);
  // Docker's embedded resolver listens on another port of its address.
  const isServed = (server: Ip) =>
    sockets.some(
      ({ protocol, ip, port }) => protocol === "udp" && (port === RESOLVER_PORT || ip.value === server.value),
    );
  if (servers.length > 0 && servers.every((server) => isLoopback(server) && !isServed(server))) {
    // A NAT rule can lead to a sidecar on any port.
    const isDead = inNamespace(kernel, `/proc/${pid}/ns/net`, (inside) =>
      servers.every((server) => refusesQueries(inside, server)),
    );
    counter.skipTo(countRefusedDatagrams(pid));
    // A sidecar can start shortly after the first lookup.
    if (isDead) return rises > 1 ? { type: "resolver", servers: servers.map(formatIp) } : undefined;
  }
  counter.dismiss();
  return undefined;
}

/** On the loopback interface, the ICMP error arrives before the send call returns. */
function refusesQueries(inside: Kernel, server: Ip): boolean {
  const flow = { source: { ...server, value: 0n }, sourcePort: 0, destination: server, port: RESOLVER_PORT };
  using socket = inside.enter(() => ClientSocket.dial("udp", flow));
  return (socket.send(new Uint8Array(0)) ?? socket.read(new Uint8Array(1))) === "ECONNREFUSED";
}

/** A veth pair drops a frame that exceeds the receiving end's MTU, and sends no ICMP error. */
function findMtuMismatch({ pid, link, mtu, port, isUp }: ContainerInspection, history: History): Problem {
  history.droppedFrames =
    mtu !== port.mtu && isUp && port.up ? (history.droppedFrames ?? new FailureCounter()) : undefined;
  if (history.droppedFrames === undefined) return undefined;
  const line = (readProc(pid, "dev") ?? "").split("\n").find((each) => each.trimStart().startsWith(`${link}:`));
  // Eight receive counters precede the transmit counters, and the fourth of each group counts drops.
  const drops = line?.split(":")[1]?.trim().split(/\s+/)[mtu < port.mtu ? 3 : 11];
  const rises = history.droppedFrames.update(Number(drops ?? 0));
  return rises === 0 ? undefined : { type: "mtu", link, mtu, hostMtu: port.mtu };
}

function findExhaustedPorts({ pid }: ContainerInspection, history: History, kernel: Kernel): Problem {
  const previous = history.exhaustion;
  history.exhaustion = undefined;
  history.samplesUntilSocketList -= 1;
  const [, open = 0, closed = 0] = /^TCP: inuse (\d+) .* tw (\d+)/m.exec(readProc(pid, "sockstat") ?? "") ?? [];
  const count = Number(open) + Number(closed);
  const isListDue = history.samplesUntilSocketList <= 0;
  if (previous === undefined && (count < MIN_SOCKETS || !isListDue)) return undefined;
  history.exhaustion = inNamespace(kernel, `/proc/${pid}/ns/net`, (inside) => {
    const range = readPortRange(inside);
    if (range === undefined || count < (range.high - range.low) * EXHAUSTED_FRACTION || hasUnusedPort(inside))
      return undefined;
    if (!isListDue) return previous;
    const found = findPortExhaustion(inside);
    if (found === undefined || previous !== undefined) history.samplesUntilSocketList = SAMPLES_PER_SOCKET_LIST;
    return found;
  });
  // A fault that returns after it has ended is reported as promptly as the first time.
  if (!isListDue && history.exhaustion === undefined) history.samplesUntilSocketList = 0;
  return previous && history.exhaustion && { type: "ports", ...history.exhaustion };
}

function countRefusedDatagrams(pid: number): number {
  // The columns start with InDatagrams and NoPorts.
  return Number(/^Udp: \d+ (\d+)/m.exec(readProc(pid, "snmp") ?? "")?.[1] ?? 0);
}

import { formatEndpoint, parseEndpoint } from "../../gossip/endpoint.ts";
import type { Cancel } from "../../lib/clock.ts";
import { DCOS_GOSSIP_PORTS } from "../../lib/dcos/ports.ts";
import { startTimer } from "../../lib/scheduling/controller.ts";
import type { Services } from "../../lib/services.ts";
import type { ClusterMember } from "../membership/member.ts";

const POLL_MS = 1000;
/** Interval between rounds while another node is alive. An isolated node sends a round at every poll. */
const CONNECTED_INTERVAL_MS = 10_000;
const REPORT_AFTER_MS = 10_000;

export interface DiscoveryOptions extends Pick<Services, "clock" | "retries"> {
  readonly member: Pick<ClusterMember, "members" | "hasLivePeer" | "ping">;
  readonly masters: () => readonly string[];
  /** True on a master. The first migrated master has no peers, which is not a problem. */
  readonly mayBeFirst: boolean;
}

/** Returns true if {@link startDiscovery} covers this seed, so that gossip must not open a TCP connection to it. */
export function isDiscovered(seed: string, masters: readonly string[]): boolean {
  const { host, port } = parseEndpoint(seed);
  return masters.includes(host) && DCOS_GOSSIP_PORTS.includes(port);
}

/**
 * Finds the migrated masters of a DC/OS cluster. A migrated host's settings can have either gossip port, so both
 * ports are tried. Only UDP is used, because the DC/OS daemon listens on one of these TCP ports.
 */
export function startDiscovery({ member, masters, mayBeFirst, clock, retries }: DiscoveryOptions): Cancel {
  let sentAt = Number.NEGATIVE_INFINITY;
  let connectedAt = clock.monotonic();
  const sendRound = (): void => {
    const alive = [...member.members()].filter(({ status }) => status === "alive");
    const found = new Set(alive.map(({ address }) => parseEndpoint(address).host));
    const hosts = masters().filter((host) => !found.has(host));
    member.ping([...new Set(hosts)].flatMap((host) => DCOS_GOSSIP_PORTS.map((port) => formatEndpoint(host, port))));
  };
  const poll = (): void => {
    const now = clock.monotonic();
    const isConnected = member.hasLivePeer();
    if (isConnected) connectedAt = now;
    if (!isConnected || now - sentAt >= CONNECTED_INTERVAL_MS) {
      sentAt = now;
      sendRound();
    }
    const isOverdue = !mayBeFirst && now - connectedAt >= REPORT_AFTER_MS;
    retries.note("reach a migrated DC/OS master", isOverdue ? describeSilence(masters()) : undefined);
  };
  poll();
  return startTimer(clock, "dcos-discovery", POLL_MS, poll);
}

function describeSilence(masters: readonly string[]): string {
  const ports = DCOS_GOSSIP_PORTS.join(" or ");
  return (
    `no response from ${masters.join(", ") || "any master"} on port ${ports}; check that a migrated master is ` +
    "running, and check the firewall (TCP and UDP) and the cluster secret"
  );
}

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import type { Kernel } from "../../../../kernel/kernel.ts";
import { type Peer, startPeer } from "../../l4lb/vip-peers.ts";
import type { ClusterLab } from "../../lab/cluster.ts";
import { PROBE_MS, retry, until } from "../../wait.ts";

const PROGRAM = join(import.meta.dir, "../../traffic/marked-traffic.pl");
const MARKER = "plaintext-payload-marker";
/** Matches the frames of the capture's own datagrams, and the ICMP errors that quote them. */
const FENCE_OR_ICMP = /3a706c61696e|^plaintext .{24}0800.{18}01/;
export const SERVER_PORT = 8080;
export const SERVICE_PORT = 10_080;
/** The lab gives host 2 these addresses. */
export const SERVER_ADDRESSES = ["10.77.0.2", "fd77::2"];

export type Endpoint = readonly [protocol: "tcp" | "udp", address: string, port: number];

export const VIPS: readonly Endpoint[] = (["tcp", "udp"] as const).flatMap((protocol) =>
  ["11.9.0.1", "fd11::9"].map((address): Endpoint => [protocol, address, 80]),
);
export const PROXY: Endpoint = ["tcp", "127.0.0.1", SERVICE_PORT];

/** Starts a client, or a server, until the lab closes. */
export async function startLabPeer(lab: ClusterLab, kernel: Kernel, cgroup?: string): Promise<Peer> {
  const peer = await startPeer(kernel, cgroup);
  lab.onClose(() => peer.stop());
  return peer;
}

/** Starts a task on host 2's own network, whose sockets are bound to single addresses. */
export async function startHostBackend(lab: ClusterLab, addresses = SERVER_ADDRESSES): Promise<void> {
  const peer = await startLabPeer(lab, lab.host(2));
  const protocols = ["tcp", "udp"] as const;
  for (const protocol of protocols)
    for (const address of addresses) await peer.serve({ protocol, address, port: SERVER_PORT });
  const vips = ["11.9.0.1:80", ...(addresses.length > 1 ? ["[fd11::9]:80"] : [])];
  lab.setTask(2, "on-host", {
    ports: protocols.map((protocol) => ({ protocol, container: SERVER_PORT, vips })),
    labels: { HAPROXY_GROUP: "external", HAPROXY_0_PORT: String(SERVICE_PORT) },
  });
}

/** Captures the underlay until the end of the test. Returns a function that counts the frames with the marker. */
export async function capturePlaintext(lab: ClusterLab): Promise<() => Promise<number>> {
  const log = lab.path(1, `capture-${performance.now()}`);
  const capture = lab.underlay.enter(() => Bun.spawn(["perl", PROGRAM, "capture", log]));
  lab.defer(() => capture.kill());
  const read = () => readFileSync(log, "utf8");
  await retry(() => expect(read()).to.include("ready"));
  let round = 0;
  return async () => {
    // The capture has seen all earlier frames once it has seen this one, whose marker follows a colon.
    const fence = Buffer.from(`${++round}:${MARKER}`).toString("hex").slice(0, 12);
    await lab.shell(1, `printf '${round}:${MARKER}' >/dev/udp/10.77.0.2/9`);
    await until(() => read().includes(fence), "the capture");
    const frames = read().split("\n");
    return frames.filter((frame) => frame.startsWith("plaintext") && !FENCE_OR_ICMP.test(frame)).length;
  };
}

/** Waits until each endpoint answers, and then sends the marker in both directions. */
export async function exchangeMarker(client: Peer, endpoints: readonly Endpoint[]): Promise<void> {
  for (const [protocol, address, port] of endpoints) {
    await retry(async () => {
      const connection = await client.open(protocol, { address, port, timeoutMs: PROBE_MS });
      const answer = await connection.exchange(MARKER, PROBE_MS);
      await connection.close();
      expect(answer, `${protocol} ${address} ${port}`).to.include(protocol === "tcp" ? MARKER : " ");
    });
  }
}

export const LOADS = [
  { name: "TCP throughput, one stream", unit: "Gbit/s", options: [], bits: 1e9 },
  { name: "UDP packet rate, 64 bytes", unit: "k/s", options: ["--udp", "--bitrate=0", "--length=64"], bits: 64 * 8e3 },
];

/** A client's network namespace and the address of an iperf3 server on another host. */
interface TrafficPath {
  readonly netns: string;
  readonly address: string;
}

/** Runs iperf3 once, and returns the received rate in the load's unit. */
export async function measureRate(
  { netns, address }: TrafficPath,
  { options, bits }: (typeof LOADS)[number],
  seconds = 2,
): Promise<number> {
  // The server needs a moment to listen.
  await Bun.sleep(200);
  const { end, error } =
    await Bun.$`nsenter --net=${netns} iperf3 --json --connect-timeout 5000 -t ${seconds} -c ${address} ${options}`.json();
  if (error !== undefined) throw new Error(`iperf3 to ${address}: ${error}`);
  return end.sum_received.bits_per_second / bits;
}

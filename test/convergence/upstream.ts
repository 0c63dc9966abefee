import type { Host } from "./host.ts";

/** Starts a DNS server in the peer namespace that resolves every name under `example` to `address`. */
export async function startUpstream(host: Host, port: number, address: string): Promise<void> {
  const options = "--conf-file=/dev/null --pid-file --no-resolv --no-hosts --local=/#/";
  await host.shell(`ip netns exec peer dnsmasq ${options} --port=${port} --address=/example/${address}`);
}

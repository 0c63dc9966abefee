/**
 * Returns a dig command that sends one query to a port of 127.0.0.1.
 * dig and the servers set SO_REUSEPORT, so dig can get a server's ephemeral port as its source port.
 * On the same address, it would then receive its own query.
 */
export function loopbackDig(port: number, timeoutSeconds: number): string[] {
  return ["dig", "-b", "127.0.0.2", "@127.0.0.1", "-p", String(port), "+tries=1", `+timeout=${timeoutSeconds}`];
}

/** Returns the wildcard name that covers a hostname. In a certificate, the asterisk stands for exactly one label. */
export function toWildcard(hostname: string): string {
  return hostname.replace(/^[^.]*/, "*");
}

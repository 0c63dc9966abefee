/**
 * The agent creates this file in the registration directory if `l4lb_cni_dns` is off, because plugins do not read its
 * settings. The leading dot distinguishes the file from a registration.
 */
export function noDnsLinkMarker(directory: string): string {
  return `${directory}/.no-dns-link`;
}

/**
 * Returns the path of a file that exists while the host may have resources of the encrypted tunnel. An agent without
 * encryption checks for this file instead of loading the code that finds those resources.
 */
export function markerPath(runDir: string): string {
  return `${runDir}/wireguard`;
}

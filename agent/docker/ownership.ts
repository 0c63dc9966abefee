import type { Host } from "../../host/cleanup/host.ts";

// Agents on one machine, such as the nodes of a lab, share the default Docker settings, and most have the driver
// disabled. Only the agent that served the engine may remove its networks. The run directory identifies that agent.

export function recordOwnership(host: Host): void {
  if (isOwner(host)) return;
  host.files.makeDirectory(host.config.state_dir, 0o700);
  host.files.replace(markerPath(host), host.config.run_dir, 0o644);
}

export function isOwner(host: Host): boolean {
  return new TextDecoder().decode(host.files.read(markerPath(host))) === host.config.run_dir;
}

export function releaseOwnership(host: Host): void {
  host.files.remove(markerPath(host));
}

function markerPath({ config }: Host): string {
  return `${config.state_dir}/docker-owner`;
}

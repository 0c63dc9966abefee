import type { Host } from "../../agent/cleanup/host.ts";

// Several agents can run on one machine, as in a lab. They share the default Docker settings, and most of them have the
// Docker driver disabled. Only the agent that ran the driver may remove the driver's Docker networks. That agent
// records its ownership by writing the path of its run directory to a marker file.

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

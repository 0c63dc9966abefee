import type { WorkloadParty } from "../../policy/denials/denial.ts";

// Release 0.5.0 names Compose containers differently in its denials and its traffic counters.

/** In that release's denials, the label `dcos.framework` replaces a Compose container's project as its group. */
export function restoreProject(party: WorkloadParty): WorkloadParty {
  const { serviceGroup, labels } = party;
  const project = labels["com.docker.compose.project"];
  const isRelabeled = serviceGroup !== undefined && serviceGroup === labels["dcos.framework"];
  return project && isRelabeled ? { ...party, serviceGroup: project } : party;
}

/** That release counts a Compose container under its own name. Describes the traffic that a service filter misses. */
export function describeMissedServices(
  { service }: { readonly service?: string | undefined },
  { namesServices }: { readonly namesServices?: boolean | undefined },
): string | undefined {
  if (service === undefined || namesServices === true) return undefined;
  return "Compose services, because its older release knows only container names; omit the filter to see them";
}

import { type ProfileSetting, profileOf } from "../../lib/dcos/profile.ts";

/** Describes which parts of the overlay belong to other programs. They exist only on hosts migrated from DC/OS. */
export interface OverlayScope {
  /**
   * True if Mesos and Docker own the bridges, CNI files and leases. The tunnel's objects then have the form that the
   * DC/OS daemon gives them, and nftables is not used.
   */
  readonly isTunnelOnly: boolean;
  /**
   * True if the DC/OS daemon also writes the tunnel's objects. That daemon periodically rewrites the entries of every
   * host that it has ever seen, so removing or relabeling those entries would be undone again and again.
   */
  readonly isShared: boolean;
}

export const EXCLUSIVE_SCOPE: OverlayScope = { isTunnelOnly: false, isShared: false };

export function overlayScopeOf(settings: ProfileSetting & { readonly dcos_publisher: string }): OverlayScope {
  const { containers, hasDcosCluster } = profileOf(settings);
  return { isTunnelOnly: !containers, isShared: hasDcosCluster && settings.dcos_publisher === "on" };
}

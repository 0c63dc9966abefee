import type { Config } from "../../agent/config/config.ts";
import { findDcosModeConflict } from "../../agent/config/dcos-mode.ts";
import { CORE_SETTINGS } from "../../agent/config/schema.ts";
import { listBoundSockets } from "../../agent/host/socket-table.ts";
import type { HostContext, SettingChecks } from "../../agent/settings/checks.ts";
import { networkInEffect } from "../../cluster/allocation/network-ranges.ts";
import { ENCRYPTION_KEY, encryptionKind } from "../../cluster/definition/kinds/encryption.ts";
import { MIN_MTU, MIN_MTU_IPV6, overlayMtu } from "../../cluster/networks/mtu.ts";
import { overlayScopeOf } from "../../cluster/networks/scope.ts";
import { formatIp } from "../../lib/address.ts";
import { profileOf } from "../../lib/dcos/profile.ts";
import { NetError } from "../../lib/error.ts";

export const CHECKS: SettingChecks = {
  vxlan_vni: {
    needsLeader: true,
    breaksTunnel: true,
    findHostProblem: (_, next) => findMigrationProblem("vxlan_vni", next),
  },
  vxlan_port: {
    needsLeader: true,
    breaksTunnel: true,
    validate({ definition }, { vxlan_port: port }, tried) {
      const encryption = definition.get(encryptionKind, ENCRYPTION_KEY);
      if (encryption?.port === port && encryption.mode !== "off")
        throw new NetError("conflict", { tried, reason: "WireGuard uses this port", remedy: "choose another port" });
    },
    findHostProblem: (host, next) => findMigrationProblem("vxlan_port", next) ?? findPortProblem(host, next.vxlan_port),
  },
  overlay_mtu: {
    validate(_, { overlay_mtu: mtu }, tried) {
      const reason = `the MTU must be at least ${MIN_MTU}, or 0 to derive it from the link`;
      if (mtu !== 0 && mtu < MIN_MTU) throw new NetError("invalid", { tried, reason });
    },
    listSideEffects(source, { overlay_mtu: mtu }) {
      if (mtu === 0 || mtu >= MIN_MTU_IPV6) return [];
      const overlays = networkInEffect(source)?.overlays.filter(({ v6 }) => v6) ?? [];
      return overlays.map(({ name }) => `an MTU below ${MIN_MTU_IPV6} disables IPv6 on network ${name}`);
    },
    findHostProblem: (host, next) =>
      profileOf(next).containers
        ? findMtuProblem(host, next.overlay_mtu)
        : "Mesos sets the containers' MTU in the DC/OS mode",
  },
};

function findMigrationProblem(key: "vxlan_vni" | "vxlan_port", next: Config): string | undefined {
  const { isTunnelOnly, isShared } = overlayScopeOf(next);
  const conflict = findDcosModeConflict(CORE_SETTINGS[key], next[key]);
  if (conflict === undefined) return undefined;
  if (isTunnelOnly) return `${key} ${conflict.problem}`;
  return isShared
    ? `the DC/OS daemon needs ${key} ${conflict.replacement} until \`dcos-net migrate finish\``
    : undefined;
}

function findPortProblem({ files }: HostContext, port: number): string | undefined {
  return listBoundSockets(files, "udp").some((row) => row.port === port) ? `UDP port ${port} is in use` : undefined;
}

function findMtuProblem({ kernel, source }: HostContext, mtu: number): string | undefined {
  const own = kernel.addresses().find(({ address }) => formatIp(address.ip) === source.self.addresses[0]);
  const link = kernel.links().find(({ name }) => name === own?.dev);
  if (own === undefined || link === undefined) return undefined;
  const limit = overlayMtu({ override: undefined, link: link.mtu, path: undefined, underlay: own.address.ip.family });
  return mtu > limit.mtu ? `the overlay MTU on ${link.name} is at most ${limit.reason}` : undefined;
}

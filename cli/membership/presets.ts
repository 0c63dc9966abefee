import { DEFAULT_NOMAD_ADDRESS } from "../../inventory/adapters/nomad/api.ts";
import type { Settings } from "./settings-file.ts";

/** The settings that connect a new cluster to a scheduler. In a URL, `{address}` stands for the host that gets it. */
export interface Preset {
  /** Settings for the host that runs `init`, which becomes the master. */
  readonly master: Settings;
  /** Settings for that host and for every host that joins. Each key needs an entry in join-defaults.ts. */
  readonly everyNode: Settings;
}

/** The values of `init --preset`. A preset only writes ordinary settings, and its name is not stored. */
export const PRESETS = {
  docker: { master: {}, everyNode: {} },
  mesos: {
    // `join` gives these settings to each further Mesos master. The other nodes forward `.mesos` queries to them.
    master: { mesos_master: "http://{address}:5050", mesos_dns: "on" },
    // Tasks in host mode and on Docker's own bridge use the host's name servers.
    everyNode: { mesos_agent: "http://{address}:5051", dns_resolv_conf: "/etc/resolv.conf" },
  },
  nomad: {
    master: {},
    // Allocations in Nomad's host and bridge modes use the host's name servers.
    everyNode: { nomad_address: DEFAULT_NOMAD_ADDRESS, dns_resolv_conf: "/etc/resolv.conf" },
  },
} as const satisfies Readonly<Record<string, Preset>>;

export type PresetName = keyof typeof PRESETS;

/** Returns the scheduler that a value of `join_defaults` connects new hosts to. */
export function findPreset(joinDefaults: string): PresetName {
  const keys = joinDefaults.split(",").map((entry) => entry.replace(/=.*/, ""));
  return keys.includes("mesos_agent") ? "mesos" : keys.includes("nomad_address") ? "nomad" : "docker";
}

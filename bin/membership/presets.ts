import { DEFAULT_NOMAD_ADDRESS } from "../../inventory/adapters/nomad/api.ts";
import { formatJoinDefaults } from "./join-defaults.ts";
import type { Settings } from "./settings-file.ts";

/** The settings for a new cluster of one kind. In a URL, `{address}` stands for the host that gets the setting. */
export interface Preset {
  /** Implies `init --private-ranges`. */
  readonly privateRanges: boolean;
  /** Settings for the host that runs `init`, which becomes the master. */
  readonly master: Settings;
  /** Settings for that host and for every host that joins. Each key needs an entry in join-defaults.ts. */
  readonly everyNode: Settings;
}

const COMMON = {
  change_majority: "required",
  docker: "on",
  docker_tasks: "on",
  dns_reverse_name: "instance",
  lan_access: "closed",
  l7_forwarded_headers: "trusted",
  l7_group_label: "optional",
  shortcut: "on",
} as const;

/** The values of `init --preset`. A preset only writes ordinary settings, and its name is not stored. */
export const PRESETS = {
  docker: {
    privateRanges: true,
    master: {},
    everyNode: { ...COMMON, l7_application_port: 0 },
  },
  mesos: {
    privateRanges: true,
    // The other nodes forward `.mesos` queries to the master.
    master: { mesos_master: "http://{address}:5050", mesos_dns: "on" },
    everyNode: {
      ...COMMON,
      mesos_agent: "http://{address}:5051",
      // Tasks in host mode and on Docker's own bridge use the host's name servers.
      dns_resolv_conf: "/etc/resolv.conf",
      l7_application_ids: "marathon",
    },
  },
  nomad: {
    privateRanges: true,
    master: {},
    everyNode: {
      ...COMMON,
      nomad_address: DEFAULT_NOMAD_ADDRESS,
      // Allocations in Nomad's host and bridge modes use the host's name servers.
      dns_resolv_conf: "/etc/resolv.conf",
      l7_application_port: 0,
    },
  },
} as const satisfies Readonly<Record<string, Preset>>;

export type PresetName = keyof typeof PRESETS;

/** Returns the preset that writes this value of `join_defaults`, if any. */
export function findPreset(joinDefaults: string): PresetName | undefined {
  const names = Object.keys(PRESETS) as PresetName[];
  return names.find((name) => formatJoinDefaults(PRESETS[name].everyNode) === joinDefaults);
}

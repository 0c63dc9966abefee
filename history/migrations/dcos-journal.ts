import { realpathSync } from "node:fs";
import { parseSettingsText } from "../../agent/config/settings-text.ts";
import { isInstalled } from "../../containers/cni-install.ts";
import type { Files } from "../../lib/storage/files.ts";

// Release a5a9f4e wrote version 1 of the journal of `dcos-net migrate`, which omits most of the changes that it made.
// `migrate apply` and `migrate undo` convert the journal. A numbered migration cannot, because only these commands may
// start the DC/OS units again.

export const FIRST_JOURNAL_VERSION = 1;

/** The release stopped these units, and held them with a drop-in. */
export const HELD_UNITS = ["dcos-gen-resolvconf.timer", "dcos-gen-resolvconf.service", "dcos-net-watchdog.service"];

/** The settings that the release could derive. */
const DERIVED_KEYS: readonly string[] = [
  ...["role", "cluster_secret_file", "join", "advertise_address", "cni_dir", "data_dir", "overlay_mtu", "docker"],
  ...["overlay_store", "overlay_network_file", "mesos_master", "mesos_agent", "mesos_token_file", "mesos_ca_file"],
  ...["dns_upstreams", "dns_forward_zones", "dns_listen", "l4lb", "l4lb_pool"],
];
const COPIED_FILES = ["/etc/dcos-net/overlay-network.json", "/etc/dcos-net/mesos-token"];

type SettingValues = Readonly<Record<string, string | number>>;

export interface FirstJournal {
  readonly path: string;
  readonly done: readonly string[];
  readonly saved: Readonly<Record<string, string | null>>;
}

export interface JournalHost {
  readonly files: Files;
  readonly configFile: string;
  /** The directory of the Mesos CNI plugins. */
  readonly plugins: string;
}

/** Returns the fields that version 2 adds or changes. The steps after `allocations` must run again. */
export function convertFirstJournal(journal: FirstJournal, host: JournalHost, stateDir: string) {
  const { files, configFile, plugins } = host;
  const written = [configFile, ...COPIED_FILES, `${stateDir}/node-id`]
    .filter((path) => isUnedited(files, journal, path))
    .flatMap((path) => {
      const text = readText(files, path);
      return text === undefined ? [] : [[path, Bun.SHA256.hash(text, "hex")] as const];
    });
  return {
    ...findDerivedSettings(files, journal, configFile),
    mode: "full",
    configFile,
    done: journal.done.filter((step) => step === "settings" || step === "allocations"),
    written: Object.fromEntries(written),
    switched: journal.done.includes("watchers"),
    wasAgentEnabled: false,
    wasLegacy: true,
    plugins: isInstalled(plugins) ? [plugins, realpathSync(plugins)] : [],
    directories: ["dcos-net.service", ...HELD_UNITS].map((unit) => `/etc/systemd/system/${unit}.d`),
  } as const;
}

/** Returns the settings that the release added to the file. They are `unverified` if the file has changed since. */
export function findDerivedSettings(
  files: Files,
  journal: FirstJournal,
  path: string,
): { readonly derived?: SettingValues; readonly unverified?: SettingValues } {
  const saved = journal.saved[path];
  if (saved === undefined) return {};
  const original = parseSettingsText(saved ?? undefined, path);
  const entries = Object.entries(parseSettingsText(readText(files, path), path) as SettingValues);
  const added = Object.fromEntries(entries.filter(([key]) => DERIVED_KEYS.includes(key) && !(key in original)));
  return isUnedited(files, journal, path) ? { derived: added } : { unverified: added };
}

/** The journal has no hashes, but the release rewrote the journal after each of its own writes. */
function isUnedited(files: Files, journal: FirstJournal, path: string): boolean {
  const [file, own] = [files.stat(path), files.stat(journal.path)];
  return file !== undefined && own !== undefined && file.modifiedNs <= own.modifiedNs;
}

function readText(files: Files, path: string): string | undefined {
  const bytes = files.read(path);
  return bytes && new TextDecoder().decode(bytes);
}

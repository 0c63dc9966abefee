import { createZooKeeperLeaderFinder } from "../../inventory/adapters/mesos/zookeeper.ts";
import { parseZooKeeperUrl } from "../../inventory/adapters/mesos/zookeeper-url.ts";
import { systemClock } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import type { Files } from "../../lib/storage/files.ts";
import { type MesosDnsConfig, parseHostPort } from "../mesos/config.ts";
import type { HostPort } from "../mesos/state.ts";

/** Discovers the masters for a Mesos-DNS configuration. */
export interface MesosMasters {
  /**
   * Starts discovery if needed and returns the masters. Their order determines which master is queried first and how
   * their DNS names are numbered. With ZooKeeper, the leader is first. Throws a NetError `unavailable` if no master is
   * known.
   */
  list(): Promise<readonly HostPort[]>;
  /** Registers the single listener for changes to the master list. */
  watch(onChange: () => void): void;
  stop(): Promise<void>;
}

/**
 * Discovers masters as Mesos-DNS does. The `Zk` setting is a `zk://` URL, a master's `<host>:<port>`, or the `file://`
 * URL of a file that contains one of these values. The `Masters` setting is used if `Zk` is empty, and until ZooKeeper
 * has reported a leader. Throws a NetError if `Zk` is invalid or its file does not exist.
 */
export function createMasterDiscovery(config: MesosDnsConfig, files: Files): MesosMasters {
  const listed = (config.Masters ?? []).flatMap((master) => parseHostPort(master) ?? []);
  const location = resolveZkSetting(config.Zk.trim(), files);
  const master = parseHostPort(location);
  if (location === "" || master !== undefined) return createStaticDiscovery(master === undefined ? listed : [master]);
  return createZooKeeperDiscovery(location, config.MesosHTTPSOn ? "https" : "http", listed);
}

function resolveZkSetting(zk: string, files: Files): string {
  if (!zk.startsWith("file://")) return zk;
  const path = zk.slice("file://".length);
  const bytes = files.read(path);
  if (bytes !== undefined) return new TextDecoder().decode(bytes).trim();
  throw new NetError("not-found", {
    tried: `read the Zk file ${path}`,
    reason: "the file does not exist",
    remedy: "correct Zk in the Mesos-DNS configuration",
  });
}

function createStaticDiscovery(masters: readonly HostPort[]): MesosMasters {
  return { list: async () => masters, watch: () => {}, stop: async () => {} };
}

function createZooKeeperDiscovery(url: string, scheme: "http" | "https", listed: readonly HostPort[]): MesosMasters {
  let masters = listed;
  let onChange = (): void => {};
  const finder = createZooKeeperLeaderFinder({
    url: parseZooKeeperUrl(url),
    scheme,
    clock: systemClock,
    onMasters: (bases) => {
      masters = bases.flatMap(parseMasterUrl);
      onChange();
    },
  });
  let watching = false;
  return {
    async list() {
      if (!watching) finder.watch(() => {});
      watching = true;
      if (masters.length > 0) return masters;
      const leader = parseMasterUrl(await finder.find(new AbortController().signal));
      return masters.length > 0 ? masters : leader;
    },
    watch: (action) => {
      onChange = action;
    },
    stop: () => finder.stop(),
  };
}

function parseMasterUrl(base: string): HostPort[] {
  const { hostname, port, protocol } = new URL(base);
  const host = hostname.replace(/^\[(.*)\]$/, "$1");
  return [{ host, port: port === "" ? (protocol === "https:" ? 443 : 80) : Number(port) }];
}

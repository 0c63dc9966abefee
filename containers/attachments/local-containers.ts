import type { EngineContainers } from "../../agent/contracts/containers.ts";
import { attachmentAlias, networkAlias } from "../../cni/container-link.ts";
import { hostVethName } from "../../cnm-driver/endpoint-link.ts";
import { RECORD_DIRECTORY } from "../../firewall/records.ts";
import type { LocalContainer } from "../../inventory/local/leases.ts";
import { type HeldLease, NetworkDirectory } from "../../ipam/directory.ts";
import { leaseNetwork } from "../../ipam/docker-network.ts";
import type { Link } from "../../kernel/kernel.ts";
import { contains, formatIp, type Prefix } from "../../lib/address.ts";
import { messageOf } from "../../lib/error.ts";
import type { Services } from "../../lib/services.ts";
import { compareText } from "../../lib/text/compare.ts";

/** The host end of a veth pair. */
export type HostLink = Pick<Link, "index" | "name" | "alias" | "peerNetnsId">;

export interface LocalContainerOptions extends Pick<Services, "files" | "log"> {
  readonly dataDir: string;
  readonly listLinks: () => readonly HostLink[];
  readonly listDockerEndpoints: EngineContainers["attachments"];
  readonly watch: (path: string, onChange: () => void) => () => void;
}

interface Interface extends LocalContainer {
  readonly host: HostLink | undefined;
}

interface LinkedLease extends HeldLease {
  /** The interface index of the host end, which changes if the container is attached again. */
  readonly port: number | undefined;
}

/** Every container of a DC/OS host can have a second link on this network, which carries only DNS queries. */
const DNS_LINK_NETWORK = "spartan";
const MAX_ID_LENGTH = 128;

/**
 * Lists this node's containers from their address leases, so that an ADD needs no extra work. The namespaces of the
 * canary and the probes have no leases.
 */
export class LocalContainers {
  readonly #options: LocalContainerOptions;
  readonly #watches = new Map<string, () => void>();
  /** The leases of each directory, until the directory changes. */
  readonly #scans = new Map<string, { readonly modifiedNs: bigint | undefined; readonly held: readonly HeldLease[] }>();
  /** The link aliases of the leases that have had a link. */
  #linked = new Set<string>();
  /** The leases with a link at the last listing, by network. A container keeps its identity if its file is lost. */
  #attached = new Map<string, readonly LinkedLease[]>();

  constructor(options: LocalContainerOptions) {
    this.#options = options;
  }

  /** `overlays` and `ranges` are the names and the address ranges of the cluster's overlays. */
  list(overlays: readonly string[], ranges: readonly Prefix[]): LocalContainer[] {
    const { files, dataDir, listLinks, listDockerEndpoints } = this.#options;
    const links = listLinks();
    const directories = files.list(dataDir);
    // Other plugins keep their leases in the same directory.
    const hasLink = (name: string): boolean => links.some(({ alias }) => alias?.startsWith(networkAlias(name)));
    const networks = [...new Set([...directories, ...this.#attached.keys()])].filter(
      (name) => overlays.includes(name) || (name !== DNS_LINK_NETWORK && hasLink(name)),
    );
    const docker = directories.filter((name) => overlays.some((overlay) => name === leaseNetwork(overlay, 4)));
    // A container gets its host ports after its lease.
    this.#watch([dataDir, ...[...networks, ...docker].map((name) => `${dataDir}/${name}`), RECORD_DIRECTORY]);
    const byName = new Map(links.map((host) => [host.name, host]));
    const endpoints = listDockerEndpoints({ link: (name) => byName.get(name) }).map(
      ({ endpointId: id, addresses }): Interface => ({
        id,
        runtime: "docker",
        addresses,
        host: byName.get(hostVethName(id)),
      }),
    );
    return mergeInterfaces([...this.#listCniInterfaces(networks, ranges, links), ...endpoints]);
  }

  stop(): void {
    this.#watch([]);
  }

  #listCniInterfaces(networks: readonly string[], ranges: readonly Prefix[], links: readonly HostLink[]): Interface[] {
    const byAlias = new Map(links.map((host) => [host.alias, host]));
    const linked = new Set<string>();
    const attached = new Map<string, readonly LinkedLease[]>();
    const listLeases = (network: string): readonly HeldLease[] => {
      const findPort = ({ holder: { id, ifname = "" } }: HeldLease): number | undefined =>
        byAlias.get(attachmentAlias({ network, containerId: id, ifname }))?.index;
      const read = this.#readLeases(network).map((lease) => ({ ...lease, port: findPort(lease) }));
      const kept = this.#attached.get(network)?.filter((lease) => findPort(lease) === lease.port) ?? [];
      const leases = [...new Map([...read, ...kept].map((lease) => [formatIp(lease.ip), lease])).values()];
      const withLink = leases.filter(({ port }) => port !== undefined);
      if (withLink.length > 0) attached.set(network, withLink);
      return leases;
    };
    const interfaces = networks.flatMap((network) =>
      listLeases(network).flatMap(({ ip, holder: { id, ifname = "" } }): Interface | [] => {
        const alias = attachmentAlias({ network, containerId: id, ifname });
        const [host, address] = [byAlias.get(alias), formatIp(ip)];
        if (host !== undefined || this.#linked.has(alias)) linked.add(alias);
        // The container has ended without a DEL call. If the lease never had a link, another plugin has made one.
        if (host === undefined && linked.has(alias)) return [];
        if (ranges.some((range) => contains(range, ip))) return { id, runtime: "cni", addresses: [address], host };
        return host === undefined ? [] : { id, runtime: "cni", addresses: [], local: [{ network, address }], host };
      }),
    );
    this.#linked = linked;
    this.#attached = attached;
    return interfaces;
  }

  #readLeases(network: string): readonly HeldLease[] {
    const { files, dataDir } = this.#options;
    const path = `${dataDir}/${network}`;
    const modifiedNs = files.stat(path)?.modifiedNs;
    const known = this.#scans.get(path);
    if (known !== undefined && known.modifiedNs === modifiedNs) return known.held;
    const { held, empty } = new NetworkDirectory(files, path).scan();
    // The modification time is too coarse without a watch, and does not change when a plugin fills an empty file.
    if (empty.length === 0 && this.#watches.keys().some((key) => key.endsWith(` ${path}`)))
      this.#scans.set(path, { modifiedNs, held });
    return held;
  }

  #watch(paths: readonly string[]): void {
    const { files, log, watch } = this.#options;
    // inotify follows the inode, so a directory that was recreated needs a new watch.
    const wanted = new Map<string, string>(
      paths.flatMap((path) => {
        const inode = files.stat(path)?.inode;
        return inode === undefined ? [] : [[`${inode} ${path}`, path] as const];
      }),
    );
    for (const [key, unwatch] of this.#watches) {
      if (wanted.has(key)) continue;
      unwatch();
      this.#watches.delete(key);
      this.#scans.clear();
    }
    for (const [key, path] of wanted) {
      try {
        this.#watches.getOrInsertComputed(key, () => watch(path, () => this.#scans.delete(path)));
      } catch (error) {
        log.debug("leases are only polled", { problem: messageOf(error) });
      }
    }
  }
}

/** Combines the interfaces that have the same container ID or the same network namespace. */
function mergeInterfaces(interfaces: readonly Interface[]): LocalContainer[] {
  // Link indexes increase, so a later interface does not rename the container.
  const indexOf = ({ host }: Interface): number => host?.index ?? Number.MAX_SAFE_INTEGER;
  const sorted = interfaces.toSorted((a, b) => indexOf(a) - indexOf(b) || compareText(a.id, b.id));
  const namespaces = new Map<string, number | string>();
  const groups = Map.groupBy(sorted, ({ id, host }) => namespaces.getOrInsert(id, host?.peerNetnsId ?? id));
  return [...groups.values()].flatMap((group) =>
    group.slice(0, 1).map(({ id, runtime }) => ({
      id: id.replace(/[^\w.-]/g, "_").slice(0, MAX_ID_LENGTH),
      runtime,
      addresses: group.flatMap(({ addresses }) => addresses).sort(),
      links: new Map(group.flatMap(({ addresses, host }) => (host ? addresses.map((each) => [each, host.name]) : []))),
      local: group.flatMap(({ local = [] }) => local).sort((a, b) => compareText(a.address, b.address)),
    })),
  );
}

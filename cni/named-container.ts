import { formatIp, hostPrefix, type Ip } from "../lib/address.ts";
import { ignoreErrno, messageOf } from "../lib/error.ts";
import {
  asAbsolutePath,
  asFlag,
  asIp,
  type ConfigObject,
  optional,
  readList,
  required,
} from "../lib/formats/go-json.ts";
import {
  type ContainerRecord,
  MAX_RECORD_BYTES,
  NOMAD_RUNTIME,
  type RecordExtension,
  recordFileName,
  releasedDirectory,
  releasedPath,
  SHORT_NAME_DOMAIN,
  selectExtension,
} from "../lib/host/container-records.ts";
import type { Files } from "../lib/storage/files.ts";
import { parseObject } from "./config.ts";
import { type ContainerIdentity, identifyContainer } from "./container-identity.ts";
import { attachmentNumber, type NetworkAttachment } from "./container-link.ts";
import { setNameserver } from "./container-resolv-conf.ts";
import { MAX_NAMESERVERS, selectReachableServers } from "./nameservers.ts";
import { buildAllocationDns, identifyAllocation } from "./nomad-allocation.ts";
import type { Call } from "./protocol.ts";
import type { Result } from "./result.ts";

/**
 * Returns undefined unless the caller is Nomad, Podman or nerdctl. `settings` is the configuration's `dcosNet.names`,
 * with the record `directory`, the `nameservers`, and the flags `local` for a single-host network and `unnamed` for no
 * DNS.
 */
export function findNamedContainer(call: Call, files: Files, settings: ConfigObject): NamedContainer | undefined {
  // The other nodes cannot reach an allocation at its address on a single-host network.
  const allocation = optional(settings, "local", asFlag) ? undefined : identifyAllocation(call);
  const identity = allocation ?? identifyContainer(call, files);
  return identity && new NamedContainer(call, files, settings, identity);
}

/** Withdraws the attachment's names, if it has any. */
export function releaseNames(attachment: NetworkAttachment, files: Files, directory: string): void {
  // No later ADD needs such a record, and a host without an agent would never prune it.
  files.remove(locateRecord(attachment, directory, "record").active);
  const { active, released } = locateRecord(attachment, directory, "json");
  if (files.stat(active) === undefined) return;
  files.makeDirectory(releasedDirectory(directory));
  // The agent releases the record if the link disappears first.
  ignoreErrno(["ENOENT"], () => files.rename(active, released));
}

/** The part of an ADD that gives a container its names and its DNS server. */
export class NamedContainer {
  readonly #call: Call;
  readonly #files: Files;
  readonly #identity: ContainerIdentity;
  readonly #scope: Pick<ContainerRecord, "overlay" | "isUnnamed">;
  readonly #paths: ReturnType<typeof locateRecord>;
  readonly #nameservers: readonly Ip[];

  constructor(call: Call, files: Files, settings: ConfigObject, identity: ContainerIdentity) {
    this.#call = call;
    this.#files = files;
    this.#identity = identity;
    this.#scope = {
      ...(!optional(settings, "local", asFlag) && { overlay: call.network }),
      ...(optional(settings, "unnamed", asFlag) && { isUnnamed: true }),
    };
    const extension = selectExtension({ ...identity, ...this.#scope });
    this.#paths = locateRecord(call, required(settings, "directory", asAbsolutePath), extension);
    this.#nameservers = readList(settings, "nameservers", asIp);
  }

  /** Returns the addresses that the attachment had before the container stopped. */
  previousAddresses(): readonly Ip[] {
    // A single-host network allocates in the same order as the reference plugins.
    if (this.#scope.overlay === undefined) return [];
    const { active, released } = this.#paths;
    try {
      const bytes = this.#files.read(released, MAX_RECORD_BYTES) ?? this.#files.read(active, MAX_RECORD_BYTES);
      if (bytes === undefined) return [];
      return readList({ at: "", fields: parseObject(new TextDecoder().decode(bytes), released) }, "addresses", asIp);
    } catch (error) {
      this.#call.note(`cannot read the container's previous addresses: ${messageOf(error)}`);
      return [];
    }
  }

  /**
   * Adds the DNS settings to an allocation. The server identifies the client by its address, so the queries
   * need their own route in case the default route belongs to another network.
   */
  withDns(allocation: Result): Result {
    const server = this.#chooseNameserver(allocation);
    if (server === undefined) return allocation;
    const routes = [...allocation.routes, { dst: hostPrefix(server) }];
    if (this.#identity.runtime === NOMAD_RUNTIME)
      return { ...allocation, routes, dns: buildAllocationDns(this.#files, this.#identity, formatIp(server)) };
    // Podman 4 appends the host's servers. musl queries all servers in parallel and accepts their NXDOMAIN responses.
    const nameservers = Array.from({ length: MAX_NAMESERVERS }, () => formatIp(server));
    return { ...allocation, routes, dns: { nameservers, search: [SHORT_NAME_DOMAIN] } };
  }

  /** Publishes the names. `link` is the host end of the veth pair. */
  register(result: Result, link: string): void {
    const { resolvConf, ...names } = this.#identity;
    const { directory, active, released } = this.#paths;
    const server = this.#chooseNameserver(result);
    // A single-host network must not undo the change that the container's overlay has made.
    if (resolvConf !== undefined && this.#scope.overlay !== undefined)
      setNameserver(this.#files, resolvConf, server && formatIp(server));
    const addresses = result.ips.map(({ address }) => formatIp(address.ip));
    const record: ContainerRecord = { ...names, ...this.#scope, addresses, link };
    this.#files.makeDirectory(directory);
    this.#files.remove(released);
    this.#files.replace(active, `${JSON.stringify(record)}\n`, 0o644);
  }

  /**
   * Each interface of a container gets another server address if possible, because `podman network disconnect` removes
   * the network's servers from resolv.conf even if another network has the same servers.
   */
  #chooseNameserver(result: Result): Ip | undefined {
    const usable = selectReachableServers(this.#nameservers, result);
    const candidates = usable.filter(({ family }) => family === usable[0]?.family);
    return candidates[Number(/\d{1,6}$/.exec(this.#call.ifname)?.[0] ?? 0) % candidates.length];
  }
}

export function locateRecord(attachment: NetworkAttachment, directory: string, extension: RecordExtension) {
  const key = `${attachment.containerId.slice(0, 64)}-${attachmentNumber({ ...attachment, ifname: "" }).toString(16)}`;
  const name = recordFileName(key, attachmentNumber(attachment).toString(16), extension);
  return { directory, active: `${directory}/${name}`, released: releasedPath(directory, name) };
}

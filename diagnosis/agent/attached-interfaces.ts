import { listActiveNetns } from "../../agent/host/process.ts";
import { parseAttachmentAlias } from "../../cni/container-link.ts";
import { findEndpointId } from "../../cnm-driver/endpoint-link.ts";
import type { Kernel, Link } from "../../kernel/kernel.ts";
import { currentLinks } from "../../kernel/listings.ts";
import { readPeerInterfaces } from "../../kernel/netns/peers.ts";
import { formatIp, formatPrefix } from "../../lib/address.ts";
import { memoUntilChange } from "../../lib/collections/memo.ts";
import { mapSliced } from "../../lib/scheduling/time-slice.ts";
import { readText } from "../../lib/storage/text-file.ts";
import { type ContainerInspection, shellSafeLinkName, unlessExited } from "./containers.ts";

const MAX_CGROUP_BYTES = 65_536;

/** A container's interface on one bridge. */
export type AttachedInterface = Pick<ContainerInspection, "id" | "pid" | "link" | "port" | "addresses">;

/**
 * Reads only the addresses of the containers that are not inspected in full: those of Docker, and those on single-host
 * networks. It reuses its result until the kernel's revision changes, which happens at least once a minute.
 */
export class AttachedInterfaces {
  readonly #kernel: Kernel;
  /** Returns the same object until the host's links may have changed. */
  readonly #scan;
  #known: readonly AttachedInterface[] = [];

  constructor(kernel: Kernel) {
    this.#kernel = kernel;
    this.#scan = memoUntilChange(kernel, (excluded: readonly string[]) => ({
      ports: listPorts(currentLinks(kernel), excluded),
      reads: 0,
    }));
  }

  /** Pass the same list of `excluded` bridges while it is unchanged. With `isThorough`, no result is reused. */
  async list(excluded: readonly string[], isThorough: boolean): Promise<readonly AttachedInterface[]> {
    const scan = this.#scan(excluded);
    // A container's first process can start after its link has been attached, so a missing port gets a second search.
    const isCurrent = scan.reads >= (this.#known.length === scan.ports.length ? 1 : 2);
    if (isCurrent && !isThorough) return this.#known;
    const ports = new Map(scan.ports.map((port) => [port.index, port]));
    const found = await mapSliced(this.#listProcesses(ports), (pid) => this.#read(ports, pid));
    scan.reads++;
    this.#known = found.flat().sort((a, b) => a.port.index - b.port.index);
    return this.#known;
  }

  /** Yields the known containers first, and searches all processes only for the ports that remain. */
  *#listProcesses(remaining: ReadonlyMap<number, Link>): Generator<number> {
    const known = new Set(this.#known.flatMap(({ pid, port }) => (remaining.has(port.index) ? pid : [])));
    yield* known;
    if (remaining.size === 0) return;
    for (const { pid } of listActiveNetns()) if (remaining.size > 0 && !known.has(pid)) yield pid;
  }

  #read(remaining: Map<number, Link>, pid: number): AttachedInterface[] {
    const peers = unlessExited(() => readPeerInterfaces(this.#kernel, remaining, `/proc/${pid}/ns/net`)) ?? [];
    return peers.map(({ port, link, addresses }) => {
      remaining.delete(port.index);
      const dev = shellSafeLinkName(link);
      return {
        id: parseAttachmentAlias(port.alias)?.containerId ?? readDockerId(pid) ?? port.name,
        pid,
        link: dev,
        port,
        addresses: addresses.map((address) => ({ ip: formatIp(address.ip), prefix: formatPrefix(address), dev })),
      };
    });
  }
}

function listPorts(links: readonly Link[], excluded: readonly string[]): Link[] {
  const skipped = new Set(links.flatMap(({ name, index }) => (excluded.includes(name) ? index : [])));
  return links.filter(
    (link) =>
      link.master !== undefined &&
      !skipped.has(link.master) &&
      (findEndpointId(link) ?? parseAttachmentAlias(link.alias)) !== undefined,
  );
}

/** Returns the short ID of a process's container, which Docker puts in the name of the cgroup. */
function readDockerId(pid: number): string | undefined {
  const cgroups = unlessExited(() => readText(`/proc/${pid}/cgroup`, MAX_CGROUP_BYTES));
  return cgroups
    ?.match(/[0-9a-f]{64}/g)
    ?.at(-1)
    ?.slice(0, 12);
}

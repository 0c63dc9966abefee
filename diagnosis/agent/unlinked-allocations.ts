import { open } from "node:fs/promises";
import { listActiveNetns, listProcessesIn, netnsIdentity } from "../../agent/host/process.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { inNamespace } from "../../kernel/netns/in-namespace.ts";
import { memoUntilChange } from "../../lib/collections/memo.ts";
import { ALLOCATION_ID } from "../../lib/host/container-records.ts";
import { mapSliced } from "../../lib/scheduling/time-slice.ts";
import type { Files } from "../../lib/storage/files.ts";
import type { DisconnectedContainer } from "../observations.ts";
import { unlessExited } from "./containers.ts";
import { ProcessFileReader } from "./process-file-reader.ts";

/** The CNI library keeps each result from ADD until DEL, even across a reboot, as NETWORK-CONTAINER-INTERFACE. */
const RESULT_DIR = "/var/lib/cni/results";
const RESULT_NAME = /^(.+)-(.{36})-eth\d+$/;
const ALLOCATION_VARIABLE = /(?:^|\0)NOMAD_ALLOC_ID=([0-9a-f-]{36})\0/;
const MAX_ENVIRONMENT_BYTES = 256 << 10;
const MAX_PROCESSES_PER_NETNS = 8;

/**
 * Finds Nomad allocations that run without their network, as they do if Nomad does not repeat ADD after a reboot. Only
 * a stored CNI result proves that an allocation should have a link, so the network mode `none` is never reported.
 */
export class UnlinkedAllocations {
  readonly #kernel: Kernel;
  /** Returns the same object until the kernel's revision changes, which happens at least once a minute. */
  readonly #scan;
  readonly #environments = new ProcessFileReader(readEnvironment);

  constructor(kernel: Kernel, files: Pick<Files, "list">) {
    this.#kernel = kernel;
    this.#scan = memoUntilChange(kernel, () => ({
      networks: listResultsWithoutLink(kernel, files.list(RESULT_DIR)),
      isClear: false,
    }));
  }

  async find(): Promise<DisconnectedContainer[]> {
    const scan = this.#scan();
    if (scan.networks.size === 0 || scan.isClear) return [];
    const unlinked = await this.#listUnlinked(scan.networks);
    scan.isClear = unlinked.length === 0;
    return unlinked.map((id) => ({
      container: id,
      address: undefined,
      change: `the Nomad allocation runs without its link to network ${scan.networks.get(id)}`,
      remedy: `replace the allocation: \`nomad alloc stop ${id}\`; after a reboot, Nomad restores networks only if its cni_path has a bridge plugin of release 1.3.0 or later`,
    }));
  }

  async #listUnlinked(networks: ReadonlyMap<string, string>): Promise<string[]> {
    const host = netnsIdentity("/proc/self/ns/net");
    const namespaces = await mapSliced(listActiveNetns(), ({ identity, path }) => ({
      identity,
      isLinked: identity === host ? undefined : unlessExited(() => inNamespace(this.#kernel, path, hasLink)),
    }));
    const listAllocations = async (isLinked: boolean): Promise<Set<string>> => {
      const ids = new Set<string>();
      for (const { identity } of namespaces.filter((each) => each.isLinked === isLinked)) {
        const id = await this.#readAllocationId(identity);
        if (id !== undefined && networks.has(id)) ids.add(id);
      }
      return ids;
    };
    const suspects = await listAllocations(false);
    // A connected task can put a child process into an empty namespace, as browsers do.
    return suspects.size === 0 ? [] : [...suspects.difference(await listAllocations(true))];
  }

  /** The first process of a Docker allocation is its pause container, which lacks the variable. */
  async #readAllocationId(identity: string): Promise<string | undefined> {
    for (const { pid } of listProcessesIn(new Set([identity])).slice(0, MAX_PROCESSES_PER_NETNS)) {
      const id = ALLOCATION_VARIABLE.exec(await this.#environments.read(pid))?.[1];
      if (id !== undefined) return id;
    }
    return undefined;
  }
}

/** Returns the networks by allocation ID. Other vendors' links have no alias, so they count as missing. */
function listResultsWithoutLink(kernel: Kernel, fileNames: readonly string[]): Map<string, string> {
  const results = fileNames.flatMap((name) => {
    const [, network, id] = RESULT_NAME.exec(name) ?? [];
    return network === undefined || id === undefined || !ALLOCATION_ID.test(id) ? [] : [[id, network] as const];
  });
  const linked = new Set(results.length === 0 ? [] : kernel.links().map(({ alias }) => alias?.split(" ")[2]));
  return new Map(results.filter(([id]) => !linked.has(id)));
}

/** Tunnel modules add a device such as `sit0` to every namespace, which stays down. */
function hasLink(inside: Kernel): boolean {
  return inside.links().some(({ name, up, kind }) => name !== "lo" && (up || kind === "veth"));
}

async function readEnvironment(pid: number): Promise<string> {
  await using file = await open(`/proc/${pid}/environ`);
  const { buffer, bytesRead } = await file.read(new Uint8Array(MAX_ENVIRONMENT_BYTES), 0, MAX_ENVIRONMENT_BYTES, 0);
  return new TextDecoder().decode(buffer.subarray(0, bytesRead));
}

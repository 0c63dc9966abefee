import { bootId } from "../../agent/host/process.ts";
import { withdrawTaskAddresses } from "../../cni/task-file.ts";
import { isPreviousBootFile, PODMAN_FRAMEWORK, podmanFileName } from "../../inventory/adapters/file/podman-files.ts";
import { contains, formatIp, parsePrefix, tryParseIp } from "../../lib/address.ts";
import { readArray, readString } from "../../lib/formats/lenient-json.ts";
import type { Files } from "../../lib/storage/files.ts";
import type { Attached, NetavarkCall } from "./attach.ts";
import type { PluginConfig } from "./host.ts";
import type { PodmanNetwork } from "./network.ts";

export const SEARCH_DOMAIN = `${PODMAN_FRAMEWORK}.containerip.dcos.thisdcos.directory`;
/** Matches the short container ID that Podman adds as an alias. */
const SHORT_ID = /^[0-9a-f]{12}$/;

/** Registers Podman containers with the agent by writing task files. */
export class ContainerNames {
  readonly #files: Files;
  readonly #directory: string;
  readonly #bootId = bootId();

  constructor(files: Files, { task_dir }: PluginConfig) {
    this.#files = files;
    this.#directory = task_dir;
  }

  /** Adds the container's addresses on one network to its task file. */
  add({ container_id: id, container_name: name, network_options }: NetavarkCall, { ips }: Attached): void {
    if (this.#directory === "") return;
    this.#removeStaleFiles();
    const aliases = (network_options.aliases ?? []).filter((alias) => !SHORT_ID.test(alias));
    const addresses = ips.map(({ address }) => formatIp(parsePrefix(address).ip));
    this.#write(id, [...new Set([name, ...aliases])], [...new Set([...this.#readAddresses(id), ...addresses])]);
  }

  /** Removes the container's addresses on one network from its task file. */
  remove({ container_id: id, network }: NetavarkCall): void {
    if (this.#directory === "") return;
    withdrawTaskAddresses(this.#files, this.#path(id), (address) => isOnNetwork(network, address));
  }

  /** Returns a container's registered names, with its own name first, and its addresses on one network. */
  find(id: string, network: PodmanNetwork): { readonly names: string[]; readonly addresses: string[] } {
    if (this.#directory === "") return { names: [], addresses: [] };
    return {
      names: this.#readTasks(id).flatMap((task) => readString(task, "name") ?? []),
      addresses: this.#readAddresses(id).filter((address) => isOnNetwork(network, address)),
    };
  }

  #path(id: string): string {
    return `${this.#directory}/${podmanFileName(this.#bootId, id)}`;
  }

  #write(id: string, names: readonly string[], addresses: readonly string[]): void {
    const tasks = names.map((name, index) => ({ id: `${id.slice(0, 12)}.${index}`, name, addresses }));
    this.#files.makeDirectory(this.#directory);
    this.#files.replace(this.#path(id), `${JSON.stringify({ framework: PODMAN_FRAMEWORK, tasks }, null, 2)}\n`, 0o644);
  }

  #readTasks(id: string): readonly unknown[] {
    const bytes = this.#files.read(this.#path(id));
    const file: unknown = bytes === undefined ? undefined : JSON.parse(new TextDecoder().decode(bytes));
    return readArray(file, "tasks");
  }

  #readAddresses(id: string): string[] {
    const [task] = this.#readTasks(id);
    return readArray(task, "addresses").filter((address): address is string => typeof address === "string");
  }

  #removeStaleFiles(): void {
    const isOld = (name: string) => isPreviousBootFile(name, this.#bootId);
    for (const name of this.#files.list(this.#directory).filter(isOld))
      this.#files.remove(`${this.#directory}/${name}`);
  }
}

function isOnNetwork({ subnets }: PodmanNetwork, text: string): boolean {
  const ip = tryParseIp(text);
  return ip !== undefined && (subnets ?? []).some(({ subnet }) => contains(parsePrefix(subnet), ip));
}

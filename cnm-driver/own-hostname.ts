import * as v from "valibot";
import { messageOf } from "../lib/error.ts";
import type { Services } from "../lib/services.ts";
import { StateFile } from "../lib/storage/state-file.ts";
import { editHostsFile } from "./hosts-file.ts";
import type { EndpointRecord, HostsEntry, NetworkRecord } from "./record.ts";
import type { DockerStore } from "./store.ts";

const DEFAULT_DATA_ROOT = "/var/lib/docker";
const MAPPED_PREFIX = "::ffff:";
const CONTAINER_ID = /^[0-9a-f]{64}$/;
/** A hostname with its domain, and the bare hostname. */
const MAX_LINE_LENGTH = 600;
/** Covers file systems with coarse timestamps. */
const TIMESTAMP_SLACK_MS = 2000;
/** Docker 28.0 omits the EndpointOperInfo call if another of the container's networks reports ports. */
const FALLBACK_MS = 1000;

const schema = v.object({ dataRoot: v.pipe(v.string(), v.startsWith("/")) });

export interface OwnHostnameDependencies extends Pick<Services, "files" | "clock" | "log"> {
  readonly store: DockerStore;
  readonly stateDir: string;
  readonly findEngineRoot: () => string | undefined;
}

/**
 * Corrects a container's own line in its /etc/hosts. Docker 28.0 to 29.0 write an address that a plugin has allocated
 * as `::ffff:10.0.0.2`. Docker does not identify the container to a driver, so the file is found by its modification
 * time and content. All paths are in Docker's data directory, never in a container's file system.
 */
export class OwnHostnames {
  readonly #dependencies: OwnHostnameDependencies;
  /** Docker starts containers before its API is available, so the directory must be known after a reboot. */
  readonly #file: StateFile<v.InferOutput<typeof schema>>;
  #dataRoot: string;
  /** Cancels the fallback of each joined endpoint whose line has not been checked, by endpoint ID. */
  readonly #pending = new Map<string, () => void>();

  constructor(dependencies: OwnHostnameDependencies) {
    this.#dependencies = dependencies;
    this.#file = new StateFile(dependencies.files, `${dependencies.stateDir}/engine.json`, { schema, maxBytes: 8192 });
    this.#dataRoot = this.#file.tryRead()?.dataRoot ?? DEFAULT_DATA_ROOT;
  }

  /** Sets Docker's data directory. If saving fails, it rejects, but the directory applies until the agent exits. */
  async setDataRoot(dataRoot: string): Promise<void> {
    this.#dataRoot = dataRoot;
    if (dataRoot === (this.#file.tryRead()?.dataRoot ?? DEFAULT_DATA_ROOT)) return;
    await this.#file.writeDurably({ dataRoot });
  }

  /** Call at the end of Join, after which Docker writes the line. */
  joined({ isBound, foreignIpam }: NetworkRecord, { id }: EndpointRecord): void {
    if (foreignIpam && isBound !== true) return;
    this.#takePending(id);
    const cancel = this.#dependencies.clock.schedule(FALLBACK_MS, () => this.correct(id));
    this.#pending.set(id, cancel);
  }

  /** Removes the corrected lines, which Docker no longer recognizes as its own. Never throws. */
  left({ id, hostsEntries = [] }: EndpointRecord): void {
    this.#takePending(id);
    for (const { container, line } of hostsEntries) {
      this.#attempt(id, () => {
        const path = `${this.#findDirectory()}/${container}/hosts`;
        if (this.#dependencies.files.stat(path) === undefined) return;
        editHostsFile(path, (lines) => lines.filter((_line, index) => index !== lines.lastIndexOf(line)));
      });
    }
  }

  /** Acts once after each Join. Never throws. */
  correct(id: string): void {
    const { store, files } = this.#dependencies;
    const endpoint = store.endpoint(id);
    const address = endpoint?.addresses.find((each) => !each.includes(":"))?.replace(/\/.*/, "");
    if (!this.#takePending(id) || endpoint?.joined !== true || address === undefined) return;
    const isMapped = (line: string): boolean =>
      line.startsWith(`${MAPPED_PREFIX}${address}\t`) && line.length <= MAX_LINE_LENGTH;
    const minModifiedNs = BigInt(Math.floor(endpoint.createdAt) - TIMESTAMP_SLACK_MS) * 1_000_000n;
    const hostsEntries: HostsEntry[] = [];
    const correctFile = (container: string, path: string): void => {
      const stat = files.stat(path);
      if (stat?.type !== "file" || stat.modifiedNs < minModifiedNs) return;
      editHostsFile(path, (lines) => {
        const index = lines.findLastIndex(isMapped);
        const line = lines[index]?.slice(MAPPED_PREFIX.length);
        if (line === undefined) return lines;
        hostsEntries.push({ container, line });
        return lines.with(index, line);
      });
    };
    this.#attempt(id, () => {
      const directory = this.#findDirectory();
      // Any container can copy the line into its own file, so the search does not end at the first match.
      for (const container of files.list(directory).filter((name) => CONTAINER_ID.test(name)))
        this.#attempt(id, () => correctFile(container, `${directory}/${container}/hosts`));
      if (hostsEntries.length > 0) store.putEndpoint({ ...endpoint, hostsEntries });
    });
  }

  #takePending(id: string): boolean {
    this.#pending.get(id)?.();
    return this.#pending.delete(id);
  }

  #findDirectory(): string {
    return `${this.#dependencies.findEngineRoot() ?? ""}${this.#dataRoot}/containers`;
  }

  #attempt(endpoint: string, action: () => void): void {
    try {
      action();
    } catch (error) {
      const fields = { endpoint: endpoint.slice(0, 12), problem: messageOf(error) };
      this.#dependencies.log.warn("Docker hosts file not updated", fields);
    }
  }
}

import { hasErrno, messageOf, NetError } from "../../../lib/error.ts";
import { flag, ipText, list, matching, maybe, object, text } from "../../../lib/formats/shape.ts";
import {
  type ContainerRecord,
  isRecordFileName,
  MAX_RECORD_BYTES,
  NOMAD_RUNTIME,
  releasedDirectory,
  releasedPath,
} from "../../../lib/host/container-records.ts";
import { type Controller, startController } from "../../../lib/scheduling/controller.ts";
import { REST_MS } from "../../../lib/scheduling/rest.ts";
import type { Services } from "../../../lib/services.ts";
import type { FileStat } from "../../../lib/storage/files.ts";
import { compareText } from "../../../lib/text/compare.ts";
import type { ContainerReport } from "../../container.ts";
import { CNI_PREFIX } from "../../container.ts";
import { LIMIT } from "../../limit.ts";
import type { WatchDirectory } from "../file/source.ts";
import { Problems } from "../problems.ts";
import type { Source, SourceSink } from "../source.ts";

/** A container that ends without a DEL call keeps its names for at most this long. */
export const POLL_INTERVAL_MS = 5000;
const MAX_RECORDS = 16_384;
export const MAX_RELEASED_RECORDS = 1024;
/** Has an entry for each link in the reader's network namespace. */
const LINK_DIRECTORY = "/proc/sys/net/ipv4/conf";

/** The publisher applies the stricter limits of a workload, and its error names the container. */
const anyText = text(MAX_RECORD_BYTES);
const parseRecord = object<ContainerRecord>({
  id: anyText,
  name: anyText,
  runtime: maybe(text(LIMIT.word)),
  group: maybe(anyText),
  job: maybe(anyText),
  taskGroup: maybe(anyText),
  overlay: maybe(anyText),
  network: anyText,
  addresses: list(ipText, LIMIT.addresses, 1),
  aliases: list(anyText, MAX_RECORD_BYTES),
  isUnnamed: maybe(flag),
  link: matching(/^\w+$/, "a link name", 15),
});

export interface CniSourceOptions extends Pick<Services, "files" | "clock" | "random"> {
  readonly directory: string;
  readonly watch: WatchDirectory;
  /** Receives the records of Nomad allocations after each scan. They are not published as containers. */
  readonly onAllocations?: (records: readonly ContainerRecord[]) => void;
}

interface Entry {
  readonly stat: FileStat;
  /** Undefined if the file is invalid. */
  readonly record: ContainerRecord | undefined;
  /** Monotonic time at which the record's link was first missing. */
  staleSince?: number;
}

/** Publishes the Podman and nerdctl containers that the CNI plugin has recorded. Reports containers, but no tasks. */
export class CniSource implements Source {
  readonly name = "cni";
  readonly containerPrefix = CNI_PREFIX;
  readonly #options: CniSourceOptions;
  /** Entries by file name. */
  readonly #entries = new Map<string, Entry>();
  readonly #problems = new Problems(
    (error) => this.#noteProblem(error),
    (rest) => this.#noteResolved(rest),
  );
  #hasProblem = false;
  /** The reported containers by ID. Undefined until the first report. */
  #containers: ReadonlyMap<string, ContainerReport> | undefined;
  #sink: SourceSink | undefined;
  #controller: Controller | undefined;
  #watched: { readonly inode: bigint; readonly stop: () => void } | undefined;
  #prunedAt: bigint | undefined;

  constructor(options: CniSourceOptions) {
    this.#options = options;
  }

  get isIdle(): boolean {
    return this.#entries.size === 0 && !this.#hasProblem;
  }

  start(sink: SourceSink): void {
    const { directory, clock, random } = this.#options;
    this.#sink = sink;
    this.#controller = startController(clock, {
      name: "cni-tasks",
      run: () => this.#scan(),
      // A container that ends takes its link with it, which ends the rest.
      pace: [POLL_INTERVAL_MS, REST_MS],
      minGapMs: 5,
      backoff: { first: 100, max: POLL_INTERVAL_MS },
      random,
      onFailure: (cause) => {
        const remedy = "check that the directory is writable and that inotify watches are available";
        const tried = `read the container records in ${directory}`;
        this.#problems.note("", new NetError("io", { tried, reason: messageOf(cause), remedy, cause }));
      },
    });
  }

  async stop(): Promise<void> {
    this.#sink = undefined;
    this.#watched?.stop();
    await this.#controller?.stop();
  }

  #scan(): void {
    const { directory, files } = this.#options;
    try {
      this.#watchDirectory();
    } finally {
      // Without a watch, the retries still find the records.
      const names = new Set(files.list(directory).filter(isRecordFileName));
      for (const name of this.#entries.keys()) if (!names.has(name)) this.#forget(name);
      const live = [...names].slice(0, MAX_RECORDS).flatMap((name) => this.#readLiveRecord(name) ?? []);
      this.#report(mergeRecords(live.filter(({ runtime }) => runtime !== NOMAD_RUNTIME)));
      this.#options.onAllocations?.(live.filter(({ runtime }) => runtime === NOMAD_RUNTIME));
    }
    this.#pruneReleased();
    this.#problems.clear("");
  }

  /** Renews the watch if the directory was replaced, because inotify follows the old inode. */
  #watchDirectory(): void {
    const { directory, files, watch } = this.#options;
    const inode = files.stat(directory)?.inode;
    if (inode !== undefined && inode === this.#watched?.inode) return;
    this.#watched?.stop();
    this.#watched = undefined;
    files.makeDirectory(releasedDirectory(directory));
    this.#watched = {
      inode: files.stat(directory)?.inode ?? 0n,
      stop: watch(directory, () => this.#controller?.request()),
    };
  }

  #forget(name: string): void {
    this.#entries.delete(name);
    this.#problems.clear(name);
  }

  #readLiveRecord(name: string): ContainerRecord | undefined {
    const { directory, files, clock } = this.#options;
    const stat = files.stat(`${directory}/${name}`);
    if (stat === undefined) return undefined;
    const known = this.#entries.get(name);
    const isUnchanged = known?.stat.inode === stat.inode && known.stat.modifiedNs === stat.modifiedNs;
    const entry = isUnchanged ? known : { stat, record: this.#parse(name) };
    this.#entries.set(name, entry);
    if (entry.record === undefined || files.stat(`${LINK_DIRECTORY}/${entry.record.link}`) !== undefined)
      return entry.record;
    // Wait before moving the file, because a restarting container may be about to replace it.
    entry.staleSince ??= clock.monotonic();
    if (clock.monotonic() - entry.staleSince >= POLL_INTERVAL_MS) this.#release(name);
    return undefined;
  }

  #parse(name: string): ContainerRecord | undefined {
    const path = `${this.#options.directory}/${name}`;
    try {
      const bytes = this.#options.files.read(path, MAX_RECORD_BYTES);
      const record = bytes && parseRecord(JSON.parse(new TextDecoder().decode(bytes)), "record");
      this.#problems.clear(name);
      return record;
    } catch (cause) {
      const remedy = "delete the file and restart the container";
      this.#problems.note(name, new NetError("invalid", { tried: `read ${path}`, reason: messageOf(cause), remedy }));
      return undefined;
    }
  }

  #release(name: string): void {
    const { directory, files } = this.#options;
    try {
      files.makeDirectory(releasedDirectory(directory));
      files.rename(`${directory}/${name}`, releasedPath(directory, name));
    } catch (error) {
      if (!hasErrno(error, "ENOENT")) throw error;
    }
  }

  /** The plugin cannot tell a stop from a removal, so the oldest released records are deleted in batches. */
  #pruneReleased(): void {
    const { files } = this.#options;
    const directory = releasedDirectory(this.#options.directory);
    const modifiedNs = files.stat(directory)?.modifiedNs;
    if (modifiedNs === this.#prunedAt) return;
    this.#prunedAt = modifiedNs;
    const paths = files.list(directory).map((name) => `${directory}/${name}`);
    if (paths.length <= MAX_RELEASED_RECORDS) return;
    const dated = paths.map((path) => ({ path, at: files.stat(path)?.modifiedNs ?? 0n }));
    for (const { path } of dated.sort((a, b) => Number(b.at - a.at)).slice(MAX_RELEASED_RECORDS / 2))
      files.remove(path);
  }

  #report(containers: ReadonlyMap<string, ContainerReport>): void {
    const before = this.#containers;
    this.#containers = containers;
    const put = [...containers.values()].filter((container) => !Bun.deepEquals(container, before?.get(container.id)));
    const removed = [...(before?.keys() ?? [])].filter((id) => !containers.has(id));
    if (put.length + removed.length > 0) this.#sink?.changeContainers?.({ put, removed });
    if (before === undefined) this.#sink?.replace([]);
  }

  #noteProblem(error: NetError): void {
    this.#hasProblem = true;
    this.#sink?.problem(error);
  }

  #noteResolved(rest: NetError | undefined): void {
    this.#hasProblem = rest !== undefined;
    this.#sink?.problemResolved?.(rest);
  }
}

/** Combines the records of each container. Sorts the networks, because the directory's order is arbitrary. */
function mergeRecords(records: readonly ContainerRecord[]): Map<string, ContainerReport> {
  const containers = new Map<string, ContainerReport>();
  const sorted = records.toSorted((a, b) => compareText(a.overlay ?? a.network, b.overlay ?? b.network));
  for (const { id: containerId, name, runtime, group, link: _link, ...network } of sorted) {
    const id = `${CNI_PREFIX}${containerId}`;
    const networks = [...(containers.get(id)?.networks ?? []), network];
    containers.set(id, { id, name, networks, ...(runtime && { runtime }), ...(group && { group }) });
  }
  return containers;
}

import * as v from "valibot";
import { formatIp, tryParseIp } from "../../lib/address.ts";
import type { Cancel } from "../../lib/clock.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { Subscribers } from "../../lib/scheduling/subscribers.ts";
import { withTimeLimit } from "../../lib/scheduling/time-limit.ts";
import type { Services } from "../../lib/services.ts";
import { StateFile } from "../../lib/storage/state-file.ts";
import { splitWords } from "../../lib/text/words.ts";
import type { DcosSettings } from "../settings.ts";

const MAX_MASTERS = 32;
const POLL_MS = 30_000;
const RETRY_MS = 3000;
/** Without a saved list, Exhibitor delays the agent's start by at most this time. */
const STARTUP_WAIT_MS = 2000;
/** Exhibitor restarts whenever a master is replaced, so a shorter outage is not reported. */
const REPORT_AFTER_MS = 60_000;
const OPERATION = "read the list of DC/OS masters";
const savedSchema = v.pipe(v.array(v.string()), v.transform<string[], readonly string[]>(parseMasterAddresses));
const FORMAT = { schema: savedSchema, maxBytes: 1 << 16, mode: 0o644 };

export interface MasterListOptions extends Pick<Services, "files" | "log" | "clock" | "retries"> {
  readonly config: Pick<DcosSettings, "dcos_masters" | "dcos_exhibitor"> & { readonly state_dir: string };
  /** Returns a non-empty list of masters, or rejects. */
  readonly readExhibitor: (url: string) => Promise<readonly string[]>;
}

/** Removes duplicates and keeps the order, which determines `zk-1.zk` to `zk-5.zk`. Throws a NetError `invalid`. */
export function parseMasterAddresses(entries: readonly string[]): string[] {
  const invalid = (reason: string) =>
    new NetError("invalid", {
      tried: OPERATION,
      reason,
      remedy: "set dcos_masters to a list such as 10.0.0.1,10.0.0.2",
    });
  if (entries.length > MAX_MASTERS) throw invalid(`the list has more than ${MAX_MASTERS} masters`);
  const addresses = entries.map((entry) => {
    const ip = tryParseIp(entry);
    if (ip?.family !== 4) throw invalid(`${JSON.stringify(entry.slice(0, 60))} is not an IPv4 address`);
    return formatIp(ip);
  });
  return [...new Set(addresses)];
}

/**
 * The addresses of all DC/OS masters, migrated or not. ZooKeeper clients and Mesos cannot start without the DNS names
 * of the masters, so the list never depends on gossip, ZooKeeper or Mesos. Exhibitor's last answer is saved, and stays
 * in effect during an outage.
 */
export class DcosMasterList {
  readonly #options: MasterListOptions;
  readonly #file: StateFile<readonly string[]>;
  readonly #listeners = new Subscribers();
  #addresses: readonly string[];
  #polledAt: number;
  #cancelPoll: Cancel | undefined;
  #saved: Promise<void> = Promise.resolve();
  /** Incremented to discard the response to a request that is in progress. */
  #generation = 0;

  /** Throws a NetError `invalid` if `dcos_masters` is malformed. */
  constructor(options: MasterListOptions) {
    this.#options = options;
    this.#file = new StateFile(options.files, `${options.config.state_dir}/dcos-masters.json`, FORMAT);
    this.#polledAt = options.clock.monotonic();
    this.#addresses = this.#isPolled ? this.#load() : parseMasterAddresses(splitWords(options.config.dcos_masters));
  }

  /** The same array is returned until the list changes. Empty if Exhibitor has never responded. */
  get addresses(): readonly string[] {
    return this.#addresses;
  }

  subscribe(listener: () => void): Cancel {
    return this.#listeners.add(listener);
  }

  /** Starts polling Exhibitor. Waits briefly for the first response only if no list is known. */
  async start(): Promise<void> {
    if (!this.#isPolled) return;
    const poll = this.#poll();
    if (this.#addresses.length === 0) await withTimeLimit(STARTUP_WAIT_MS, poll, this.#options.clock, async () => {});
  }

  /** Applies changed settings. The current list stays in effect until a new Exhibitor responds. */
  reload(): void {
    const { config, retries } = this.#options;
    const listed = parseMasterAddresses(splitWords(config.dcos_masters));
    void this.stop();
    if (this.#isPolled) return void this.#poll();
    retries.note(OPERATION, undefined);
    this.#update(listed);
  }

  stop(): Promise<void> {
    this.#generation += 1;
    this.#cancelPoll?.();
    return this.#saved;
  }

  get #isPolled(): boolean {
    const { dcos_masters: masters, dcos_exhibitor: exhibitor } = this.#options.config;
    return masters === "" && exhibitor !== "";
  }

  #load(): readonly string[] {
    const { log } = this.#options;
    const { path } = this.#file;
    return this.#file.tryRead((problem) => void log.warn("saved DC/OS masters unreadable", { path, problem })) ?? [];
  }

  async #poll(): Promise<void> {
    const { config, readExhibitor, clock, retries } = this.#options;
    const generation = this.#generation;
    const result = await readExhibitor(config.dcos_exhibitor).catch(messageOf);
    if (generation !== this.#generation) return;
    const hasFailed = typeof result === "string";
    this.#cancelPoll = clock.schedule(hasFailed ? RETRY_MS : POLL_MS, () => void this.#poll());
    if (!hasFailed) {
      this.#polledAt = clock.monotonic();
      retries.note(OPERATION, undefined);
      this.#update(result);
    } else if (this.#addresses.length === 0) {
      retries.note(OPERATION, result, "zk-1.zk to zk-5.zk and the .mesos zone may not resolve on this host");
    } else if (clock.monotonic() - this.#polledAt >= REPORT_AFTER_MS) retries.note(OPERATION, result);
  }

  #update(addresses: readonly string[]): void {
    const { log, retries } = this.#options;
    if (Bun.deepEquals(addresses, this.#addresses)) return;
    this.#addresses = addresses;
    log.info("DC/OS masters changed", { masters: addresses });
    const save = () => this.#file.writeDurably(this.#addresses);
    this.#saved = this.#saved.then(() => retries.attempt(`write ${this.#file.path}`, save));
    this.#listeners.notify();
  }
}

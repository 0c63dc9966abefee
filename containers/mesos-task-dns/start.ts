import * as v from "valibot";
import type { FeatureContext, RunningFeature } from "../../agent/feature.ts";
import type { SlotValues } from "../../agent/http/state-slot.ts";
import { listUsableNameServers } from "../../cluster/networks/name-servers.ts";
import {
  MAX_TASK_DNS_BYTES,
  type MesosDnsFlags,
  type MesosTaskDns,
  mesosTaskDnsPath,
} from "../../cni/mesos-task-dns-file.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { type Controller, startController } from "../../lib/scheduling/controller.ts";
import { StateFile } from "../../lib/storage/state-file.ts";
import { FLAGS_REFUSAL_STATE } from "./rules.ts";

/** The flags change only when Mesos restarts, but must be known before it starts the next task. */
const POLL_INTERVAL_MS = 2000;
const RETRY_MS = 1000;

type Dependencies = Pick<FeatureContext, "config" | "files" | "clock" | "random" | "retries" | "log">;
type FetchFlags = (stop: AbortSignal) => Promise<MesosDnsFlags>;

/** Keeps the file with the name servers for Mesos tasks in sync with the settings and the Mesos agent's flags. */
export class RunningMesosTaskDns implements RunningFeature {
  readonly state: SlotValues = { ...FLAGS_REFUSAL_STATE.provide(() => this.#refusal) };
  readonly #dependencies: Dependencies;
  readonly #path: string;
  readonly #stop = new AbortController();
  readonly #controller: Controller | undefined;
  #flags: MesosDnsFlags | undefined;
  #refusal: string | undefined;
  #written: string | undefined;

  /** `fetchFlags` is undefined if the node has no `mesos_agent`. */
  constructor(dependencies: Dependencies, fetchFlags: FetchFlags | undefined) {
    const { config, clock, random, log } = dependencies;
    this.#dependencies = dependencies;
    this.#path = mesosTaskDnsPath(config.state_dir);
    if (fetchFlags === undefined) {
      this.#write();
      return;
    }
    this.#flags = this.#readSavedFlags();
    this.#controller = startController(clock, {
      name: "mesos-flags",
      run: () => this.#poll(fetchFlags),
      pace: POLL_INTERVAL_MS,
      minGapMs: RETRY_MS,
      backoff: { first: RETRY_MS, max: RETRY_MS },
      random,
      // The task source reports an unavailable Mesos agent.
      onFailure: (error) => log.debug("cannot read the Mesos agent's flags", { problem: messageOf(error) }),
    });
  }

  async stop(): Promise<void> {
    this.#stop.abort();
    await this.#controller?.stop();
  }

  async #poll(fetchFlags: FetchFlags): Promise<void> {
    try {
      this.#flags = await fetchFlags(this.#stop.signal);
      this.#refusal = undefined;
    } catch (error) {
      if (!(error instanceof NetError && error.code === "permission")) throw error;
      this.#refusal = messageOf(error);
    } finally {
      if (!this.#stop.signal.aborted) this.#write();
    }
  }

  #write(): void {
    const { config, files, retries } = this.#dependencies;
    const flags = this.#flags;
    // Other upstreams than the host's servers could lack names that tasks have resolved so far.
    const isHarmless = flags?.exceptNetworks.length === 0 && config.dns_upstreams === "";
    const nameservers = config.mesos_task_dns === "on" || isHarmless ? listUsableNameServers(config) : [];
    // musl accepts the first NXDOMAIN of any server. With `checked`, tasks keep the servers that they have always had.
    const isExclusive = config.mesos_task_dns === "on" && flags?.hasImages === true;
    const settings: MesosTaskDns = { nameservers, device: config.dns_device, isExclusive, ...flags };
    const text = `${JSON.stringify(settings)}\n`;
    if (text === this.#written) return;
    this.#written = text;
    void retries.attempt("save the name servers for Mesos tasks", () => {
      files.makeDirectory(config.state_dir, 0o700);
      files.replace(this.#path, text, 0o644);
    });
  }

  #readSavedFlags(): MesosDnsFlags | undefined {
    const schema = v.object({
      exceptNetworks: v.array(v.pipe(v.unknown(), v.transform(String))),
      hasImages: v.fallback(v.boolean(), false),
    });
    // The first poll replaces a missing or damaged file.
    return new StateFile(this.#dependencies.files, this.#path, { schema, maxBytes: MAX_TASK_DNS_BYTES }).tryRead();
  }
}

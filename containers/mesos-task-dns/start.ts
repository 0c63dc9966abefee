import * as v from "valibot";
import type { FeatureContext, RunningFeature } from "../../agent/feature.ts";
import type { SlotValues } from "../../agent/http/state-slot.ts";
import { listUsableNameServers } from "../../cluster/networks/name-servers.ts";
import {
  ALL_NETWORKS,
  MAX_TASK_DNS_BYTES,
  type MesosDnsFlags,
  type MesosTaskDns,
  mesosTaskDnsPath,
} from "../../cni/mesos-task-dns-file.ts";
import type { MesosFlags } from "../../inventory/adapters/mesos/flags.ts";
import { StateFile } from "../../lib/storage/state-file.ts";
import type { FlagsReply } from "../mesos-setup/flags.ts";
import { FLAGS_REFUSAL_STATE } from "./rules.ts";

type Dependencies = Pick<FeatureContext, "config" | "files" | "retries">;

/** Keeps the file with the name servers for Mesos tasks in sync with the settings and the Mesos agent's flags. */
export class RunningMesosTaskDns implements RunningFeature {
  readonly state: SlotValues = { ...FLAGS_REFUSAL_STATE.provide(() => this.#refusal) };
  readonly #dependencies: Dependencies;
  readonly #path: string;
  #flags: MesosDnsFlags | undefined;
  #refusal: string | undefined;
  #written: string | undefined;

  constructor(dependencies: Dependencies) {
    const { config } = dependencies;
    this.#dependencies = dependencies;
    this.#path = mesosTaskDnsPath(config.state_dir);
    if (config.mesos_agent === "") this.#write();
    else this.#flags = this.#readSavedFlags();
  }

  /** The last known flags apply while the Mesos agent is down or refuses the request. */
  mesosFlagsRead(reply: FlagsReply): void {
    if (reply.flags !== undefined) {
      this.#flags = selectDnsFlags(reply.flags);
      this.#refusal = undefined;
    } else if (reply.isRefusal) this.#refusal = reply.problem;
    this.#write();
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

/** Selects the flags of a Mesos agent that affect the name servers of its tasks. */
function selectDnsFlags(flags: MesosFlags): MesosDnsFlags {
  const exceptNetworks = listCniNetworks(flags.get("default_container_dns") ?? "");
  return { exceptNetworks, hasImages: flags.has("image_providers") };
}

/** Mesos reports the flag in the text format of Protocol Buffers. An entry without a name covers all networks. */
function listCniNetworks(flag: string): string[] {
  return (flag.match(/^mesos \{$.*?^\}/gms) ?? [])
    .filter((entry) => /^\s*network_mode:\s+CNI$/m.test(entry))
    .map((entry) => /^\s*network_name:\s+"(.*)"$/m.exec(entry)?.[1] ?? ALL_NETWORKS);
}

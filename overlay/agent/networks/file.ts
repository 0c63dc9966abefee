import type { FeatureContext } from "../../../agent/feature.ts";
import {
  changeNetwork,
  desiredNetwork,
  type NetworkChange,
  storeNetworkChange,
  toSpecs,
} from "../../../cluster/allocation/desired-network.ts";
import type { OverlayNetwork } from "../../../cluster/allocation/network.ts";
import { networkInEffect } from "../../../cluster/allocation/network-ranges.ts";
import { requireNoObstacles } from "../../../cluster/allocation/reconfigure.ts";
import type { Registry } from "../../../cluster/allocation/registry.ts";
import { type ChangeSource, isSynced } from "../../../cluster/change-support.ts";
import { isDcosOverlay } from "../../../cluster/definition/kinds/dcos.ts";
import { overlayKind } from "../../../cluster/definition/kinds/overlay.ts";
import { LocalEdits } from "../../../cluster/definition/local-edits.ts";
import { loadOverlayNetwork } from "../../../cluster/prepare.ts";
import type { Cancel } from "../../../lib/clock.ts";
import { messageOf, NetError } from "../../../lib/error.ts";
import { startTimer } from "../../../lib/scheduling/controller.ts";
import { REST_MS } from "../../../lib/scheduling/rest.ts";
import { publishedCount } from "./changes.ts";
import { changesAccess } from "./plan.ts";
import type { NetworkObservation } from "./rules.ts";
import { requireUnusedAddresses } from "./static-addresses.ts";

const POLL_MS = 500;
/**
 * Edits of the file are tracked by entry. Each overlay is one entry, and this entry holds the file's top-level tunnel
 * endpoint (VTEP) keys. No overlay can have this name.
 */
const VTEP_ENTRY = "the vtep keys";
const DCOS_PROBLEM =
  "DC/OS defines its overlays and the vtep keys; change dcos_overlay_network in the DC/OS config.yaml";

export type NetworkFileOptions = Pick<FeatureContext, "config" | "files" | "clock" | "log" | "retries"> & {
  readonly source: ChangeSource;
};

/** Imports edits of overlay_network_file into the cluster definition. Only the leader imports its file. */
export class NetworkFile {
  readonly #options: NetworkFileOptions;
  readonly #isBusy: () => boolean;
  readonly #edits: LocalEdits;
  readonly #stopPolling: Cancel;
  #isMaster = false;
  #isImporting = false;
  /** The file's content. Reset to undefined once all entries of the file have taken effect. */
  #pending: OverlayNetwork | undefined;
  #unapplied: NetworkObservation["file"];

  /** `isBusy` returns true while a `network` command is changing the definition. */
  constructor(options: NetworkFileOptions, isBusy: () => boolean) {
    const { config, source, clock } = options;
    this.#options = options;
    this.#isBusy = isBusy;
    this.#edits = new LocalEdits({
      ...options,
      definition: source.definition,
      path: `${config.state_dir}/local-overlays.json`,
    });
    this.#stopPolling = startTimer(clock, "overlays-file", [POLL_MS, REST_MS], () => {
      if (this.#isMaster === (source.self.role === "master")) return this.#reconcile();
      return this.load();
    });
    this.load();
  }

  get unapplied(): NetworkObservation["file"] {
    return this.#unapplied;
  }

  /** Reads the file. If the file is invalid, nothing changes, and the read is retried until it succeeds. */
  load(): void {
    const { config, source, log, retries } = this.#options;
    this.#isMaster = source.self.role === "master";
    void retries.attempt("reload the overlay configuration", () => {
      const isUsed = this.#isMaster && config.overlay_network_file !== "";
      this.#pending = isUsed ? loadOverlayNetwork(config, log) : undefined;
      this.#unapplied = undefined;
      // Discard the edit history, so that removing the overlay_network_file setting does not remove the overlays.
      if (!isUsed) this.#edits.forget();
      this.#edits.observe(this.#pending === undefined ? new Map() : toEntries(this.#pending), this.#isMaster);
      return this.#reconcile();
    });
  }

  stop(): Promise<void> {
    this.#stopPolling();
    return this.#edits.flush();
  }

  async #reconcile(): Promise<void> {
    const { config, source, log } = this.#options;
    if (this.#pending === undefined || !isSynced(source) || this.#isBusy() || this.#isImporting) return;
    const inEffect = networkInEffect(source);
    if (inEffect === undefined) return;
    let problem: string | undefined;
    try {
      if (source.master()?.leading !== undefined) await this.#import();
    } catch (error) {
      problem = messageOf(error);
      if (problem !== this.#unapplied?.problem) log.error("overlay configuration refused", { problem });
    }
    const differing = [...this.#edits.compare(toEntries(desiredNetwork(source.definition, inEffect)))];
    // The file is expected to fall behind DC/OS, so only edits of the DC/OS entries are reported.
    const entries = differing.flatMap(([name, { state }]) =>
      state === "edited" || !this.#isDcosEntry(name) ? name : [],
    );
    if (entries.some((name) => this.#isDcosEntry(name))) problem ??= DCOS_PROBLEM;
    if (entries.length === 0) this.#pending = undefined;
    this.#unapplied = this.#pending && { path: config.overlay_network_file, entries, ...(problem && { problem }) };
  }

  #isDcosEntry(name: string): boolean {
    const { dcos, definition } = this.#options.source;
    return dcos?.follower !== undefined && (name === VTEP_ENTRY || isDcosOverlay(definition, name));
  }

  /** Imports the file's edits together. If any edit is rejected, none is imported. */
  async #import(): Promise<void> {
    const { source, log } = this.#options;
    const change = source.definition.changes.open({ tried: "import the overlay configuration", force: undefined });
    let entries: string[] = [];
    this.#isImporting = true;
    try {
      await change.store("network", () => {
        entries = this.#writeEdits();
        return entries.filter((name) => name !== VTEP_ENTRY);
      });
    } finally {
      this.#isImporting = false;
    }
    if (entries.length > 0) log.info("overlay configuration imported", { entries });
  }

  /** Returns the names of the written entries. */
  #writeEdits(): string[] {
    const { source } = this.#options;
    const { definition } = source;
    const [content, registry] = [this.#pending, source.master()?.leading?.registry];
    if (content === undefined || registry === undefined) return [];
    const desired = desiredNetwork(definition, registry.network);
    const current = toEntries(desired);
    // It is safe to add an overlay that the cluster has never had, even if the edit history does not list it as edited.
    const isNew = (name: string) => !current.has(name) && definition.get(overlayKind, name) === undefined;
    const entries = [...this.#edits.compare(current)].flatMap(([name, { state }]) =>
      (state === "edited" || isNew(name)) && !this.#isDcosEntry(name) ? name : [],
    );
    if (entries.length === 0) return [];
    const { vtep, overlays } = toSpecs(content);
    const change = {
      vtep: entries.includes(VTEP_ENTRY) ? vtep : undefined,
      overlays: new Map(entries.filter((name) => name !== VTEP_ENTRY).map((name) => [name, overlays.get(name)])),
    };
    this.#requireSafeAccess(change.overlays, registry);
    requireNoObstacles(registry, changeNetwork(desired, change), (node, overlay) =>
      publishedCount(source, node, overlay),
    );
    storeNetworkChange(definition, change);
    return entries;
  }

  /** Applies the rules of the `network` commands for closed networks. */
  #requireSafeAccess(overlays: NetworkChange["overlays"], { network, records }: Registry): void {
    const { source } = this.#options;
    const applied = toSpecs(network).overlays;
    for (const [name, spec] of overlays) {
      const tried = `change network ${name}`;
      if (spec !== undefined)
        requireUnusedAddresses(source, name, applied.get(name)?.static ?? [], spec.static ?? [], tried);
      if (!changesAccess(applied.get(name), spec)) continue;
      if (records.values().every(({ id, subnets }) => !subnets.has(name) || publishedCount(source, id, name) === 0))
        continue;
      const reason =
        "closed, internal, project and a flat network's layout can change only while all nodes report no containers on the network";
      throw new NetError("busy", { tried, reason, remedy: "remove the containers" });
    }
  }
}

function toEntries(network: OverlayNetwork): Map<string, object> {
  const { vtep, overlays } = toSpecs(network);
  return new Map<string, object>([[VTEP_ENTRY, vtep], ...overlays]);
}

import type { ClusterSource } from "../../cluster/source.ts";
import { type EncryptionStatus, listPeerStates, summarizeEncryption } from "../../diagnosis/encryption.ts";
import { identifyProcess, type ProcessId } from "../../host/process.ts";
import { buildSettingsStatus } from "../../host/settings-status.ts";
import { type AgentStatus, writeStatus } from "../../host/status-file.ts";
import type { Cancel } from "../../lib/clock.ts";
import { messageOf } from "../../lib/error.ts";
import { every } from "../../lib/every.ts";
import type { FeatureContext, RunningFeature } from "../feature.ts";
import { buildVipStatus } from "../l4lb/status.ts";
import type { RunningOverlay } from "../overlay/start.ts";

/** Interval between periodic writes of the status file. Readers detect a hung agent by the age of the file. */
const HEARTBEAT_MS = 2000;
/** Changes within this interval share one write. */
const DEBOUNCE_MS = 250;

export interface StatusOptions
  extends Pick<FeatureContext, "config" | "files" | "log" | "clock" | "state" | "settings"> {
  readonly source: ClusterSource;
  readonly overlay: RunningOverlay;
}

/** Keeps the status file up to date. The first write happens after all features have started. */
export class StatusWriter implements RunningFeature {
  readonly #options: StatusOptions;
  readonly #process: ProcessId;
  readonly #startedAt: string;
  #cancelHeartbeat: Cancel | undefined;
  #cancelPendingWrite: Cancel | undefined;

  constructor(options: StatusOptions) {
    const agentProcess = identifyProcess(process.pid);
    if (agentProcess === undefined) throw new Error("the agent process has no entry in /proc");
    this.#options = options;
    this.#process = agentProcess;
    this.#startedAt = this.#now();
  }

  ready(): void {
    this.#cancelHeartbeat = every(this.#options.clock, HEARTBEAT_MS, () => this.#write());
    this.#write();
  }

  overlayApplied(): void {
    this.#write();
  }

  stateChanged(): void {
    this.#cancelPendingWrite ??= this.#options.clock.schedule(DEBOUNCE_MS, () => {
      this.#cancelPendingWrite = undefined;
      this.#write();
    });
  }

  stop(): void {
    this.#cancelHeartbeat?.();
    this.#cancelPendingWrite?.();
  }

  #write(): void {
    if (this.#cancelHeartbeat === undefined) return;
    const { config, files, log } = this.#options;
    try {
      writeStatus(files, config.run_dir, this.#buildStatus());
    } catch (error) {
      // A full disk must not stop the network.
      log.warn("can't write the status", { problem: messageOf(error) });
    }
  }

  #buildStatus(): Omit<AgentStatus, "version"> {
    const { source, state } = this.#options;
    const overlay = this.#options.overlay.status();
    const clusterProblem = source.problem();
    const cluster = source.summary();
    const vips = state.vips();
    const encryption = state.encryption?.status();
    return {
      process: this.#process,
      node: source.self.id,
      origin: source.origin,
      startedAt: this.#startedAt,
      writtenAt: this.#now(),
      ...overlay,
      ...(clusterProblem !== undefined && { clusterProblem }),
      ...(cluster && { cluster }),
      ...(vips && { vips: buildVipStatus(vips) }),
      ...(encryption && { encryption: buildEncryptionSummary(encryption) }),
      ...(state.flowCache && { flowCache: state.flowCache.report(), flowCacheTraffic: state.flowCache.totals.traffic }),
      ...(state.canaryReport && { canary: state.canaryReport() }),
      settings: buildSettingsStatus(this.#options.settings),
      findings: state.findings(),
      warnings: [...overlay.warnings, ...listSourceProblems(source)],
    };
  }

  #now(): string {
    return new Date(this.#options.clock.now()).toISOString();
  }
}

function buildEncryptionSummary(status: EncryptionStatus): NonNullable<AgentStatus["encryption"]> {
  const encryptedPeers = listPeerStates(status).filter((state) => state === "encrypted").length;
  return { summary: summarizeEncryption(status), mode: status.appliedMode, encryptedPeers };
}

function listSourceProblems(source: ClusterSource): string[] {
  return source
    .taskSources()
    .flatMap(({ name, problem }) => (problem === undefined ? [] : `task source ${name}: ${problem}`));
}

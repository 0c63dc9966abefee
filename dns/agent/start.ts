import type { Config } from "../../agent/config/config.ts";
import type { FeatureContext, RunningFeature, StopReason } from "../../agent/feature.ts";
import type { SlotValues } from "../../agent/http/state-slot.ts";
import { createViewReadiness } from "../../agent/view-readiness.ts";
import { createMesosCaller } from "../../cluster/mesos-sources.ts";
import type { AppliedOverlay } from "../../cluster/networks/applied.ts";
import type { Cluster } from "../../cluster/networks/cluster.ts";
import { parseVipSettings, vipRanges } from "../../cluster/networks/vip-pools.ts";
import type { ClusterSource } from "../../cluster/source.ts";
import type { NodeFact } from "../../facts/fact.ts";
import type { Prefix } from "../../lib/address.ts";
import { messageOf } from "../../lib/error.ts";
import { pollUntil } from "../../lib/poll.ts";
import { waitAtMost } from "../../lib/time-limit.ts";
import { AgentDns, type Handover } from "../agent-dns.ts";
import { getListenEndpoints, type MesosDnsConfig } from "../mesos/config.ts";
import type { SandboxHandover } from "../sandbox/handover.ts";
import { parseDnsSettings } from "../settings.ts";
import { loadEmbeddedMesosDnsConfig } from "./agent-mesos-dns.ts";
import { CrashStandby } from "./crash-standby.ts";
import { startStandby, waitForDnsBridge } from "./handover.ts";
import { HostResolver } from "./host-resolver.ts";
import { watchRecordLoading } from "./loading.ts";
import type { MesosDns } from "./mesos-dns.ts";
import { MesosMirror } from "./mesos-mirror.ts";
import { createEmbeddedCaller } from "./mesos-state.ts";
import { releasePreviousResolvConf } from "./resolv-conf.ts";
import { findStandby, stopStandby } from "./standby.ts";
import { DNS_STATE } from "./state.ts";

export interface DnsDependencies
  extends Pick<FeatureContext, "clock" | "config" | "kernel" | "files" | "log" | "retries"> {
  readonly source: ClusterSource;
  readonly notifyStateChanged: () => void;
}

/** The resolver inside containers, which takes part in the handovers with the standby responder. */
export interface DnsCompanion {
  /** Starts serving the running containers. Never rejects. */
  takeOver(): Promise<void>;
  /** Returns undefined if there is no container to serve. */
  handover(): SandboxHandover | undefined;
  /** Returns a number that changes whenever the handover does, or undefined if there is no container. Must be cheap. */
  revision(): number | undefined;
  /** Stops serving. On a restart, the standby responder is already running. */
  release(): Promise<void>;
}

/** Timeout for each step of the takeover from the standby responder. */
const TAKEOVER_TIMEOUT_MS = 5000;

/** Runs the agent's DNS server and coordinates handovers with the standby responder. */
export class RunningDns implements RunningFeature {
  readonly dns: AgentDns;
  readonly state: SlotValues;
  /** Returns true while records may still be missing after the start. */
  readonly isLoading: () => boolean;
  readonly #dependencies: DnsDependencies;
  readonly #mesosDns: MesosDns | undefined;
  readonly #mesosMirror: MesosMirror | undefined;
  readonly #mesosNamesLoaded = Promise.withResolvers<void>();
  readonly #expectedNames: Promise<unknown>[] = [this.#mesosNamesLoaded.promise];
  readonly #unsubscribe: () => void;
  readonly #unsubscribeMasters: (() => void) | undefined;
  readonly #stopRequested = Promise.withResolvers<void>();
  readonly #hostResolver: HostResolver;
  #crashStandby: CrashStandby | undefined;
  #companion: DnsCompanion | undefined;
  #hasFeatureNames = false;
  #isServing = false;
  #isStopped = false;

  /** Throws a NetError `invalid` if the settings are invalid. */
  constructor(dependencies: DnsDependencies) {
    const { clock, config, kernel, files, log, retries, source } = dependencies;
    const { view } = source.facts;
    const masters = source.dcos?.masters;
    this.#dependencies = dependencies;
    const mesosConfig =
      config.mesos_dns === "on" ? loadEmbeddedMesosDnsConfig(config, Math.floor(clock.now() / 1000)) : undefined;
    const mesosDns = mesosConfig && this.#makeMesosDns(mesosConfig);
    this.#mesosDns = mesosDns;
    const settings = parseDnsSettings(config);
    void retries.attempt("restore the previous dns_resolv_conf", () => releasePreviousResolvConf(config, files));
    this.isLoading = this.#watchLoading();
    this.dns = new AgentDns({
      clock,
      settings,
      vipRanges: vipRanges(parseVipSettings(config)),
      overlayRanges: listOverlayRanges(source.current()?.cluster),
      kernel,
      log,
      node: source.self.id,
      view,
      isLoading: this.isLoading,
      dcosMasters: masters && (() => masters.addresses),
      ...(mesosDns &&
        mesosConfig && {
          mesos: { zone: mesosDns.zone, listen: mesosConfig.DnsOn ? getListenEndpoints(mesosConfig) : [] },
        }),
    });
    this.#hostResolver = new HostResolver({ clock, config, kernel, files, log, settings, dns: this.dns });
    const state = this.dns.state();
    this.state = { ...DNS_STATE.provide(() => state) };
    this.#unsubscribeMasters = masters?.subscribe(() => this.dns.updateMasters());
    mesosDns?.start();
    const mirrorsMesosDns = mesosDns === undefined && config.migration_mode !== "none";
    this.#mesosMirror = mirrorsMesosDns ? this.#startMesosMirror() : undefined;
    if (mesosDns === undefined) this.#mesosNamesLoaded.resolve();
    // Refresh ahead of the polling interval when gossip reports a leader or task change.
    this.#unsubscribe = view.subscribe(({ tasks, nodes }) => {
      if (nodes.changed.some(({ before, after }) => hasLeaderChanged(before.fact, after.fact))) mesosDns?.refresh();
      if (tasks.added.length + tasks.changed.length + tasks.removed.length > 0) mesosDns?.refreshSoon();
    });
  }

  /** True once the server has all names and the host's resolver has been configured. */
  get isServing(): boolean {
    return this.#isServing;
  }

  /** Updates the reverse zones from the overlay ranges. */
  overlayApplied({ cluster }: AppliedOverlay): void {
    this.dns.setOverlayRanges(listOverlayRanges(cluster));
  }

  /**
   * Delays the takeover from the standby responder until another feature has published its DNS names. Call this method
   * before `ready`.
   */
  expectNames(published: Promise<unknown>): void {
    this.#expectedNames.push(published);
  }

  /** Call this method before `ready`. */
  setCompanion(companion: DnsCompanion): void {
    this.#companion = companion;
  }

  reload(config: Config): void {
    const settings = parseDnsSettings(config);
    this.#hostResolver.reconfigure(settings);
    this.dns.reconfigure(settings, vipRanges(parseVipSettings(config)));
  }

  ready(): void {
    void this.#takeOver();
  }

  /**
   * Starts listening. If a standby responder is running, it keeps serving until this server has loaded all names, so
   * that no query fails during the takeover.
   */
  async #takeOver(): Promise<void> {
    const { clock, files, config } = this.#dependencies;
    const allNamesLoaded = Promise.all(this.#expectedNames).then(() => {
      this.#hasFeatureNames = true;
    });
    await waitForDnsBridge(files, config.run_dir, () => this.#isStopped);
    const hasStandby = findStandby(files, config.run_dir) !== undefined;
    if (hasStandby) await waitAtMost(TAKEOVER_TIMEOUT_MS, Promise.race([allNamesLoaded, this.#stopRequested.promise]));
    if (this.#isStopped) return;
    this.dns.listen();
    const containersServed = this.#companion?.takeOver();
    await pollUntil(clock, TAKEOVER_TIMEOUT_MS, () => this.#isStopped || this.dns.isListening());
    // The status file lists the addresses as unbound until it is rewritten.
    this.#dependencies.notifyStateChanged();
    // Configure the host's resolver before stopping the standby responder. Otherwise, the exiting standby would switch
    // the host back to its original name servers.
    await this.#hostResolver.start();
    await containersServed;
    if (hasStandby && !this.#isStopped) stopStandby(files, config.run_dir);
    await allNamesLoaded;
    if (!this.#isStopped) {
      this.#crashStandby = new CrashStandby({
        ...this.#dependencies,
        dns: this.dns,
        shortNamesRevision: () => this.#companion?.revision(),
        buildHandover: () => this.#buildHandover(),
      });
    }
    this.#isServing = true;
  }

  /** On a restart, starts a standby responder that answers queries until the next agent takes over. */
  async stop(reason: StopReason): Promise<void> {
    const { config, files, log } = this.#dependencies;
    const { run_dir: runDir } = config;
    this.#isStopped = true;
    this.#stopRequested.resolve();
    this.#unsubscribe();
    this.dns.freeze();
    this.#mesosMirror?.stop();
    this.#unsubscribeMasters?.();
    await this.#mesosDns?.stop();
    await this.#crashStandby?.stop();
    // If a standby responder is still running and this agent never started listening, leave that standby in place.
    const isAnswering = findStandby(files, runDir) === undefined || this.dns.isListening();
    const { zones } = this.dns.names;
    if (reason === "leave" || isAnswering) stopStandby(files, runDir);
    if (reason === "restart" && isAnswering)
      await startStandby({ handover: this.#buildHandover(), zones, config, files, log });
    await this.#companion?.release();
    await this.#hostResolver.stop();
    await this.dns.stop();
  }

  #buildHandover(): Handover {
    const handover = this.dns.handover();
    try {
      const sandboxes = this.#companion?.handover();
      return { ...handover, ...(sandboxes && { sandboxes }) };
    } catch (error) {
      this.#dependencies.log.warn("the DNS standby responder cannot get the short names", {
        problem: messageOf(error),
      });
      return handover;
    }
  }

  #watchLoading(): () => boolean {
    const { clock, source } = this.#dependencies;
    const readiness = createViewReadiness(this.#dependencies);
    return watchRecordLoading({
      source,
      isViewComplete: () => readiness.isComplete(),
      hasFeatureNames: () => this.#hasFeatureNames,
      clock,
    });
  }

  #startMesosMirror(): MesosMirror {
    const { clock, source, log } = this.#dependencies;
    const firstAttempt = Promise.withResolvers<void>();
    // Unreachable masters must not delay the agent's readiness.
    this.expectNames(
      waitAtMost(TAKEOVER_TIMEOUT_MS, Promise.race([firstAttempt.promise, this.#stopRequested.promise])),
    );
    return new MesosMirror({
      masters: () => this.dns.masters(),
      nodeCount: () => source.facts.view.snapshot().nodes.size,
      clock,
      random: Math.random,
      log,
      onName: (name, records, domain) => this.dns.names.mesos(name, records, domain),
      onAttempt: (problem) => {
        this.dns.server.publish();
        if (problem === undefined) this.dns.noteProblem("Mesos-DNS", undefined);
        else this.dns.noteFailure("Mesos-DNS", new Error(problem));
        firstAttempt.resolve();
      },
    });
  }

  #makeMesosDns(config: MesosDnsConfig): MesosDns {
    const { clock, files, log } = this.#dependencies;
    const { MesosDns } = require("./mesos-dns.ts") as typeof import("./mesos-dns.ts");
    return new MesosDns({
      clock,
      config,
      sourceRule: "together",
      files,
      log,
      caller: createEmbeddedCaller(config, createMesosCaller(this.#dependencies.config, files, clock)),
      onProblem: (problem) => this.dns.noteProblem("Mesos-DNS", problem),
      onName: (name, records) => this.dns.setMesosName(name, records),
      onRead: () => {
        this.dns.completeMesosNames();
        this.#mesosNamesLoaded.resolve();
      },
    });
  }
}

function listOverlayRanges(cluster: Cluster | undefined): Prefix[] {
  return (cluster?.overlays ?? []).flatMap(({ v4, v6 }) => [v4, v6].flatMap((range) => range?.subnet ?? []));
}

/** Returns true if the node now reports a different Mesos leader. */
function hasLeaderChanged(before: NodeFact, after: NodeFact): boolean {
  return before.body.speaks.leading?.address !== after.body.speaks.leading?.address;
}

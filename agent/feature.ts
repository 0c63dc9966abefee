import type { Command } from "commander";
import type { Kernel } from "../kernel/kernel.ts";
import type { Cancel } from "../lib/clock.ts";
import type { Capability } from "../lib/dcos/profile.ts";
import type { Log } from "../lib/log.ts";
import type { Services } from "../lib/services.ts";
import type { Files } from "../lib/storage/files.ts";
import type { Host } from "./cleanup/host.ts";
import type { ManagedResource } from "./cleanup/resource.ts";
import type { Output } from "./cli/output.ts";
import type { Config, Settings } from "./config/config.ts";
import type { SettingGroup } from "./config/kinds.ts";
import type { RetiredSettings } from "./config/retired.ts";
import type { RunningSettings } from "./config/running-settings.ts";
import type { Schema } from "./config/schema.ts";
import type { Extension } from "./extension-point.ts";
import type { DiagnosisRule } from "./health/rule.ts";
import type { BoundProcess } from "./host/port-holder.ts";
import type { ApiExtension } from "./http/routes.ts";
import type { ApiState } from "./http/state.ts";
import type { SlotValues } from "./http/state-slot.ts";
import type { AgentStatus } from "./status/status-file.ts";

/**
 * One part of the agent. The agent loads every feature definition, so a definition imports its implementation
 * dynamically. A disabled feature then uses almost no memory. Routes, metrics and findings stay registered while a
 * feature is disabled, so that every node has the same API.
 */
export interface Feature<Running extends RunningFeature = RunningFeature> extends ApiExtension {
  /** The name in logs and findings. */
  readonly name: string;
  /** The feature starts after these features, and runs only while they do and the host has these capabilities. */
  readonly needs?: readonly (Feature | Capability)[];
  /** The feature's settings. Add their type to `Schema` by declaration merging. */
  readonly settings?: SettingGroup;
  /** The keys that are no settings, but that a file may still have. */
  readonly retiredSettings?: RetiredSettings;
  /** Throws a NetError if the values are unusable, although each has the right type. */
  parseSettings?(config: Config): unknown;
  /** Evaluated after every change of the settings. If omitted, the feature runs always, or while `isInUse`. */
  isEnabled?(config: Config): boolean;
  /** Returns true if the feature must run whatever the settings. Evaluated after every change of state, from memory. */
  isInUse?(context: FeatureContext): boolean;
  /** Returns true if the feature must start with the agent, to finish the work of an earlier agent. */
  hasLeftovers?(context: FeatureContext): boolean;
  /**
   * Set if the agent can run without the feature. A failed `start` is then reported and retried, and the feature
   * restarts if one of its subscribers throws.
   */
  readonly isOptional?: boolean;
  /** Returns one check for each precondition of `start`. A check throws if it fails, and has no side effects. */
  checks?(context: CheckContext): Promise<readonly (() => unknown)[]>;
  /**
   * Starts the feature. Unless the feature is optional, throws only if the agent must not run, for example because a
   * setting is invalid. The feature itself must retry transient failures.
   */
  start(context: FeatureContext): Promise<Running>;
  /**
   * Runs if the feature is disabled, after any `stop`, and must be idempotent. If this hook is omitted, the agent
   * removes the feature's unused `resources`. If the hook throws, `status` reports the error and the agent retries.
   */
  disable?(context: FeatureContext): Promise<void>;
  /**
   * The feature's nftables tables, as `NAME` in the inet family and otherwise as `FAMILY NAME`. The agent keeps them
   * absent while the feature does not use them.
   */
  readonly tables?: readonly string[];
  /** Lists the feature's objects that outlive the agent, in removal order. Must not change the host. */
  resources?(host: Host, log: Log): Promise<readonly ManagedResource[]>;
  /** Without this capability, the host has none of the `resources`, and the search for them must not run. */
  readonly resourcesNeed?: Capability;
  readonly status?: StatusSection;
  readonly findings?: FeatureFindings;
  /** Loads the feature's commands. The agent never calls this hook. */
  commands?(): FeatureCommands;
  /** Contributions to the extension points of the agent and of other features. */
  readonly extensions?: readonly Extension[];
}

export interface StatusSection {
  /** Returns the feature's fields in the status file, even while it is disabled. All `warnings` are concatenated. */
  read(context: Pick<FeatureContext, "config" | "state">): Partial<AgentStatus>;
  /** Returns replacements for the saved fields that are false once the agent has ended or hangs. */
  withoutAgent?(saved: AgentStatus): Partial<AgentStatus>;
  /** Returns the lines for `dcos-net status`. */
  format?(status: AgentStatus, view: { readonly now: number }): readonly string[];
}

/** The `--help` examples by command path. A group without an entry shows the first example of each subcommand. */
export type Examples = Readonly<Record<string, readonly string[]>>;

export interface FeatureCommands {
  readonly addCommands: (program: Command, app: App) => void;
  readonly EXAMPLES: Examples;
}

/** The value of each announcement, by the name of the hook that receives it. Extended by declaration merging. */
// biome-ignore lint/suspicious/noEmptyInterface: a type alias cannot be merged
export interface Announcements {}

export type AnnouncementHooks = { [Name in keyof Announcements]?: (value: Announcements[Name]) => void };

/** A started feature. `stop` is called in reverse start order, and all other hooks in start order. */
export interface RunningFeature extends AnnouncementHooks {
  /** The state that the feature exposes to routes, metrics, findings and the web UI. See `StateSlot`. */
  readonly state?: SlotValues;
  /** Returns false if one of the `tables` must not exist. By default, a running feature maintains all of them. */
  usesTable?(name: string): boolean;
  /** Returns true if the feature must keep running, although nothing else requires it. */
  isBusy?(): boolean;
  /** Called once, as soon as both the agent and the feature have started. */
  ready?(): void;
  /**
   * Called on SIGHUP and after a cluster-wide setting changes. Applies the live settings, which take effect without a
   * restart. Must be idempotent.
   */
  reload?(config: Config): void;
  /** Called for every announcement, after the feature's own hook for it. */
  announced?(): void;
  /** Called when any feature reports a change of its state. */
  stateChanged?(): void;
  /**
   * Releases sockets and other handles. Controllers on the context's clock end afterward. Managed resources stay in
   * place, so that traffic continues.
   */
  stop?(reason: StopReason): void | Promise<void>;
}

/**
 * The reason for a stop. `restart`: the agent or the feature will start again. `leave`: the node leaves the cluster.
 * `failed`: start-up did not complete. `disabled`: a setting has turned the feature off.
 */
export type StopReason = "restart" | "leave" | "failed" | "disabled";

/** The dependencies that the agent receives from its caller. */
export interface AgentEnvironment extends Host, Services {
  /** Owns the `config` object, and updates it in place when a setting changes that needs no restart. */
  readonly settings: RunningSettings;
  /** True if the nodes file defines the cluster, false if gossip does. */
  readonly isStatic: boolean;
}

export type CheckContext = Pick<AgentEnvironment, "config" | "kernel" | "files" | "log" | "isStatic">;

export interface FeatureContext extends AgentEnvironment {
  /** All features, including disabled ones. */
  readonly features: readonly Feature[];
  /** The combined state of the features that have started. */
  readonly state: ApiState;
  /** Returns a running feature, or undefined if the feature is disabled or has not started yet. */
  find<Running extends RunningFeature>(feature: Feature<Running>): Running | undefined;
  /** Returns a running feature, or throws. Use it for the features in `needs`. */
  get<Running extends RunningFeature>(feature: Feature<Running>): Running;
  /** Starts a feature that is not in use, for a command. The feature then runs while it `isBusy`. */
  demand<Running extends RunningFeature>(feature: Feature<Running>): Promise<Running>;
  /** Ends these subscriptions when the feature begins to stop, or fails to start. */
  own(...cancels: readonly Cancel[]): void;
  /** Calls the hook `name` of all running features. A feature that starts later receives the latest value. */
  announce<Name extends keyof Announcements>(name: Name, value: Announcements[Name]): void;
  notifyStateChanged(): void;
  /** Reloads, starts and stops the features according to the current settings. */
  notifySettingsChanged(): void;
}

/** A feature's diagnosis rules and their input. The keys of `Seen` must be unique across features. */
export interface FeatureFindings<Seen extends object = object> {
  readonly rules: readonly DiagnosisRule<Seen>[];
  /** Collects the input for `rules`. It runs up to twice per second, so it must read from memory only. */
  observe(state: ApiState, host: HostObservations): Seen;
}

/** Results of the periodic host checks. */
export interface HostObservations {
  readonly hasDefaultRoute: boolean;
  /** Returns the process bound to `address:port`. The first call schedules the lookup and returns undefined. */
  portHolder(endpoint: string): BoundProcess | undefined;
}

/** The dependencies and state shared by all commands. */
export interface App {
  readonly features: readonly Feature[];
  readonly schema: Schema;
  /** `--wide` replaces the output, so read this field in a command's action. */
  out: Output;
  readonly files: Files;
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Opened at first use. */
  readonly kernel: Kernel;
  /** The value of `--config`, if given. */
  configFile: string | undefined;
  /** Exit status when the command ends without throwing. */
  exitCode: number;
  /** Loads the settings on first use. Throws a NetError that lists every invalid setting. */
  settings(): Settings;
  /** Returns the settings together with any validation errors. Throws only if the file cannot be read. */
  inspectSettings(): Settings;
}

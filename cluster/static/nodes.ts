import type { Cancel } from "../../lib/clock.ts";
import { type ProfileSetting, profileOf } from "../../lib/dcos/profile.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { findDuplicateKeys } from "../../lib/formats/document.ts";
import type { Log } from "../../lib/log.ts";
import { startTimer } from "../../lib/scheduling/controller.ts";
import type { Services } from "../../lib/services.ts";
import { fileSignature } from "../../lib/storage/files.ts";
import { readTextFile } from "../../lib/storage/text-file.ts";
import { DCOS_NETWORK, DEFAULT_NETWORK } from "../allocation/network.ts";
import type { Cluster, ClusterNode } from "../networks/cluster.ts";
import { parseNodesFile } from "../networks/nodes-file.ts";
import type { MemberSettings } from "../settings.ts";
import type { KnownCluster } from "../source.ts";
import { dcosRangesPath } from "../state-paths.ts";

const POLL_MS = 1000;

/** The settings that decide which ranges a nodes file implies. */
type RangeSettings = Pick<MemberSettings, "state_dir"> & ProfileSetting;

/**
 * Reads a nodes file and logs any duplicate keys. Throws a NetError if the file is missing, is invalid or does not list
 * `node`.
 */
export function readCluster(path: string, node: string, host: RangeSettings, log?: Log): Cluster {
  const content = readTextFile(path);
  if (content === undefined) {
    throw new NetError("not-found", {
      tried: `read nodes file ${path}`,
      reason: "the file does not exist",
      remedy: "create the file, select another with --nodes FILE, or set cluster_secret_file to use gossip instead",
    });
  }
  const hasDcosRanges = profileOf(host).hasDcosCluster || readTextFile(dcosRangesPath(host.state_dir)) !== undefined;
  const cluster = parseNodesFile(content, path, hasDcosRanges ? DCOS_NETWORK : DEFAULT_NETWORK);
  if (log !== undefined)
    for (const problem of findDuplicateKeys(content, path)) log.warn("odd nodes file", { problem });
  if (cluster.nodes.some(({ name }) => name === node)) return cluster;
  throw new NetError("not-found", {
    tried: `find node ${JSON.stringify(node)} in ${path}`,
    reason: "the file has no node with this name",
    remedy: "add the node to the file, or pass this host's listed name with --node",
  });
}

export interface NodesFileOptions extends Pick<Services, "files" | "log" | "clock"> {
  readonly path: string;
  /** Name of this node in the file. */
  readonly node: string;
  readonly config: RangeSettings;
}

/**
 * Loads the nodes file and, after `watch`, polls it. An invalid update is reported and the last valid
 * version stays in effect. The constructor throws a NetError if the initial file is invalid.
 */
export class NodesFile {
  readonly #options: NodesFileOptions;
  #known: KnownCluster;
  /** Signature of the last version read, whether or not it was valid. */
  #signature: string;
  #problem: string | undefined;
  #onChange = () => {};
  #cancel: Cancel = () => {};

  constructor(options: NodesFileOptions) {
    const { path, node, files, log } = options;
    this.#options = options;
    this.#signature = fileSignature(files.stat(path));
    this.#known = { cluster: readCluster(path, node, this.#options.config, log), isComplete: true };
  }

  current(): KnownCluster {
    return this.#known;
  }

  problem(): string | undefined {
    return this.#problem;
  }

  /** Returns this node's entry. */
  own(): ClusterNode {
    const { node } = this.#options;
    const own = this.#known.cluster.nodes.find(({ name }) => name === node);
    if (own === undefined) throw new Error("the validated nodes file does not list this node");
    return own;
  }

  watch(onChange: () => void): void {
    const { clock } = this.#options;
    this.#onChange = onChange;
    this.#cancel = startTimer(clock, "nodes-file", POLL_MS, () => this.#poll());
  }

  reload(): void {
    this.#load();
  }

  stop(): void {
    this.#cancel();
  }

  #poll(): void {
    const { files, path } = this.#options;
    if (fileSignature(files.stat(path)) !== this.#signature) this.#load();
  }

  #load(): void {
    const { files, path, node, log } = this.#options;
    try {
      // Stat before reading, so that the next poll detects a concurrent change.
      this.#signature = fileSignature(files.stat(path));
      const cluster = readCluster(path, node, this.#options.config, log);
      this.#known = { cluster, isComplete: true };
      this.#problem = undefined;
      log.info("nodes file taken", { nodes: cluster.nodes.length, overlays: cluster.overlays.length });
    } catch (error) {
      this.#problem = messageOf(error);
      log.error("nodes file refused", { problem: this.#problem });
    }
    this.#onChange();
  }
}

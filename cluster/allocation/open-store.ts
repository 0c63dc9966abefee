import type { EnsembleUrl } from "../../lib/clients/ensemble-url.ts";
import { parseEtcdUrl } from "../../lib/clients/etcd-url.ts";
import { NetError } from "../../lib/error.ts";
import type { Services } from "../../lib/services.ts";
import type { Files } from "../../lib/storage/files.ts";
import { createEtcdStore } from "./etcd-store.ts";
import { createFileStore } from "./file-store.ts";
import type { LeaderStore } from "./store.ts";
import { createZooKeeperStore } from "./zookeeper-store.ts";
import { parseZooKeeperUrl, withDcosMasters } from "./zookeeper-url.ts";

/** ZooKeeper session timeout, after which another master can become the leader. */
const SESSION_MS = 6000;
/** Shorter, because the lease starts again if etcd's own leader fails together with the master. */
const ETCD_LEASE_MS = 4000;

export type EngineName = "etcd" | "ZooKeeper";

/** Returns undefined for the file store. */
export function engineOf(store: string): EngineName | undefined {
  if (store.startsWith("etcd://")) return "etcd";
  return store.startsWith("zk://") ? "ZooKeeper" : undefined;
}

/** Parses the URL of either engine. Throws a NetError `invalid`. */
export function parseEngineUrl(store: string): EnsembleUrl {
  return engineOf(store) === "etcd" ? parseEtcdUrl(store) : parseZooKeeperUrl(store);
}

export interface UncheckedStoreOptions extends Pick<Services, "files" | "clock"> {
  /** `file`, or an engine's URL. */
  readonly store: string;
  /** Path of the file store. */
  readonly path: string;
  readonly self: string;
  readonly dcosMasters?: readonly string[] | undefined;
}

/** Throws a NetError `invalid` unless `store` is `file` or an engine's URL. */
export function validateStore(store: string, tried = "use overlay_store"): void {
  if (engineOf(store) !== undefined) parseEngineUrl(store);
  else if (store !== "file") {
    const remedy = "use file, or a URL such as etcd://10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379/dcos-net";
    throw new NetError("invalid", {
      tried,
      reason: "expected file, an etcd:// URL or a zk:// URL",
      remedy,
    });
  }
}

/** Opens the store without checking it against the view. */
export function openUncheckedStore(options: UncheckedStoreOptions): LeaderStore {
  const { store, path, self, files, clock, dcosMasters = [] } = options;
  if (store === "file") return createFileStore(files, path);
  validateStore(store);
  if (engineOf(store) === "etcd")
    return createEtcdStore({ url: parseEtcdUrl(store), clock, sessionMs: ETCD_LEASE_MS, name: self });
  const url = withDcosMasters(parseZooKeeperUrl(store), dcosMasters);
  return createZooKeeperStore({ url, clock, sessionMs: SESSION_MS, name: self });
}

export function storePath(stateDir: string): string {
  return `${stateDir}/overlay.store`;
}

/** This file exists from an offline restore until the agent has checked that the cluster has a master. */
export function restoreMarkerPath(stateDir: string): string {
  return `${stateDir}/restored`;
}

/** Renames the file store, so that this node cannot later lead from its outdated content. */
export function archiveFileStore(files: Files, stateDir: string): void {
  const path = storePath(stateDir);
  if (files.stat(path) !== undefined) files.rename(path, `${path}.unused`);
}

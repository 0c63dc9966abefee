import type { Kernel } from "../../kernel/kernel.ts";
import { type Family, tryParseIp } from "../../lib/address.ts";
import { tryOr } from "../../lib/error.ts";
import { isObject } from "../../lib/formats/object.ts";
import type { Files } from "../../lib/storage/files.ts";
import type { HostService } from "../host/opening.ts";
import { findLockDirectory } from "../lock-directory.ts";

/** The name of the table, in the families `ip` and `ip6`, that keeps the host from routing for other machines. */
export const TRANSIT_TABLE = "dcos_transit";

/** The state of a host whose forwarding dcos-net has enabled. */
export interface OwnForwarding {
  /** The highest interface index at that time. The bridges up to this index worked without forwarding. */
  readonly lastIndex: number;
  /** The links for which the operator had enabled forwarding one by one. */
  readonly routedLinks: readonly string[];
  /** The gateway links of the CNI plugins, which have no alias. */
  readonly pluginLinks: readonly string[];
  /** The backends on Docker's default bridge. The agent records them, so that a plugin builds the same table. */
  readonly backends?: readonly HostService[];
}

/** `foreign` means that the operator or another program is responsible for forwarding. */
export type ForwardingOwner = OwnForwarding | "foreign";

/** Records who has enabled forwarding for one address family. Like the sysctl, the record ends with a reboot. */
export class ForwardingRecord {
  readonly path: string;
  readonly #files: Files;
  readonly #directory: string;

  constructor(kernel: Kernel, files: Files, family: Family) {
    using netns = kernel.netns();
    this.#files = files;
    this.#directory = findLockDirectory(files, netns.id);
    this.path = `${this.#directory}/forwarding${family}-${netns.id}.json`;
  }

  /** Returns undefined if the record is missing or invalid. */
  read(): ForwardingOwner | undefined {
    const bytes = this.#files.read(this.path);
    const value: unknown = bytes && tryOr(() => JSON.parse(new TextDecoder().decode(bytes)), undefined);
    return value === "foreign" || isOwnForwarding(value) ? value : undefined;
  }

  write(owner: ForwardingOwner): void {
    this.#files.replace(this.path, JSON.stringify(owner));
  }

  /** Runs `action` while no other process changes the record or the table. */
  withLock<T>(waitMs: number, action: () => T): T {
    this.#files.makeDirectory(this.#directory);
    const lock = this.#files.lock(`${this.#directory}/forwarding.lock`, waitMs);
    try {
      return action();
    } finally {
      lock.release();
    }
  }
}

/** Validates by hand, because loading a schema library would slow down every plugin call. */
function isOwnForwarding(value: unknown): value is OwnForwarding {
  const isNames = (names: unknown) => Array.isArray(names) && names.every((name) => typeof name === "string");
  return (
    isObject(value) &&
    typeof value["lastIndex"] === "number" &&
    isNames(value["routedLinks"]) &&
    isNames(value["pluginLinks"]) &&
    (value["backends"] === undefined || (Array.isArray(value["backends"]) && value["backends"].every(isBackend)))
  );
}

function isBackend(value: unknown): boolean {
  return (
    isObject(value) &&
    typeof value["address"] === "string" &&
    tryParseIp(value["address"]) !== undefined &&
    (value["protocol"] === "tcp" || value["protocol"] === "udp") &&
    Number.isInteger(value["port"])
  );
}

import { readlinkSync } from "node:fs";
import { basename, resolve } from "node:path";
import type { BridgeDefaults } from "../../cnm-driver/bridge-defaults.ts";
import { findListenerPid } from "../../kernel/sockets/peer.ts";
import { memoLast } from "../../lib/collections/memo.ts";
import { messageOf, NetError, tryOr } from "../../lib/error.ts";
import { asRecord } from "../../lib/formats/object.ts";
import { readText } from "../../lib/storage/text-file.ts";
import { identifyProcess } from "./process.ts";

// Docker's API does not report these options, and is unavailable while the engine starts its containers. They
// therefore come from the engine's command line and configuration file.

const DEFAULT_FILE = "/etc/docker/daemon.json";
const PID_FILE = "/run/docker.pid";

export interface DaemonOptions {
  readonly firewallBackend: string | undefined;
  readonly bridgeDefaults: BridgeDefaults;
}

/** Returns a function that reads the options once for each run of the engine, which does not reload them either. */
export function followDaemonOptions(socketPath: string): () => DaemonOptions {
  const readProcess = memoLast((pid: number, _start: string | undefined) => {
    const directory = tryOr(() => readlinkSync(`/proc/${pid}/cwd`), "/");
    return parseDaemonOptions(readArguments(pid), (path) => readText(`/proc/${pid}/root${resolve(directory, path)}`));
  });
  return () => {
    const pid = findDaemon(socketPath);
    return pid === undefined ? parseDaemonOptions([], readText) : readProcess(pid, identifyProcess(pid)?.start);
  };
}

/** Docker rejects an option that is both a flag and in the file. Throws `invalid` if the file is not JSON. */
export function parseDaemonOptions(args: readonly string[], read: (path: string) => string | undefined): DaemonOptions {
  const listFlags = (name: string): string[] =>
    args.flatMap((arg, at) => {
      if (arg === `--${name}`) return args[at + 1] ?? [];
      return arg.startsWith(`--${name}=`) ? arg.slice(name.length + 3) : [];
    });
  const path = listFlags("config-file").at(-1) ?? DEFAULT_FILE;
  const file = parseFile(path, read(path));
  const readOption = (name: string) =>
    listFlags(name).at(-1) ?? (typeof file[name] === "string" ? file[name] : undefined);
  const fromFile = Object.entries(asRecord(asRecord(file["default-network-opts"])["bridge"]));
  const fromFlags = listFlags("default-network-opt").flatMap((text) => {
    const [, key, value] = /^bridge=([^=]+)=(.*)$/.exec(text) ?? [];
    return key === undefined ? [] : [[key, value]];
  });
  const options = Object.fromEntries([...fromFile, ...fromFlags].map(([key, value]) => [key, String(value)]));
  return { firewallBackend: readOption("firewall-backend"), bridgeDefaults: { ip: readOption("ip"), options } };
}

function parseFile(path: string, text: string | undefined): Readonly<Record<string, unknown>> {
  try {
    // Docker accepts an empty file, and a byte order mark, which `trim` removes.
    return asRecord(JSON.parse(text?.trim() || "{}"));
  } catch (error) {
    throw new NetError("invalid", {
      tried: `read Docker's defaults in ${path}`,
      reason: messageOf(error),
      remedy: "correct the file",
    });
  }
}

/** With socket activation, the socket's listener is systemd. */
function findDaemon(socketPath: string): number | undefined {
  const candidates = [() => findListenerPid(socketPath), () => Number(readText(PID_FILE))];
  return candidates
    .values()
    .map((find) => tryOr(find, undefined))
    .find((pid) => pid !== undefined && basename(readArguments(pid)[0] ?? "").startsWith("dockerd"));
}

function readArguments(pid: number): string[] {
  return tryOr(() => readText(`/proc/${pid}/cmdline`)?.split("\0") ?? [], []);
}

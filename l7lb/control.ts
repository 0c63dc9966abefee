import { NetError } from "../lib/error.ts";
import { forEachSliced } from "../lib/scheduling/time-slice.ts";
import { type HaproxyEnvironment, type MapName, mapFile } from "./environment.ts";
import type { Maps } from "./routes.ts";
import {
  type BackendState,
  parseCheckResults,
  parseResponseCounts,
  parseServerStates,
  parseStatistics,
  type ResponseCounts,
} from "./server-state.ts";
import { type SlotStep, slotName } from "./slots.ts";

// A client for HAProxy's runtime API and master CLI (HAProxy Management Guide 2.6, sections 9.3 and 9.4).

/** Maximum command length in bytes. A command and its payload must fit in HAProxy's 16 KiB buffer. */
const MAX_LINE = 12_000;
/** A row of the statistics has about 200 fields. */
const ROWS_PER_STEP = 50;

/** A worker process, as listed by the HAProxy master. */
export interface Worker {
  readonly pid: number;
  /** The number of reloads since the worker started. The current worker has 0. */
  readonly reloads: number;
}

export interface Processes {
  readonly workers: readonly Worker[];
  /** The number of reloads that have failed since the last successful reload. */
  readonly failedReloads: number;
}

/** Sends one command to a socket and returns the complete response. */
export type SendCommand = (socket: string, command: string) => Promise<string>;

/** Controls a running HAProxy. Every method rejects with a NetError `unavailable` if HAProxy does not respond. */
export class Control {
  readonly #environment: HaproxyEnvironment;
  readonly #send: SendCommand;

  constructor(environment: HaproxyEnvironment, sendCommand: SendCommand) {
    this.#environment = environment;
    this.#send = sendCommand;
  }

  /** Returns the worker's PID and configuration hash. The hash is empty if dcos-net did not generate the file. */
  async identify(): Promise<{ readonly pid: number; readonly structure: string }> {
    const response = await this.run(["show info", "get var proc.structure"]);
    const pid = /^Pid: (\d+)$/m.exec(response)?.[1];
    if (pid === undefined) throw commandError("query HAProxy's worker", response.trim() || "empty response");
    return { pid: Number(pid), structure: /value=<(\w+)>/.exec(response)?.[1] ?? "" };
  }

  async readServers(): Promise<Map<string, BackendState>> {
    const response = await this.run(["show servers state"]);
    // A worker that exits during the command returns nothing, which must not look like a pool without servers.
    if (!response.includes("# be_id")) throw commandError("read HAProxy's servers", "empty response");
    return parseServerStates(response);
  }

  /** Runs commands that change a backend, and returns the backend's resulting state. */
  async changeServers(backend: string, commands: readonly string[]): Promise<BackendState> {
    const state = parseServerStates(await this.run([...commands, `show servers state ${backend}`])).get(backend);
    if (state === undefined) throw commandError(`update the servers of ${backend}`, "HAProxy has no such backend");
    return state;
  }

  /** Returns the last check result of each server in the backends, keyed by `backend/server`. */
  async readCheckResults(backends: readonly string[]): Promise<Map<string, string>> {
    return parseCheckResults(await this.run(backends.map((backend) => `show stat ${backend} 4 -1`)));
  }

  /** Returns the number of failed connection attempts of each backend, including those that were retried. */
  async readConnectErrors(): Promise<Map<string, number>> {
    const rows = parseStatistics(await this.run(["show stat -1 2 -1"]));
    return new Map(
      rows.map((field) => [field("pxname"), Number(field("econ")) + Number(field("wretr")) + Number(field("wredis"))]),
    );
  }

  /** Returns the response counters of each backend since the last reload. */
  async readResponseCounts(): Promise<Map<string, ResponseCounts>> {
    const [header = "", ...rows] = (await this.run(["show stat -1 2 -1"])).split("\n");
    if (!header.startsWith("# ")) throw commandError("read HAProxy's statistics", header || "empty response");
    const counts = new Map<string, ResponseCounts>();
    const starts = Array.from({ length: Math.ceil(rows.length / ROWS_PER_STEP) }, (_, step) => step * ROWS_PER_STEP);
    await forEachSliced(starts, (start) => {
      const text = [header, ...rows.slice(start, start + ROWS_PER_STEP)].join("\n");
      for (const [backend, each] of parseResponseCounts(text)) counts.set(backend, each);
    });
    return counts;
  }

  /** Returns the names of the frontends that accept connections. */
  async readOpenFrontends(): Promise<Set<string>> {
    const rows = parseStatistics(await this.run(["show stat -1 1 -1"]));
    return new Set(rows.filter((field) => !/^(?:STOP|PAUSED)/.test(field("status"))).map((field) => field("pxname")));
  }

  /** Makes frontends refuse connections. `shutdown frontend` would leave their sockets listening. */
  async closeFrontends(names: readonly string[]): Promise<void> {
    await this.run(names.map((name) => `disable frontend ${name}`));
  }

  /** Returns undefined if no frontend uses the map. */
  async readMap(name: MapName): Promise<Maps[MapName] | undefined> {
    const response = await this.run([`show map ${mapFile(this.#environment, name)}`]);
    if (/^Unknown map/m.test(response)) return undefined;
    return Array.from(response.matchAll(/^0x\w+ (\S+) (.*)$/gm), ([, key = "", value = ""]) => [key, value] as const);
  }

  /** Replaces all entries of a map atomically. */
  async setMap(name: MapName, lines: Maps[MapName]): Promise<void> {
    const file = mapFile(this.#environment, name);
    // HAProxy caches failed lookups, and a commit clears that cache only if it deletes an entry. This abandoned version
    // gives the commit an entry to delete even if the map is empty.
    await this.#prepareMap(file, lines.slice(0, 1));
    const version = await this.#prepareMap(file, lines);
    if (version === undefined) return;
    const response = (await this.#runLine(`commit map @${version} ${file}`)).trim();
    if (response !== "") throw commandError(`commit map ${file}`, response);
  }

  /** Creates an inactive version of a map and returns its number, or undefined if no frontend uses the map. */
  async #prepareMap(file: string, lines: Maps[MapName]): Promise<string | undefined> {
    const prepared = await this.#runLine(`prepare map ${file}`);
    if (/^Unknown map/m.test(prepared)) return undefined;
    const version = /(\d+)/.exec(prepared)?.[1];
    if (version === undefined) throw commandError(`prepare map ${file}`, prepared.trim());
    let payload = "";
    const flush = async (): Promise<void> => {
      if (payload === "") return;
      const response = (await this.#runLine(`add map @${version} ${file} <<\n${payload}`)).trim();
      if (response !== "") throw commandError(`add map ${file}`, response);
      payload = "";
    };
    for (const [key, value] of lines) {
      if (payload.length + key.length + value.length > MAX_LINE) await flush();
      payload += `${key} ${value}\n`;
    }
    await flush();
    return version;
  }

  /** Reloads the configuration file. HAProxy 2.6 does not report the result, so check `identify` and `processes`. */
  async reload(): Promise<void> {
    await this.#send(this.#environment.masterSocket, "reload");
  }

  async processes(): Promise<Processes> {
    const response = await this.#send(this.#environment.masterSocket, "show proc");
    const workers = Array.from(response.matchAll(/^(\d+)\s+worker\s+(\d+)/gm), ([, pid, reloads]) => {
      return { pid: Number(pid), reloads: Number(reloads) };
    });
    return { workers, failedReloads: Number(/\[failed: (\d+)\]/.exec(response)?.[1] ?? 0) };
  }

  /** Runs commands in order and returns their combined output. */
  async run(commands: readonly string[]): Promise<string> {
    let response = "";
    for (const line of packCommands(commands)) response += await this.#runLine(line);
    return response;
  }

  #runLine(line: string): Promise<string> {
    return this.#send(this.#environment.runtimeSocket, line);
  }
}

function commandError(tried: string, response: string): NetError {
  return new NetError("unavailable", { tried, reason: response.slice(0, 200) });
}

/** Returns a slot's name in runtime API commands. */
export function slotReference(group: string, index: number): string {
  const [backend] = group.split("/");
  return `${backend}/${slotName(group, index)}`;
}

export function buildSlotCommands(group: string, { index, to, weight, mustProve }: SlotStep): string[] {
  const set = `set server ${slotReference(group, index)}`;
  // Disable the server while its address changes, so that no request uses a partly updated address.
  const stop = `${set} state maint`;
  const move = to === undefined ? [] : [stop, `${set} addr ${to.ip} port ${to.port}`];
  // Port 0 clears the check port of the slot's previous server.
  const check = to === undefined ? [] : [`${set} check-port ${to.checkPort ?? 0}`];
  const [ready, setWeight] = [`${set} state ready`, `${set} weight ${weight}`];
  if (weight === 0) return [...move, ...check, stop];
  if (mustProve !== true) return [...move, ...check, setWeight, ready];
  // HAProxy 2.6 assumes that a re-enabled server is healthy. To make the server wait for a health check, enable it with
  // weight 0, mark it down, and only then set its weight.
  return [...move, ...check, `${set} weight 0`, ready, `${set} health down`, setWeight];
}

/** Packs the commands, in order, into as few lines as possible. */
function packCommands(commands: readonly string[]): string[] {
  const lines: string[] = [];
  let line = "";
  for (const command of commands) {
    if (line.length + command.length > MAX_LINE) {
      lines.push(line);
      line = "";
    }
    line = line === "" ? command : `${line};${command}`;
  }
  return line === "" ? lines : [...lines, line];
}

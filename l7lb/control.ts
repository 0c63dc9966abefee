import { formatIp, tryParseIp } from "../lib/address.ts";
import type { Clock } from "../lib/clock.ts";
import { NetError } from "../lib/error.ts";
import { FREE_SLOT } from "./config.ts";
import { type HaproxyEnvironment, type MapName, mapFile } from "./environment.ts";
import type { Maps } from "./routes.ts";
import { type Slot, type SlotStep, slotName } from "./slots.ts";

// A client for HAProxy's runtime API and master CLI (HAProxy Management Guide 2.6, sections 9.3 and 9.4).

/** Maximum command length in bytes. A command and its payload must fit in HAProxy's 16 KiB buffer. */
const MAX_LINE = 12_000;
const RESPONSE_TIMEOUT_MS = 10_000;

/** A worker process, as listed by the HAProxy master. */
export interface Worker {
  readonly pid: number;
  /** The number of reloads since the worker started. The current worker has 0. */
  readonly reloads: number;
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

  /** Returns the current worker's configuration hash, or undefined if dcos-net did not generate the configuration. */
  async structure(): Promise<string | undefined> {
    return /value=<(\w+)>/.exec(await this.#runCommand("get var proc.structure"))?.[1];
  }

  /** Reads the slots of one backend or, by default, of all backends. */
  async slots(backend?: string): Promise<Map<string, (Slot | undefined)[]>> {
    return readSlots(await this.#runCommand(`show servers state${backend === undefined ? "" : ` ${backend}`}`));
  }

  /** Applies the steps to a backend and returns the resulting slots. */
  async change(backend: string, steps: readonly SlotStep[]): Promise<readonly (Slot | undefined)[]> {
    const commands = steps.flatMap((step) => buildSlotCommands(backend, step));
    const stateQuery = `show servers state ${backend}`;
    let response = "";
    for (const line of packCommands([...commands, stateQuery])) response = await this.#runCommand(line);
    return readSlots(response).get(backend) ?? [];
  }

  /** Replaces all entries of a map atomically. */
  async setMap(name: MapName, lines: Maps[MapName]): Promise<void> {
    const file = mapFile(this.#environment, name);
    const prepared = await this.#runCommand(`prepare map ${file}`);
    // HAProxy loads a map only if a frontend uses it, so there is nothing to update.
    if (/^Unknown map/m.test(prepared)) return;
    const version = /(\d+)/.exec(prepared)?.[1];
    if (version === undefined) throw this.#commandError(`prepare map ${file}`, prepared.trim());
    let payload = "";
    const flush = async (): Promise<void> => {
      if (payload === "") return;
      const response = (await this.#runCommand(`add map @${version} ${file} <<\n${payload}`)).trim();
      if (response !== "") throw this.#commandError(`add map ${file}`, response);
      payload = "";
    };
    for (const [key, value] of lines) {
      if (payload.length + key.length + value.length > MAX_LINE) await flush();
      payload += `${key} ${value}\n`;
    }
    await flush();
    const response = (await this.#runCommand(`commit map @${version} ${file}`)).trim();
    if (response !== "") throw this.#commandError(`commit map ${file}`, response);
  }

  /** Reloads the configuration file. HAProxy 2.6 does not report the result, so check `structure` and `workers`. */
  async reload(): Promise<void> {
    await this.#send(this.#environment.masterSocket, "reload");
  }

  async workers(): Promise<Worker[]> {
    const lines = (await this.#send(this.#environment.masterSocket, "show proc")).split("\n");
    return lines.flatMap((line) => {
      const [pid, type, reloads] = line.trim().split(/\s+/);
      return type === "worker" ? [{ pid: Number(pid), reloads: Number(reloads) }] : [];
    });
  }

  #runCommand(command: string): Promise<string> {
    return this.#send(this.#environment.runtimeSocket, command);
  }

  #commandError(tried: string, response: string): NetError {
    return new NetError("unavailable", { tried, said: response.slice(0, 200) });
  }
}

function buildSlotCommands(backend: string, { index, to, weight, mustProve }: SlotStep): string[] {
  const server = `${backend}/${slotName(index)}`;
  // Disable the server while its address changes, so that no request uses a partly updated address.
  const stop = `set server ${server} state maint`;
  const move = to === undefined ? [] : [stop, `set server ${server} addr ${to.ip} port ${to.port}`];
  const check = to?.checkPort === undefined ? [] : [`set server ${server} check-port ${to.checkPort}`];
  const ready = `set server ${server} state ready`;
  const setWeight = `set server ${server} weight ${weight}`;
  if (weight === 0) return [...move, ...check, stop];
  if (mustProve !== true) return [...move, ...check, setWeight, ready];
  // HAProxy 2.6 assumes that a re-enabled server is healthy. To make the server wait for a health check, enable it with
  // weight 0, mark it down, and only then set its weight.
  const markDown = [`set server ${server} weight 0`, ready, `set server ${server} health down`];
  return [...move, ...check, ...markDown, setWeight];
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

/** The `srv_admin_state` flags for forced, inherited and DNS-triggered maintenance. */
const MAINTENANCE = 0x63;

/** Parses `show servers state`. Looks up columns by name, because new HAProxy versions add columns. */
function readSlots(text: string): Map<string, (Slot | undefined)[]> {
  const found = new Map<string, (Slot | undefined)[]>();
  let names: readonly string[] = [];
  for (const line of text.split("\n")) {
    if (line.startsWith("# ")) names = line.slice(2).split(" ");
    const fields = line.split(" ");
    if (line.startsWith("#") || fields.length < names.length || names.length === 0) continue;
    const field = (name: string): string => fields[names.indexOf(name)] ?? "";
    const index = /^s(\d+)$/.exec(field("srv_name"))?.[1];
    if (index === undefined) continue;
    const slots = found.get(field("be_name")) ?? [];
    slots[Number(index) - 1] = parseSlot(field);
    found.set(field("be_name"), slots);
  }
  return found;
}

function parseSlot(field: (name: string) => string): Slot | undefined {
  const address = tryParseIp(field("srv_addr"));
  const [ip, port] = [address === undefined ? "" : formatIp(address), Number(field("srv_port"))];
  if (ip === "" || (ip === FREE_SLOT.ip && port === FREE_SLOT.port)) return undefined;
  const isInMaintenance = (Number(field("srv_admin_state")) & MAINTENANCE) !== 0;
  const checkPort = Number(field("srv_check_port"));
  return {
    ip,
    port,
    weight: isInMaintenance ? 0 : Number(field("srv_uweight")),
    ...(checkPort > 0 && { checkPort }),
  };
}

/** Sends commands over a Unix socket. HAProxy closes the connection after responding. */
export function createSocketSender(clock: Clock): SendCommand {
  return (socket, command) => {
    const { promise, resolve, reject } = Promise.withResolvers<string>();
    const chunks: Uint8Array[] = [];
    let rest = new TextEncoder().encode(`${command}\n`);
    const fail = (reason: string): void => {
      reject(new NetError("unavailable", { tried: `query HAProxy at ${socket}`, said: reason }));
    };
    const send = (to: Bun.Socket): void => {
      if (rest.length === 0) return;
      rest = rest.subarray(Math.max(0, to.write(rest)));
      // The master CLI keeps the connection open until the client shuts down its write side.
      if (rest.length === 0) to.shutdown();
    };
    const connecting = Bun.connect({
      unix: socket,
      socket: {
        open: send,
        drain: send,
        data: (_, chunk) => void chunks.push(Uint8Array.from(chunk)),
        close: () => resolve(Buffer.concat(chunks).toString()),
        error: (_, error) => fail(error.message),
        connectError: (_, error) => fail(error.message),
      },
    });
    const cancel = clock.schedule(RESPONSE_TIMEOUT_MS, () => {
      fail(`no response within ${RESPONSE_TIMEOUT_MS / 1000} s`);
      void connecting.then((open) => open.terminate()).catch(() => {});
    });
    connecting.catch((error: unknown) => fail(error instanceof Error ? error.message : String(error)));
    return promise.finally(cancel);
  };
}

import { formatIp, tryParseIp } from "../lib/address.ts";
import type { Clock } from "../lib/clock.ts";
import { NetError } from "../lib/error.ts";
import { NOBODY } from "./config.ts";
import { type MapName, mapFile, type Places } from "./places.ts";
import type { Maps } from "./routes.ts";
import { type Slot, type SlotStep, slotName } from "./slots.ts";

// What a running HAProxy is asked and told (HAProxy Management Guide 2.6, 9.3 and 9.4).

/** Bytes of one command line at most: with its payload it must fit a buffer of HAProxy, 16 KiB. */
const MAX_LINE = 12_000;
const ANSWER_MS = 10_000;

/** A worker, by the list of its master. */
export interface Worker {
  readonly pid: number;
  /** Reloads that it has outlived; 0: the present one. */
  readonly reloads: number;
}

/** Asks one question on a socket, and gives the whole answer. */
export type Ask = (socket: string, command: string) => Promise<string>;

/** A running HAProxy, by its sockets. Every call rejects with a NetError `unavailable` when none answers there. */
export class Control {
  readonly #places: Places;
  readonly #ask: Ask;

  constructor(places: Places, ask: Ask) {
    this.#places = places;
    this.#ask = ask;
  }

  /** Names the configuration that the present worker runs with; undefined for one that isn't ours. */
  async structure(): Promise<string | undefined> {
    return /value=<(\w+)>/.exec(await this.#tell("get var proc.structure"))?.[1];
  }

  /** The slots of all backends, or of one. */
  async slots(backend?: string): Promise<Map<string, (Slot | undefined)[]>> {
    return readSlots(await this.#tell(`show servers state${backend === undefined ? "" : ` ${backend}`}`));
  }

  /** Carries out steps for the slots of a backend, and gives what they are then. */
  async change(backend: string, steps: readonly SlotStep[]): Promise<readonly (Slot | undefined)[]> {
    const commands = steps.flatMap((step) => commandsFor(backend, step));
    const question = `show servers state ${backend}`;
    let answer = "";
    for (const line of linesOf([...commands, question])) answer = await this.#tell(line);
    return readSlots(answer).get(backend) ?? [];
  }

  /** Puts the lines of a map in the place of all that it has, in one step. */
  async setMap(name: MapName, lines: Maps[MapName]): Promise<void> {
    const file = mapFile(this.#places, name);
    const prepared = await this.#tell(`prepare map ${file}`);
    // No port of this process asks for it.
    if (/^Unknown map/m.test(prepared)) return;
    const version = /(\d+)/.exec(prepared)?.[1];
    if (version === undefined) throw this.#refusal(`prepare map ${file}`, prepared.trim());
    let payload = "";
    const flush = async (): Promise<void> => {
      if (payload === "") return;
      const said = (await this.#tell(`add map @${version} ${file} <<\n${payload}`)).trim();
      if (said !== "") throw this.#refusal(`add map ${file}`, said);
      payload = "";
    };
    for (const [key, value] of lines) {
      if (payload.length + key.length + value.length > MAX_LINE) await flush();
      payload += `${key} ${value}\n`;
    }
    await flush();
    const said = (await this.#tell(`commit map @${version} ${file}`)).trim();
    if (said !== "") throw this.#refusal(`commit map ${file}`, said);
  }

  /** Has the master start a worker with the configuration that the file has now. HAProxy 2.6 says nothing of how that
   *  went: ask for `structure` and `workers`. */
  async reload(): Promise<void> {
    await this.#ask(this.#places.masterSocket, "reload");
  }

  async workers(): Promise<Worker[]> {
    const lines = (await this.#ask(this.#places.masterSocket, "show proc")).split("\n");
    return lines.flatMap((line) => {
      const [pid, type, reloads] = line.trim().split(/\s+/);
      return type === "worker" ? [{ pid: Number(pid), reloads: Number(reloads) }] : [];
    });
  }

  #tell(command: string): Promise<string> {
    return this.#ask(this.#places.runtimeSocket, command);
  }

  #refusal(tried: string, said: string): NetError {
    return new NetError("unavailable", { tried, said: said.slice(0, 200) });
  }
}

function commandsFor(backend: string, { index, to, weight, mustProve }: SlotStep): string[] {
  const server = `${backend}/${slotName(index)}`;
  // Out of service while its address changes, so that no request goes half way.
  const stop = `set server ${server} state maint`;
  const move = to === undefined ? [] : [stop, `set server ${server} addr ${to.ip} port ${to.port}`];
  const check = to?.checkPort === undefined ? [] : [`set server ${server} check-port ${to.checkPort}`];
  const ready = `set server ${server} state ready`;
  const weigh = `set server ${server} weight ${weight}`;
  if (weight === 0) return [...move, ...check, stop];
  if (mustProve !== true) return [...move, ...check, weigh, ready];
  // HAProxy 2.6 takes a server that comes back for well. Without weight it gets nothing in that moment.
  const doubt = [`set server ${server} weight 0`, ready, `set server ${server} health down`];
  return [...move, ...check, ...doubt, weigh];
}

/** As few lines as commands fit in; the last command is in the last one. */
function linesOf(commands: readonly string[]): string[] {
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

/** Flags of `srv_admin_state` by which a server is out of service: forced, inherited, of DNS. */
const MAINTENANCE = 0x63;

/** Reads `show servers state`. Columns are found by their names, since versions add some. */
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
    slots[Number(index) - 1] = slotOf(field);
    found.set(field("be_name"), slots);
  }
  return found;
}

function slotOf(field: (name: string) => string): Slot | undefined {
  const address = tryParseIp(field("srv_addr"));
  const [ip, port] = [address === undefined ? "" : formatIp(address), Number(field("srv_port"))];
  if (ip === "" || (ip === NOBODY.ip && port === NOBODY.port)) return undefined;
  const isOut = (Number(field("srv_admin_state")) & MAINTENANCE) !== 0;
  const checkPort = Number(field("srv_check_port"));
  return {
    ip,
    port,
    weight: isOut ? 0 : Number(field("srv_uweight")),
    ...(checkPort > 0 && { checkPort }),
  };
}

/** Asks over a Unix socket. HAProxy ends the connection after its answer. */
export function askOver(clock: Clock): Ask {
  return (socket, command) => {
    const { promise, resolve, reject } = Promise.withResolvers<string>();
    const chunks: Uint8Array[] = [];
    let rest = new TextEncoder().encode(`${command}\n`);
    const failed = (said: string): void => {
      reject(new NetError("unavailable", { tried: `ask HAProxy at ${socket}`, said }));
    };
    const send = (to: Bun.Socket): void => {
      if (rest.length === 0) return;
      rest = rest.subarray(Math.max(0, to.write(rest)));
      // A master answers one question after the other until nobody can ask any more.
      if (rest.length === 0) to.shutdown();
    };
    const connecting = Bun.connect({
      unix: socket,
      socket: {
        open: send,
        drain: send,
        data: (_, chunk) => void chunks.push(Uint8Array.from(chunk)),
        close: () => resolve(Buffer.concat(chunks).toString()),
        error: (_, error) => failed(error.message),
        connectError: (_, error) => failed(error.message),
      },
    });
    const cancel = clock.schedule(ANSWER_MS, () => {
      failed(`no answer within ${ANSWER_MS / 1000} s`);
      void connecting.then((open) => open.terminate()).catch(() => {});
    });
    connecting.catch((error: unknown) => failed(error instanceof Error ? error.message : String(error)));
    return promise.finally(cancel);
  };
}

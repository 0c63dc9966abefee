import { readdirSync, readFileSync } from "node:fs";
import { connect } from "node:net";
import { text } from "node:stream/consumers";
import { until } from "../../support/wait.ts";
import { ADDRESS } from "./input.ts";

/** One running HAProxy. */
export interface DamageTarget {
  /** The pool's runtime directory. */
  readonly directory: string;
  /** The port of a server that no task uses. */
  readonly strayPort: number;
  readonly pick: <T>(items: readonly T[]) => T | undefined;
}

/** The actions of an administrator or a crash. Each returns a description of its effect. */
export const DAMAGES = {
  "kill HAProxy": (target) => kill(target, () => true),
  "kill the worker": (target) => kill(target, (isMaster) => !isMaster),
  "kill the master": (target) => kill(target, (isMaster) => isMaster),
  "disable a server": (target) => changeServer(target, true, (server) => [`disable server ${server}`]),
  "drain a server": (target) => changeServer(target, true, (server) => [`set server ${server} state drain`]),
  "set a weight to 0": (target) => changeServer(target, true, (server) => [`set weight ${server} 0`]),
  "redirect a server": (target) => changeServer(target, true, (server) => [formatRedirect(server, target)]),
  "enable a free slot": (target) =>
    changeServer(target, false, (server) => [formatRedirect(server, target), `enable server ${server}`]),
  "clear a map": (target) => changeMap(target, (map) => `clear map ${map}`),
  "add a route": (target) => changeMap(target, (map, backend) => `add map ${map} b.example/a ${backend}`),
  "disable a frontend": (target) => changeFrontend(target, "disable"),
  "shut down a frontend": (target) => changeFrontend(target, "shutdown"),
} as const satisfies Readonly<Record<string, (target: DamageTarget) => Promise<string>>>;

export type Damage = keyof typeof DAMAGES;

/** Lists the HAProxy processes whose command line names a file in `directory`. */
export function findProcesses(directory: string): number[] {
  return readdirSync("/proc").flatMap((pid) => {
    try {
      if (!/^\d+$/.test(pid) || readFileSync(`/proc/${pid}/comm`, "latin1") !== "haproxy\n") return [];
      return readFileSync(`/proc/${pid}/cmdline`, "latin1").includes(`${directory}/`) ? [Number(pid)] : [];
    } catch {
      // The process has exited.
      return [];
    }
  });
}

export function killProcess(pid: number): void {
  try {
    process.kill(pid, "SIGKILL");
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
  }
}

async function kill({ directory }: DamageTarget, isSelected: (isMaster: boolean) => boolean): Promise<string> {
  const master = Number(readFileSync(`${directory}/haproxy.pid`, "utf8"));
  const pids = findProcesses(directory).filter((pid) => isSelected(pid === master));
  for (const pid of pids) killProcess(pid);
  await until(() => !findProcesses(directory).some((pid) => pids.includes(pid)), "HAProxy exits");
  return `${pids.length} processes`;
}

function formatRedirect(server: string, { strayPort }: DamageTarget): string {
  return `set server ${server} addr ${ADDRESS} port ${strayPort}`;
}

async function changeServer(
  target: DamageTarget,
  isInUse: boolean,
  format: (server: string) => readonly string[],
): Promise<string> {
  const rows = await listProxies(target, 4);
  const [backend, name] = target.pick(rows.filter((row) => (row[17] !== "MAINT") === isInUse)) ?? [];
  return run(target, name === undefined ? [] : format(`${backend}/${name}`));
}

async function changeMap(target: DamageTarget, format: (map: string, backend: string) => string): Promise<string> {
  const maps = (await send(target, "show map")).match(/(?<=\()\S+\/(?:routes|wildcards|applications)\.map(?=\))/g);
  const [map, [backend] = []] = [target.pick(maps ?? []), target.pick(await listProxies(target, 2))];
  return run(target, map === undefined || backend === undefined ? [] : [format(map, backend)]);
}

async function changeFrontend(target: DamageTarget, action: string): Promise<string> {
  const [name] = target.pick(await listProxies(target, 1)) ?? [];
  return run(target, name === undefined ? [] : [`${action} frontend ${name}`]);
}

/** Returns statistics rows. `type` is 1 for frontends, 2 for backends and 4 for servers. */
async function listProxies(target: DamageTarget, type: 1 | 2 | 4): Promise<string[][]> {
  const lines = (await send(target, `show stat -1 ${type} -1`)).split("\n");
  return lines.filter((line) => /^[^#]/.test(line)).map((line) => line.split(","));
}

async function run(target: DamageTarget, commands: readonly string[]): Promise<string> {
  if (commands.length === 0) return "not applicable";
  const line = commands.join("; ");
  const reply = await send(target, line);
  if (/^(?:Unknown|Require|Permission)/m.test(reply)) throw new Error(`HAProxy refused "${line}": ${reply}`);
  return line;
}

/** Returns empty text if the worker is being replaced and does not respond. */
function send({ directory }: DamageTarget, command: string): Promise<string> {
  const socket = connect(`${directory}/runtime.sock`, () => socket.write(`${command}\n`));
  return text(socket).catch(() => "");
}

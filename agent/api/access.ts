import { existsSync, readFileSync } from "node:fs";
import type { Access, Owner, Peer } from "../../api/access.ts";
import { hostName } from "../../api/host.ts";
import type { Config } from "../../host/config.ts";
import { socketRows } from "../../host/socket-table.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { type Destination, SocketDiag } from "../../kernel/socket-diag.ts";
import { equalIp, type Ip, parseIp } from "../../lib/address.ts";
import type { Files } from "../../lib/files.ts";
import type { Log } from "../../lib/log.ts";
import { wordsOf } from "../../lib/words.ts";

const USERS_FILE = "/etc/passwd";

export interface ApiAccessParts {
  readonly config: Pick<Config, "api_names" | "api_users" | "api_remote_changes" | "api_port">;
  readonly kernel: Pick<Kernel, "addresses">;
  readonly files: Pick<Files, "read">;
  readonly log: Log;
}

/** Who may ask the agent's API for what, by the settings. */
export function apiAccess({ config, kernel, files, log }: ApiAccessParts): Access {
  const numbers = userNumbers(files);
  const users = wordsOf(config.api_users).flatMap((user) => {
    const number = /^\d{1,10}$/.test(user) ? Number(user) : numbers.get(user);
    if (number !== undefined) return number;
    log.warn("api_users names a user that isn't there", { user, remedy: `see ${USERS_FILE}, or give its number` });
    return [];
  });
  const names = wordsOf(config.api_names).flatMap((text) => {
    const name = hostName(text);
    if (/^[\w-]+(?:\.[\w-]+)*$/.test(name)) return name;
    log.warn("api_names has something that is no host name", { name: text, remedy: "write dcos.example.com, no URL" });
    return [];
  });
  return {
    names: new Set(names),
    users: new Set(users),
    remoteChanges: config.api_remote_changes === "yes",
    ownerOf: (peer) => ownerOf(peer, config.api_port, kernel),
  };
}

/** Numbers of the users of this host, by name (passwd(5)). */
function userNumbers(files: Pick<Files, "read">): ReadonlyMap<string, number> {
  const lines = new TextDecoder().decode(files.read(USERS_FILE)).split("\n");
  return new Map(lines.map((line) => line.split(":")).map(([name = "", , number]) => [name, Number(number)]));
}

/** A socket that isn't there is one of another host only when its address is: otherwise whoever asks and hangs up would
 *  pass for somebody else. */
function ownerOf({ address, port }: Peer, apiPort: number, kernel: Pick<Kernel, "addresses">): Owner {
  const ip = unmapped(parseIp(address));
  const [owner, ...others] = ownersOf({ ip, port }, apiPort);
  if (owner !== undefined && others.every((other) => other === owner)) return owner;
  const isOwn = isLoopback(ip) || kernel.addresses().some(({ address: own }) => equalIp(own.ip, ip));
  return isOwn ? "gone" : "remote";
}

function ownersOf(source: Destination, peerPort: number): number[] {
  let diag: SocketDiag | undefined;
  try {
    diag = SocketDiag.open();
    return diag.owners(source, peerPort);
  } catch {
    // A kernel without inet_diag, or one that loads no modules any more, still has its tables.
    return (["tcp", "tcp6"] as const).flatMap((table) => ownersIn(tableOf(table), source, peerPort));
  } finally {
    diag?.close();
  }
}

/** The same from the lines of a table (proc_net(5)). A socket that no process has any more would be root's there. */
export function ownersIn(lines: readonly string[], { ip, port }: Destination, peerPort: number): number[] {
  return socketRows(lines).flatMap((row) => {
    const isMeant = row.port === port && row.peerPort === peerPort && row.inode !== "0";
    return isMeant && equalIp(unmapped(row.ip), ip) ? row.user : [];
  });
}

function tableOf(name: "tcp" | "tcp6"): string[] {
  // A host without IPv6 has only the one.
  return existsSync(`/proc/self/net/${name}`) ? readFileSync(`/proc/self/net/${name}`, "utf8").split("\n") : [];
}

function isLoopback({ family, value }: Ip): boolean {
  return family === 4 ? value >> 24n === 127n : value === 1n;
}

/** IPv4 addresses that a socket of IPv6 sees (RFC 4291 section 2.5.5.2). */
function unmapped(ip: Ip): Ip {
  return ip.family === 6 && ip.value >> 32n === 0xffffn ? { family: 4, value: ip.value & 0xffffffffn } : ip;
}

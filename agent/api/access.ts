import { existsSync, readFileSync } from "node:fs";
import type { Kernel } from "../../kernel/kernel.ts";
import { type Destination, SocketDiag } from "../../kernel/sockets/diag.ts";
import { equalIp, type Ip, isLoopback, parseIp } from "../../lib/address.ts";
import { type ProfileSetting, profileOf } from "../../lib/dcos/profile.ts";
import type { Peer } from "../../lib/listeners/http-server.ts";
import type { Log } from "../../lib/log.ts";
import type { Files } from "../../lib/storage/files.ts";
import { splitWords } from "../../lib/text/words.ts";
import type { Config } from "../config/config.ts";
import { parseSocketTable } from "../host/socket-table.ts";
import type { Access, Owner } from "../http/access.ts";
import { hostName } from "../http/host.ts";

const USERS_FILE = "/etc/passwd";

export interface ApiAccessOptions {
  readonly config: Pick<Config, "api_names" | "api_users" | "api_remote_changes" | "api_port"> & ProfileSetting;
  readonly kernel: Pick<Kernel, "addresses">;
  readonly files: Pick<Files, "read">;
  readonly log: Log;
}

/** Builds the API access policy from the settings. */
export function buildAccessPolicy({ config, kernel, files, log }: ApiAccessOptions): Access {
  const uids = readUids(files);
  const users = splitWords(config.api_users).flatMap((user) => {
    const uid = /^\d{1,10}$/.test(user) ? Number(user) : uids.get(user);
    if (uid !== undefined) return uid;
    log.warn("api_users names a user that isn't there", { user, remedy: `check ${USERS_FILE}, or use the UID` });
    return [];
  });
  const names = splitWords(config.api_names).flatMap((text) => {
    const name = hostName(text);
    if (/^[\w-]+(?:\.[\w-]+)*$/.test(name)) return name;
    log.warn("api_names has something that is no host name", {
      name: text,
      remedy: "use a hostname such as dcos.example.com, not a URL",
    });
    return [];
  });
  return {
    names: new Set(names),
    users: new Set(users),
    remoteChanges: config.api_remote_changes === "yes",
    ...(profileOf(config).hasDcosServices && { adminRouter: { apiPort: config.api_port } }),
    ownerOf: (peer) => identifyClient(peer, config.api_port, kernel),
    nameClient: nameLocalUser,
  };
}

function nameLocalUser(peer: Peer, local: Peer): string | undefined {
  const toDestination = ({ address, port }: Peer): Destination => ({ ip: unmapIpv4(parseIp(address)), port });
  try {
    using diag = SocketDiag.open();
    const user = diag.lookUpOwner(toDestination(peer), toDestination(local));
    return user === undefined ? undefined : `user ${user}`;
  } catch {
    // The client is on another host, or the kernel lacks inet_diag.
    return undefined;
  }
}

/** Maps local user names to UIDs (passwd(5)). */
function readUids(files: Pick<Files, "read">): ReadonlyMap<string, number> {
  const lines = new TextDecoder().decode(files.read(USERS_FILE)).split("\n");
  return new Map(lines.map((line) => line.split(":")).map(([name = "", , uid]) => [name, Number(uid)]));
}

/**
 * Identifies the user who owns the client socket. If the socket is not found, the client counts as remote only if its
 * address does not belong to this host. Without this check, a local client could pose as a remote client by closing its
 * connection early.
 */
function identifyClient({ address, port }: Peer, apiPort: number, kernel: Pick<Kernel, "addresses">): Owner {
  const ip = unmapIpv4(parseIp(address));
  const [owner, ...others] = findSocketOwners({ ip, port }, apiPort);
  if (owner !== undefined && others.every((other) => other === owner)) return owner;
  const isLocal = isLoopback(ip) || kernel.addresses().some(({ address: own }) => equalIp(own.ip, ip));
  return isLocal ? "gone" : "remote";
}

function findSocketOwners(source: Destination, peerPort: number): number[] {
  try {
    using diag = SocketDiag.open();
    return diag.owners(source, peerPort);
  } catch {
    // Fall back to /proc if the kernel lacks inet_diag or module loading is disabled.
    return (["tcp", "tcp6"] as const).flatMap((table) => findOwnersInTable(readSocketTable(table), source, peerPort));
  }
}

/** Finds a socket's owners in a proc_net(5) table. Skips orphaned sockets, which the table attributes to root. */
export function findOwnersInTable(lines: readonly string[], { ip, port }: Destination, peerPort: number): number[] {
  return parseSocketTable(lines).flatMap((row) => {
    const matches = row.port === port && row.peerPort === peerPort && row.inode !== "0";
    return matches && equalIp(unmapIpv4(row.ip), ip) ? row.user : [];
  });
}

function readSocketTable(name: "tcp" | "tcp6"): string[] {
  // The tcp6 table does not exist on hosts without IPv6.
  return existsSync(`/proc/self/net/${name}`) ? readFileSync(`/proc/self/net/${name}`, "utf8").split("\n") : [];
}

/** Converts an IPv4-mapped IPv6 address to IPv4 (RFC 4291 section 2.5.5.2). */
function unmapIpv4(ip: Ip): Ip {
  return ip.family === 6 && ip.value >> 32n === 0xffffn ? { family: 4, value: ip.value & 0xffffffffn } : ip;
}

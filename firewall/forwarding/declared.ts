import type { Family } from "../../lib/address.ts";
import { tryOr } from "../../lib/error.ts";
import type { Files } from "../../lib/storage/files.ts";

/** A file hides those with the same name in later directories (sysctl.d(5)). */
const DIRECTORIES = ["/etc", "/run", "/usr/local/lib", "/usr/lib", "/lib"].map((parent) => `${parent}/sysctl.d`);
/** Distributions link this name to /etc/sysctl.conf, and hosts without systemd read that file anyway. */
const MAIN_FILE_NAME = "99-sysctl.conf";
const ASSIGNMENT: Readonly<Record<Family, RegExp>> = {
  4: /^[ \t]*-?\/?net[./]ipv4[./](?:ip_forward|conf[./]all[./]forwarding)[ \t]*=[ \t]*(\d+)/gm,
  6: /^[ \t]*-?\/?net[./]ipv6[./]conf[./]all[./]forwarding[ \t]*=[ \t]*(\d+)/gm,
};

/** The line with which the operator makes the host a router. */
const ROUTER_SETTING: Readonly<Record<Family, string>> = {
  4: "net.ipv4.ip_forward=1",
  6: "net.ipv6.conf.all.forwarding=1",
};

/** Returns the command that makes the host a router, now and after a reboot. */
export function formatRouterCommand(family: Family): string {
  return `echo ${ROUTER_SETTING[family]} >>/etc/sysctl.d/99-zz-router.conf`;
}

/** Returns true if the host's sysctl files enable forwarding at boot. */
export function isDeclaredRouter(files: Pick<Files, "list" | "read">, family: Family): boolean {
  const paths = new Map<string, string>();
  for (const directory of DIRECTORIES) {
    for (const name of tryOr(() => files.list(directory), []))
      if (name.endsWith(".conf") && !paths.has(name)) paths.set(name, `${directory}/${name}`);
  }
  paths.getOrInsert(MAIN_FILE_NAME, "/etc/sysctl.conf");
  const ordered = [...paths.keys()].sort().flatMap((name) => paths.get(name) ?? []);
  // An unreadable file has no effect at boot either.
  const read = (path: string) => tryOr(() => new TextDecoder().decode(files.read(path)), "");
  const last = [...ordered.map(read).join("\n").matchAll(ASSIGNMENT[family])].at(-1);
  return Number(last?.[1] ?? 0) !== 0;
}

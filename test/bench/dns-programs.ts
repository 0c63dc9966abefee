import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { unboundConfiguration } from "../support/dns/unbound.ts";
import { BENCH_ZONE, benchAddress, benchName } from "./dns-names.ts";
import { COREDNS } from "./go-programs.ts";

/** A single-threaded reference DNS server. It listens on 127.0.0.1 and stores its files in a private directory. */
export interface Program {
  readonly name: string;
  /** The executable's path or name. */
  readonly command: string;
  /** Starts an authoritative server for a benchmark zone with `names` records. */
  readonly start: (directory: string, port: number, names: number) => Bun.Subprocess;
  /** Starts a caching forwarder. */
  readonly forward?: (directory: string, port: number, upstreamPort: number) => Bun.Subprocess;
}

export const PROGRAMS: readonly Program[] = [
  { name: "knotd", command: "knotd", start: startKnot },
  { name: "unbound", command: "unbound", start: startUnboundLocal, forward: startUnboundForward },
  { name: "dnsmasq", command: "dnsmasq", start: startDnsmasq },
  { name: "named", command: "named", start: startNamed },
  { name: "coredns", command: COREDNS.path, start: startCoreDnsLocal, forward: startCoreDnsForward },
];

/** Starts Knot with one UDP worker and a zone of `names` records. `enter` is the prefix of the command. */
export function startKnot(
  directory: string,
  port: number,
  names: number,
  ttl = 5,
  enter: readonly string[] = [],
): Bun.Subprocess {
  const configuration = `
server:
    rundir: "${directory}"
    listen: 127.0.0.1@${port}
    udp-workers: 1
    tcp-workers: 1
    background-workers: 1
database:
    storage: "${directory}"
zone:
  - domain: ${BENCH_ZONE}
    file: "${writeZone(directory, names, ttl)}"
    zonefile-sync: -1
    journal-content: none
`;
  return spawnQuietly(...enter, "knotd", "-c", writeConfig(directory, "knot.conf", configuration));
}

/** Starts single-threaded Unbound as a caching forwarder. */
export function startUnboundForward(directory: string, port: number, upstreamPort: number): Bun.Subprocess {
  const zone = `forward-zone:\n  name: "."\n  forward-addr: 127.0.0.1@${upstreamPort}\n`;
  return startUnbound(directory, port, zone);
}

/** Starts single-threaded Unbound with `answers` appended to its configuration. */
function startUnbound(directory: string, port: number, answers: string): Bun.Subprocess {
  const server = "  do-not-query-localhost: no\n  minimal-responses: yes";
  const configuration = unboundConfiguration(directory, port, server, answers);
  return spawnQuietly("unbound", "-c", writeConfig(directory, "unbound.conf", configuration));
}

function startUnboundLocal(directory: string, port: number, names: number): Bun.Subprocess {
  const data = lines(names, (index) => `  local-data: "${benchName(index)}. 5 A ${benchAddress(index)}"`);
  return startUnbound(directory, port, `server:\n  local-zone: "${BENCH_ZONE}." static\n${data}`);
}

/**
 * Starts dnsmasq, which is single-threaded. It loads a million `address` options into a sorted table in two seconds,
 * whereas an equivalent hosts file takes more than a minute.
 */
function startDnsmasq(directory: string, port: number, names: number): Bun.Subprocess {
  const addresses = lines(names, (index) => `address=/${benchName(index)}/${benchAddress(index)}`);
  const configuration = `
port=${port}
listen-address=127.0.0.1
bind-interfaces
user=root
no-resolv
no-hosts
local=/${BENCH_ZONE}/
local-ttl=5
${addresses}`;
  const file = writeConfig(directory, "dnsmasq.conf", configuration);
  return spawnQuietly("dnsmasq", "--keep-in-foreground", "--pid-file=", `--conf-file=${file}`);
}

/** Starts BIND 9 with one thread. */
function startNamed(directory: string, port: number, names: number): Bun.Subprocess {
  const configuration = `
options {
  directory "${directory}";
  listen-on port ${port} { 127.0.0.1; };
  listen-on-v6 { none; };
  pid-file none;
  lock-file none;
  session-keyfile none;
  recursion no;
  dnssec-validation no;
  minimal-responses yes;
  notify no;
};
controls { };
zone "${BENCH_ZONE}" {
  type primary;
  file "${writeZone(directory, names, 5)}";
};
`;
  return spawnQuietly("named", "-f", "-n", "1", "-c", writeConfig(directory, "named.conf", configuration));
}

function startCoreDnsLocal(directory: string, port: number, names: number): Bun.Subprocess {
  return startCoreDns(directory, port, BENCH_ZONE, `file ${writeZone(directory, names, 5)}`);
}

function startCoreDnsForward(directory: string, port: number, upstreamPort: number): Bun.Subprocess {
  return startCoreDns(directory, port, ".", `cache\n  forward . 127.0.0.1:${upstreamPort}`);
}

/** Starts CoreDNS with all goroutines on one thread. */
export function startCoreDns(directory: string, port: number, zone: string, plugins: string): Bun.Subprocess {
  const configuration = `${zone}:${port} {\n  bind 127.0.0.1\n  ${plugins}\n}\n`;
  return spawnQuietly("env", "GOMAXPROCS=1", COREDNS.path, "-conf", writeConfig(directory, "Corefile", configuration));
}

/** Writes a zone file (RFC 1035 section 5) and returns its path. */
function writeZone(directory: string, names: number, ttl: number): string {
  const soa = `${BENCH_ZONE}. 5 SOA ns.spartan. support.mesosphere.com. 1 60 180 86400 1\n`;
  const ns = `${BENCH_ZONE}. 5 NS ns.spartan.\n`;
  const records = lines(names, (index) => `${benchName(index)}. ${ttl} A ${benchAddress(index)}`);
  return writeConfig(directory, "zone", soa + ns + records);
}

function lines(names: number, lineOf: (index: number) => string): string {
  return Array.from({ length: names }, (_, index) => `${lineOf(index)}\n`).join("");
}

function writeConfig(directory: string, name: string, text: string): string {
  const path = join(directory, name);
  writeFileSync(path, text);
  return path;
}

function spawnQuietly(...command: string[]): Bun.Subprocess {
  return Bun.spawn(command, { stdio: ["ignore", "ignore", "ignore"] });
}

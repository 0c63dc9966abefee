import { renderBackend, renderUserList } from "./config-backend.ts";
import { renderFrontend } from "./config-frontend.ts";
import { renderManagement } from "./config-management.ts";
import { type Directive, directive, word } from "./directive.ts";
import type { HaproxyEnvironment } from "./environment.ts";
import type { Backend, Pool } from "./pool.ts";
import { type Layout, type Slot, slotName } from "./slots.ts";

/** An HAProxy configuration without its servers. */
export interface Config {
  /** The sections in file order. If HAProxy already has all of them, no reload is needed. */
  readonly sections: readonly string[];
  /** A hash of the sections. HAProxy exposes it in the variable `proc.structure`. */
  readonly structure: string;
}

/** The placeholder for a free, disabled slot. No real server uses loopback port 1. */
export const FREE_SLOT: Slot = { ip: "127.0.0.1", port: 1, weight: 0 };

const UNLIMITED_RELOADS = 1_000_000_000;

/** For TLS 1.2, allow only AEAD cipher suites with forward secrecy. All TLS 1.3 suites qualify. */
const CIPHERS = ["AES128-GCM-SHA256", "AES256-GCM-SHA384", "CHACHA20-POLY1305"].flatMap((cipher) => [
  `ECDHE-ECDSA-${cipher}`,
  `ECDHE-RSA-${cipher}`,
]);

/** Renders a pool as HAProxy configuration. `slotsOf` returns the slot count for a backend. */
export function buildConfig(
  pool: Pool,
  environment: HaproxyEnvironment,
  slotsOf: (backend: Backend) => number,
): Config {
  const backends = [...pool.backends.values()];
  const all = [
    [...renderGlobal(pool, environment), ...renderDefaults(pool, environment)],
    ...backends.map(renderUserList),
    ...(pool.management ?? []).flatMap((listener) => renderManagement(listener, pool, environment)),
    ...pool.frontends.map((frontend) => renderFrontend(frontend, pool, environment)),
    // The comment makes the slot count part of the hash.
    ...backends.map((backend) => [...renderBackend(backend, environment), directive`  # ${slotsOf(backend)} slots`]),
  ];
  const sections = all.flatMap((lines) => (lines.length === 0 ? [] : [lines.join("\n")]));
  return { sections, structure: hashSections(sections) };
}

function hashSections(sections: readonly string[]): string {
  const hasher = new Bun.CryptoHasher("sha256");
  for (const section of sections) hasher.update(`${section}\n\n`);
  return hasher.digest("hex").slice(0, 32);
}

/** Renders the complete file, including servers, so that a new HAProxy process can serve traffic immediately. */
export function renderConfigFile({ sections, structure }: Config, layout: Layout): string {
  const head = [
    "# Written by dcos-net, which also changes the running process: edits are lost.",
    "global",
    `  set-var proc.structure str(${structure})`,
  ].join("\n");
  const withServers = sections.map((section) => {
    const slots = layout.get(backendNameOf(section) ?? "") ?? [];
    return slots.length === 0 ? section : `${section}\n${Array.from(slots, renderServer).join("\n")}`;
  });
  return `${[head, ...withServers].join("\n\n")}\n`;
}

/** Parses the output of {@link renderConfigFile}. Returns undefined for any other file. */
export function readConfig(text: string): Config | undefined {
  const [head = "", ...parts] = text
    .replace(/\n {2}server s\d.*/g, "")
    .trimEnd()
    .split("\n\n");
  const structure = / str\((\w+)\)$/.exec(head)?.[1];
  return structure === hashSections(parts) ? { structure, sections: parts } : undefined;
}

/** Returns undefined if the section is not a backend. */
export function backendNameOf(section: string): string | undefined {
  return /^backend (\S+)/.exec(section)?.[1];
}

function renderGlobal({ globalLines = [] }: Pool, environment: HaproxyEnvironment): Directive[] {
  const { runtimeSocket, user, oldWorkers: { drainMs, count } = { drainMs: 0, count: 0 } } = environment;
  return [
    directive`global`,
    directive`  stats socket ${word(runtimeSocket)} mode 600 level admin`,
    directive`  log /dev/log local0 info`,
    ...(user === undefined ? [] : [directive`  user ${word(user)}`, directive`  group ${word(user)}`]),
    // HAProxy sizes its tables by the file descriptor limit, which can be a billion in a container.
    directive`  fd-hard-limit 200000`,
    ...(drainMs === 0 ? [] : [directive`  hard-stop-after ${drainMs}ms`]),
    // Recent HAProxy versions have a default limit, so a large value is needed to disable it.
    directive`  mworker-max-reloads ${count === 0 ? UNLIMITED_RELOADS : count}`,
    // A new worker knows nothing about its servers, so run the first health checks soon.
    directive`  max-spread-checks 1s`,
    directive`  tune.ssl.default-dh-param 2048`,
    directive`  ssl-default-bind-options ssl-min-ver TLSv1.2 no-tls-tickets prefer-client-ciphers`,
    directive`  ssl-default-bind-ciphers ${word(CIPHERS.join(":"))}`,
    ...globalLines.map((line) => directive`  ${line}`),
  ];
}

function renderDefaults({ defaultLines = [] }: Pool, { errorPages = [] }: HaproxyEnvironment): Directive[] {
  return [
    directive`defaults`,
    directive`  log global`,
    directive`  option dontlognull`,
    directive`  timeout connect 3s`,
    directive`  timeout client 30s`,
    directive`  timeout server 30s`,
    directive`  timeout tunnel 1h`,
    directive`  timeout http-keep-alive 10s`,
    directive`  timeout http-request 15s`,
    directive`  timeout queue 30s`,
    // If a server has just stopped, retry on another server immediately.
    directive`  retries 3`,
    directive`  option redispatch 1`,
    // A draining worker closes a connection only after sending `Connection: close`, so no request in flight is lost.
    directive`  option idle-close-on-response`,
    ...errorPages.map(
      ({ status, file }) =>
        directive`  http-error status ${status} content-type "text/html; charset=utf-8" file ${word(file)}`,
    ),
    ...defaultLines.map((line) => directive`  ${line}`),
  ];
}

function renderServer(slot: Slot | undefined, index: number): Directive {
  const { ip, port, weight, checkPort } = { ...FREE_SLOT, ...slot };
  const line = directive`  server ${word(slotName(index))} ${word(ip.includes(":") ? `[${ip}]` : ip)}:${port}`;
  const checked = checkPort === undefined ? line : directive`${line} port ${checkPort}`;
  return weight === 0 ? directive`${checked} disabled` : directive`${checked} weight ${weight}`;
}

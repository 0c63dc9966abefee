import { mustBeRepeatable, UNREPEATABLE } from "./repeatable.ts";
import { type Import, importsOf, resolve, roomOf, type SourceFile, withoutComments } from "./source.ts";

/** A rule of the tree: what it forbids, and the function that names each place where it is broken. */
export interface Rule {
  readonly name: string;
  readonly check: (files: readonly SourceFile[]) => string[];
}

/** Who may import whom. A room may always import from itself, and `bin` from all. */
const MAY_IMPORT: Readonly<Record<string, readonly string[]>> = {
  lib: [],
  web: [],
  kernel: ["lib"],
  ipam: ["lib"],
  firewall: ["lib", "kernel", "ipam"],
  cni: ["lib", "kernel", "ipam", "firewall"],
  "cnm-driver": ["lib", "kernel", "ipam", "firewall", "cni"],
  facts: ["lib"],
  gossip: ["lib"],
  overlay: ["lib"],
  dns: ["lib"],
  l4lb: ["lib"],
  l7lb: ["lib"],
  diagnosis: ["lib", "kernel"],
  cluster: ["lib", "kernel", "ipam", "cnm-driver", "overlay", "facts", "gossip"],
  api: ["lib", "overlay", "facts", "gossip", "dns", "l4lb", "l7lb", "diagnosis"],
  host: ["lib", "kernel", "ipam", "firewall", "cnm-driver", "overlay", "dns", "l4lb", "cluster", "diagnosis"],
  agent: [
    "lib",
    "kernel",
    "ipam",
    "firewall",
    "cni",
    "cnm-driver",
    "facts",
    "gossip",
    "overlay",
    "dns",
    "l4lb",
    "l7lb",
    "diagnosis",
    "cluster",
    "api",
    "host",
  ],
  lab: ["lib", "kernel", "overlay", "cluster", "host"],
  migrate: ["lib", "kernel", "cnm-driver", "overlay", "dns", "api", "host", "agent"],
};
const SHIPPED = new Set(["bin", ...Object.keys(MAY_IMPORT)]);
/** What the network page and the agent that answers it share: types, since the page is compiled for browsers. */
const PAGE_TYPES = "api/ui/shape.ts";
/** Where the build leaves the page, for the executable to hold. */
const BUILT_PAGE = /^dist\/ui\//;
/** The rooms of the command line. They alone use what they like of the machine: environment, clocks, processes. */
const PROGRAM = new Set(["agent", "bin", "host", "lab", "migrate"]);

/** The files of each feature that may use the kernel; the others may know its types. */
const KERNEL_USERS = new Set([
  "overlay/apply.ts",
  "overlay/remains.ts",
  "dns/apply.ts",
  "dns/server.ts",
  "dns/fast/worker.ts",
  "dns/fast/workers.ts",
  "l4lb/probe.ts",
]);
const KERNEL_USING_FOLDERS = ["l4lb/dataplanes/"];
const KERNEL_TYPES = new Set(["kernel/kernel.ts", "kernel/nft/nftables.ts", "kernel/conntrack.ts", "kernel/ipvs.ts"]);

/** Features may know the types of facts, which are all that nodes tell each other. */
const FACT_TYPES = new Set(["facts/fact.ts"]);
/** What facts mean, for all features alike: these may use it, not only know its types. */
const FACT_MEANING = new Set(["facts/task.ts", "facts/reach.ts", "facts/drained.ts"]);

/** Files of other rooms that may import these modules of Node.js and npm: what talks to sockets, ciphers and other
 *  people's programs. None of them is on the way into a plugin; kernel/file.ts loads its own when it is needed. */
const FOREIGN: Readonly<Record<string, readonly string[]>> = {
  "api/client.ts": ["node:http"],
  "cluster/join/agreement.ts": ["node:crypto"],
  "cluster/mesos-sources.ts": ["node:dns/promises"],
  "cluster/secret.ts": ["node:fs"],
  "dns/own-endpoints.ts": ["node:os"],
  "dns/hosts.ts": ["node:dns/promises"],
  "dns/resolv-conf-file.ts": ["node:fs", "node:path"],
  "facts/sources/docker.ts": ["node:os"],
  "facts/sources/file-watch.ts": ["node:fs"],
  "l7lb/acme/client.ts": ["node:crypto"],
  "l7lb/tls/make.ts": ["node:crypto"],
  "l7lb/tls/x509.ts": ["node:crypto"],
  "lib/json-text.ts": ["jsonc-parser"],
  "lib/socket-file.ts": ["node:fs"],
  "lib/text-file.ts": ["node:fs"],
  "lib/yaml-text.ts": ["yaml"],
  "lib/zookeeper-session.ts": ["node-zookeeper-client"],
  "gossip/cipher.ts": ["node:crypto"],
  "gossip/key.ts": ["node:crypto"],
  "gossip/snapshot.ts": ["node:crypto"],
  "kernel/file.ts": ["node:fs"],
  "l4lb/dataplanes/openers.ts": ["node:os", "node:path"],
  "kernel/netlink.ts": ["node:fs"],
  "lib/docker-client.ts": ["dockerode"],
};

/** Shipped files that read something whole by other means than lib/text-file.ts, lib/stream.ts and Files.read, which
 *  stop at a stated size, and what bounds it there. Files of /proc are bounded by the kernel. */
const OTHER_READERS: Readonly<Record<string, string>> = {
  "api/events.ts": "answers of our own",
  "api/ui/routes.ts": "files of the executable",
  "agent/diagnosis/port-holder.ts": "files of /proc",
  "agent/l7lb/certificate-files.ts": "it looks at the size first",
  "agent/l7lb/certificates.ts": "certificates and keys that the operator names",
  "agent/l7lb/haproxy.ts": "the list of users; what haproxy says of its configuration",
  "bin/report/collect.ts": "the last lines of the journal",
  "cnm-driver/socket.ts": "the server refuses larger requests",
  "facts/sources/mesos-http.ts": "certificates and keys that the operator names",
  "migrate/names.ts": "resolv.conf, once, by hand",
};
const UNBOUNDED = new RegExp(
  [
    /\breadFileSync\((?!["`]\/proc\/)/,
    /\bBun\.file\(/,
    /\bawait \S+\.(?:text|json|arrayBuffer|bytes)\(\)/,
    /\.std(?:out|err)\.text\(\)/,
  ]
    .map(({ source }) => source)
    .join("|"),
);

/** Shipped files that no shipped file imports, and why they are there. */
const ENTRIES: Readonly<Record<string, string>> = {
  "bin/dcos-net.ts": "the entry of the executable",
  "dns/fast/worker.ts": "the entry of the threads that answer over UDP",
  "web/page.tsx": "the entry of the network page",
  "api/ui/embedded.d.ts": "the type of files that the build embeds",
};

/** What a plugin call loads starts here; the rooms are wholly on that path. */
const START_UP_ENTRY = "bin/dcos-net.ts";
const START_UP_ROOMS = new Set(["cni", "firewall", "ipam", "kernel"]);

const RECORDED = "test/golden/released/";
const LINES_MAX = 600;
const COLUMNS_MAX = 120;

// Written so that this file doesn't contain the words that it looks for.
const LEFTOVERS = /\b(TO[D]O|FIX[M]E|X[X]X|HAC[K])\b/;
const MACHINE_PATHS = /(?<![\w.-])\/(?:work|farm)\/|shared\/(?:DESIGN|reference)|\/tmp\/brie[f]|\bissue [2]\b/;
const REGISTRIES = /registry\.npm[j]s\.org|deb\.debia[n]\.org/;
const ONLY = /\b(?:describe|it|context)\.onl[y]\(/;

const isTypeScript = ({ path }: SourceFile): boolean => /\.tsx?$/.test(path);
const isShipped = (file: SourceFile): boolean => isTypeScript(file) && SHIPPED.has(roomOf(file.path));

/** Every rule, in the order in which it is reported. */
export const RULES: readonly Rule[] = [
  { name: "rooms import only the rooms they may", check: importsBetweenRooms },
  {
    name: "outside the program's rooms, files import only the node and npm modules that they are named for",
    check: foreignImports,
  },
  { name: "the way into a plugin loads no node or npm module", check: startUpImports },
  { name: "only kernel/ffi.ts imports bun:ffi", check: ffiImports },
  { name: "no file imports itself in a circle", check: circularImports },
  { name: "every shipped file is imported", check: unusedFiles },
  {
    name: "only the program's rooms and cni/protocol.ts read environment and arguments",
    check: inShipped(/\bprocess\.(?:env|argv|argv0)\b|\bBun\.(?:env|argv)\b|\bimport\.meta\.env\b/, [
      "cni/protocol.ts",
    ]),
  },
  {
    name: "only the program's rooms, lib/clock.ts, web/time.tsx and cni/protocol.ts read a clock",
    check: inShipped(/\bDate\.now\b|\bnew Date\(\)|\bperformance\.now\b|\bBun\.nanoseconds\b/, [
      "lib/clock.ts",
      "web/time.tsx",
      "cni/protocol.ts",
    ]),
  },
  {
    name: "only the program's rooms and cni/delegate.ts start processes",
    check: inShipped(/\bBun\.(?:spawn|spawnSync|\$)/, ["cni/delegate.ts"]),
  },
  { name: "nothing is printed outside the program's rooms", check: inShipped(/\bconsole\.|\bprocess\.stdout\b/, []) },
  { name: "whatever is read has a largest size", check: unboundedReaders },
  { name: "no default exports", check: inTypeScript(/^export default\b/m) },
  { name: "no leftovers", check: inLines(LEFTOVERS) },
  { name: "no test runs alone", check: inLines(ONLY) },
  ...Object.entries(UNREPEATABLE).map(
    ([name, pattern]): Rule => ({
      name,
      check: (files) => inLines(pattern)(files.filter(({ path }) => mustBeRepeatable(path))),
    }),
  ),
  { name: "no path of a developer's machine", check: inLines(MACHINE_PATHS) },
  { name: "no registry's host name", check: inLines(REGISTRIES) },
  { name: `no file over ${LINES_MAX} lines`, check: longFiles },
  { name: `no line of TypeScript over ${COLUMNS_MAX} columns`, check: longLines },
  { name: "files end in one newline", check: fileEnds },
  { name: "unit tests mirror a source file", check: unitTestsMirror },
  { name: "links between documents lead to a file, or folder, of the tree", check: brokenLinks },
  { name: "systemd units clear the variables that load code into Bun", check: unitsClearVariables },
];

function importsBetweenRooms(files: readonly SourceFile[]): string[] {
  return everyImport(files.filter(isShipped), (file, { target, typeOnly, specifier }) => {
    if (target === undefined) return undefined;
    const from = roomOf(file.path);
    const to = roomOf(target);
    if (mayImport(from, to)) return undefined;
    if (file.path === "lib/version.ts" && target === "package.json") return undefined;
    const of = { path: file.path, from, to, target, typeOnly };
    if (mayUseKernel(of) || mayKnowFacts(of) || isOfPage(of)) return undefined;
    return `${file.path} imports ${specifier}: ${from} may not import ${to === "" ? "the root" : to}`;
  });
}

/** An import from one room into another. */
interface Crossing {
  readonly path: string;
  readonly from: string;
  readonly to: string;
  readonly target: string;
  readonly typeOnly: boolean;
}

function mayUseKernel({ path, from, to, target, typeOnly }: Crossing): boolean {
  if (to === "kernel" && usesKernel(path)) return true;
  return ["overlay", "dns", "l4lb"].includes(from) && KERNEL_TYPES.has(target) && typeOnly;
}

function mayKnowFacts({ from, to, target, typeOnly }: Crossing): boolean {
  if (["dns", "l4lb", "l7lb"].includes(from) && to === "facts") return typeOnly || FACT_MEANING.has(target);
  return from === "overlay" && FACT_TYPES.has(target) && typeOnly;
}

function isOfPage({ from, target, typeOnly }: Crossing): boolean {
  return (from === "web" && target === PAGE_TYPES && typeOnly) || (from === "api" && BUILT_PAGE.test(target));
}

function mayImport(from: string, to: string): boolean {
  return from === to || (from === "bin" && SHIPPED.has(to)) || (MAY_IMPORT[from]?.includes(to) ?? false);
}

function usesKernel(path: string): boolean {
  return KERNEL_USERS.has(path) || KERNEL_USING_FOLDERS.some((folder) => path.startsWith(folder));
}

function foreignImports(files: readonly SourceFile[]): string[] {
  return everyImport(files.filter(isShipped), (file, { target, typeOnly, specifier }) => {
    if (target !== undefined || typeOnly || PROGRAM.has(roomOf(file.path)) || specifier.startsWith("bun:"))
      return undefined;
    // Any boundary may validate its input; startUpImports keeps the library out of the plugins.
    if (specifier === "valibot") return undefined;
    if (FOREIGN[file.path]?.includes(specifier)) return undefined;
    if (roomOf(file.path) === "web" && /^preact(?:\/hooks)?$/.test(specifier)) return undefined;
    return `${file.path} imports ${specifier}`;
  });
}

/** Follows static imports only: what a file loads with `import()` is loaded by those who need it. */
function startUpImports(files: readonly SourceFile[]): string[] {
  const shipped = new Map(files.filter(isShipped).map((file) => [file.path, file]));
  const roots = [...shipped.keys()].filter((path) => path === START_UP_ENTRY || START_UP_ROOMS.has(roomOf(path)));
  const broken: string[] = [];
  const seen = new Set<string>(roots);
  for (const path of seen) {
    const file = shipped.get(path);
    if (file === undefined) continue;
    for (const { target, specifier, typeOnly, dynamic } of importsOf(file)) {
      if (typeOnly || dynamic) continue;
      if (target !== undefined) seen.add(target);
      else if (specifier !== "bun:ffi") broken.push(`${path} imports ${specifier}`);
    }
  }
  return broken;
}

function ffiImports(files: readonly SourceFile[]): string[] {
  return everyImport(files.filter(isTypeScript), (file, { specifier, typeOnly }) =>
    specifier === "bun:ffi" && !typeOnly && file.path !== "kernel/ffi.ts" ? `${file.path} imports bun:ffi` : undefined,
  );
}

/** In shipped code types count, too: what can't be read without each other isn't two files. Parts that are loaded when
 *  they are first used don't. */
function circularImports(files: readonly SourceFile[]): string[] {
  const targets = new Map(files.filter(isTypeScript).map((file) => [file.path, circleTargetsOf(file)]));
  const finished = new Set<string>();
  const circles: string[] = [];
  const visit = (path: string, trail: readonly string[]): void => {
    const start = trail.indexOf(path);
    if (start >= 0) circles.push([...trail.slice(start), path].join(" → "));
    if (start >= 0 || finished.has(path)) return;
    for (const target of targets.get(path) ?? []) visit(target, [...trail, path]);
    finished.add(path);
  };
  for (const path of targets.keys()) visit(path, []);
  return circles;
}

function unboundedReaders(files: readonly SourceFile[]): string[] {
  const shipped = files.filter(isShipped);
  const idle = Object.keys(OTHER_READERS).filter((path) =>
    shipped.some((file) => file.path === path && !UNBOUNDED.test(withoutComments(file.text))),
  );
  return [
    ...shipped
      .filter(({ path }) => OTHER_READERS[path] === undefined)
      .flatMap((file) => matchOf(file, UNBOUNDED, withoutComments(file.text))),
    ...idle.map((path) => `${path} has a bound now: take it out of the list`),
  ];
}

function unusedFiles(files: readonly SourceFile[]): string[] {
  const shipped = files.filter(isShipped);
  const used = new Set(shipped.flatMap((file) => targetsOf(file)));
  return shipped
    .filter(({ path }) => !used.has(path) && ENTRIES[path] === undefined)
    .map(({ path }) => `${path} is imported by nothing`);
}

function longFiles(files: readonly SourceFile[]): string[] {
  return files.filter(isWritten).flatMap(({ path, text }) => {
    const lines = text.split("\n").length - 1;
    return lines > LINES_MAX ? [`${path} has ${lines} lines`] : [];
  });
}

/** A text or template that is long by itself can't be broken, so it counts as empty. */
function longLines(files: readonly SourceFile[]): string[] {
  const columns = (line: string): number => line.replace(/"(?:\\.|[^"\\])*"|`(?:\\.|[^`\\])*`/g, '""').length;
  return files
    .filter(isTypeScript)
    .flatMap(({ path, text }) =>
      text.split("\n").flatMap((line, index) => (columns(line) > COLUMNS_MAX ? [`${path}:${index + 1}`] : [])),
    );
}

/** What a release has stored stays as it is. */
function fileEnds(files: readonly SourceFile[]): string[] {
  return files
    .filter(({ path, text }) => !path.startsWith(RECORDED) && text !== "" && !/[^\n]\n$/.test(text))
    .map(({ path }) => path);
}

/** `test/unit/ipam/range.test.ts` tests `ipam/range.ts`; `range-order.test.ts` is another aspect of the same file. */
function unitTestsMirror(files: readonly SourceFile[]): string[] {
  const paths = new Set(files.map(({ path }) => path));
  return [...paths]
    .filter((path) => /^test\/unit\/.*\.test\.ts$/.test(path))
    .flatMap((path) => {
      let stem = path.slice("test/unit/".length, -".test.ts".length);
      while (!paths.has(`${stem}.ts`) && !paths.has(`${stem}.tsx`)) {
        const dash = stem.lastIndexOf("-");
        if (dash <= stem.lastIndexOf("/")) return [`${path} mirrors no source file`];
        stem = stem.slice(0, dash);
      }
      return [];
    });
}

/** See docs/decisions/002-bun-compiled-executable.md. */
function unitsClearVariables(files: readonly SourceFile[]): string[] {
  return files
    .filter(({ path }) => path.endsWith(".service"))
    .filter(({ text }) => !/^UnsetEnvironment=BUN_BE_BUN BUN_OPTIONS$/m.test(text))
    .map(({ path }) => path);
}

/** Links to other sites are no affair of the tree. */
function brokenLinks(files: readonly SourceFile[]): string[] {
  const present = new Set(files.flatMap(({ path }) => [path, ...foldersOf(path)]));
  return files
    .filter(({ path }) => path.endsWith(".md"))
    .flatMap(({ path, text }) =>
      [...text.matchAll(/\]\(([^)\s#]+)(?:#[^)\s]*)?\)/g)]
        .map(([, link = ""]) => link)
        .filter((link) => !/^\w+:/.test(link) && !present.has(resolve(path, link).replace(/\/$/, "")))
        .map((link) => `${path} leads to ${link}`),
    );
}

function foldersOf(path: string): string[] {
  const parts = path.split("/").slice(0, -1);
  return parts.map((_, index) => parts.slice(0, index + 1).join("/"));
}

/** Generated and recorded files are as long as they are. */
function isWritten({ path }: SourceFile): boolean {
  return !/\.(?:json|md|txt)$|^LICENSE$/.test(path);
}

function everyImport(
  files: readonly SourceFile[],
  judge: (file: SourceFile, found: Import) => string | undefined,
): string[] {
  return files.flatMap((file) => importsOf(file).flatMap((found) => judge(file, found) ?? []));
}

function targetsOf(file: SourceFile): string[] {
  return importsOf(file).flatMap(({ target }) => target ?? []);
}

function circleTargetsOf(file: SourceFile): string[] {
  const counts = ({ typeOnly, dynamic }: Import): boolean => !dynamic && (!typeOnly || isShipped(file));
  return importsOf(file).flatMap((found) => (counts(found) ? (found.target ?? []) : []));
}

/** A check that shipped code of other rooms than {@link PROGRAM}, the named files apart, has no match in code (comments
 *  may name it). */
function inShipped(pattern: RegExp, except: readonly string[]): Rule["check"] {
  return (files) =>
    files
      .filter((file) => isShipped(file) && !PROGRAM.has(roomOf(file.path)) && !except.includes(file.path))
      .flatMap((file) => matchOf(file, pattern, withoutComments(file.text)));
}

function inTypeScript(pattern: RegExp): Rule["check"] {
  return (files) => files.filter(isTypeScript).flatMap((file) => matchOf(file, pattern, withoutComments(file.text)));
}

function matchOf({ path }: SourceFile, pattern: RegExp, code: string): string[] {
  const found = pattern.exec(code)?.[0];
  return found === undefined ? [] : [`${path} has ${found}`];
}

function inLines(pattern: RegExp): Rule["check"] {
  return (files) =>
    files.flatMap(({ path, text }) =>
      text.split("\n").flatMap((line, index) => {
        const found = pattern.exec(line)?.[0];
        return found === undefined ? [] : [`${path}:${index + 1} has ${found}`];
      }),
    );
}

import { headingAnchors } from "../support/manual/manual.ts";
import { RELEASES } from "../support/released.ts";
import { checkConntrackWrites } from "./conntrack.ts";
import {
  checkAgentNames,
  checkAgentSettings,
  checkBuildImports,
  checkFeatureClocks,
  checkInventoryReaders,
  checkLayerList,
  checkLayers,
  checkModeReaders,
  isApplication,
  isShipped,
} from "./layers.ts";
import { checkPacketPath } from "./packet-path.ts";
import { mustBeRepeatable, UNREPEATABLE } from "./repeatable.ts";
import { type Import, importsOf, resolve, type SourceFile, topDirectory, withoutComments } from "./source.ts";

/** A repository rule. `check` returns one message per violation. */
export interface Rule {
  readonly name: string;
  readonly check: (files: readonly SourceFile[]) => string[];
}

/**
 * Allowed Node.js and npm imports outside the application directories, mostly for sockets, cryptography and third-party
 * services. None is loaded at plugin startup; kernel/system/file.ts loads its module lazily.
 */
const EXTERNAL_IMPORTS: Readonly<Record<string, readonly string[]>> = {
  "cluster/encryption/tunnel-key.ts": ["node:crypto"],
  "cluster/join/agreement.ts": ["node:crypto"],
  "inventory/adapters/mesos/create.ts": ["node:dns/promises"],
  "cluster/definition/exchange.ts": ["node:zlib"],
  "cluster/masters/change-log.ts": ["node:zlib"],
  "cluster/rpc/protocol.ts": ["node:crypto"],
  "cluster/rpc/tls-channel.ts": ["node:stream", "node:tls"],
  "cluster/trust/secret.ts": ["node:fs"],
  "cluster/trust/identity-key.ts": ["node:crypto"],
  "cnm-driver/hosts-file.ts": ["node:fs"],
  "dns/own-endpoints.ts": ["node:os"],
  "dns/resolv-conf-file.ts": ["node:fs", "node:path"],
  "dns/resolved/scopes.ts": ["node:fs"],
  "inventory/adapters/watch-directory.ts": ["node:fs"],
  "l7lb/connect-errors.ts": ["node:net"],
  "l7lb/acme/session.ts": ["node:crypto"],
  "l7lb/tls/make.ts": ["node:crypto"],
  "l7lb/tls/x509.ts": ["node:crypto"],
  "lib/formats/encoding.ts": ["@exodus/bytes/encoding-lite.js"],
  "lib/formats/json-text.ts": ["jsonc-parser"],
  "lib/listeners/http-server.ts": ["node:http", "node:net"],
  "lib/listeners/socket-file.ts": ["node:fs"],
  "lib/storage/text-file.ts": ["node:fs"],
  "lib/formats/yaml-limits.ts": ["yaml"],
  "lib/formats/yaml-text.ts": ["yaml"],
  "web/traffic/chart.tsx": ["uplot"],
  "web/traffic/layers.ts": ["@dagrejs/dagre"],
  "lib/clients/zookeeper-session.ts": ["node-zookeeper-client"],
  "gossip/cipher.ts": ["node:crypto"],
  "gossip/key.ts": ["node:crypto"],
  "gossip/snapshot.ts": ["node:crypto"],
  "kernel/system/file.ts": ["node:fs"],
  "l4lb/dataplanes/openers.ts": ["node:os", "node:path"],
  "kernel/netlink/netlink.ts": ["node:fs"],
  "lib/clients/docker.ts": ["dockerode"],
};

/**
 * Shipped files that bypass the size-limited readers (lib/storage/text-file.ts, lib/clients/stream.ts and Files.read),
 * and why each is safe. The kernel bounds files in /proc.
 */
const OTHER_READERS: Readonly<Record<string, string>> = {
  "agent/http/events.ts": "the agent's own responses",
  "web/api/routes.ts": "files embedded in the executable",
  "agent/host/port-holder.ts": "files in /proc",
  "l7lb/agent/certificates.ts": "certificates and keys that the operator names",
  "l7lb/agent/haproxy.ts": "the user list and HAProxy's configuration check output",
  "web/traffic/poll.ts": "the agent's own responses",
  "cli/report/collect.ts": "the last lines of the journal",
  "lib/clients/http.ts": "certificates and keys that the operator names",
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

/** Shipped files that no other shipped file imports, and their purpose. */
const ENTRIES: Readonly<Record<string, string>> = {
  "bin/dcos-net.ts": "the executable's entry point",
  "dns/fast/worker.ts": "the UDP worker's entry point",
  "kernel/conntrack/worker.ts": "the entry point of the thread that counts connections",
  "l7lb/agent/compatibility.ts": "the source of docs/reference/l7-compatibility.md",
  "web/page.tsx": "the web UI's entry point",
  "web/api/embedded.d.ts": "the type of files that the build embeds",
};

/** The plugin startup path consists of this entry point and every file in the directories below. */
const START_UP_ENTRY = "bin/dcos-net.ts";
const STARTUP_DIRECTORIES = new Set(["cni", "firewall", "ipam", "kernel"]);

/** Every node loads these files: the feature definitions, the cluster with its task sources, and the DNS broker. */
const DEFAULT_AGENT_ENTRIES = ["bin/agent-main.ts", "cluster/start.ts", "dns/agent/process/main.ts"];
/** The largest modules that only a setting or a request needs. Each would stay in the memory of every node. */
const UNUSED_BY_DEFAULT = [
  "cluster/dcos/dcos-cluster.ts",
  "dns/sandbox/sandbox.ts",
  "inventory/adapters/mesos/agent.ts",
  "inventory/adapters/mesos/master.ts",
  "inventory/adapters/nomad/watcher.ts",
  "l7lb/config-backend.ts",
  "l7lb/edge-lb/compile.ts",
  "overlay/multicast/agent/start.ts",
];

const SCHEDULER_FILES: readonly string[] = ["lib/clock.ts", "lib/scheduling/controller.ts", "lib/scheduling/rest.ts"];
/** These files declare and read the status file's field `isResting`. */
const STATUS_FILE_READERS: readonly string[] = ["agent/status/status-file.ts", "agent/status/wake.ts"];

const RECORDED = "test/golden/released/";
/** Its matrices mark refused connections with runs of the letter X. */
const POLICY_CASES = "test/golden/policy-cases/cases.jsonl";
/** Its examples mention pages that do not exist. */
const RULE_EXAMPLES = "test/tidy/rules.test.ts";
const RELEASE_PAGES: readonly string[] = ["CHANGELOG.md", "docs/operations/upgrade.md"];
const MAX_LINES = 600;
const MAX_COLUMNS = 120;

// The character classes keep these patterns from matching this file.
const LEFTOVERS = /\b(TO[D]O|FIX[M]E|X[X]X|HAC[K])\b/;
const MACHINE_PATHS = /(?<![\w.-])\/(?:work|farm)\/|shared\/(?:DESIGN|reference)|\/tmp\/brie[f]|\bissue [2]\b/;
const REGISTRIES = /registry\.npm[j]s\.org|deb\.debia[n]\.org/;
const ONLY = /\b(?:describe|it|context)\.onl[y]\(/;
/** fast-check reports a failure through a promise, so a test that drops the promise can pass. */
const UNAWAITED_PROPERTY = /^\s*fc\.assert\(/;

const isTypeScript = ({ path }: SourceFile): boolean => /\.tsx?$/.test(path);
const isMarkdown = ({ path }: SourceFile): boolean => path.endsWith(".md");

/** All rules, in reporting order. */
export const RULES: readonly Rule[] = [
  { name: "directories import only their allowed dependencies", check: checkLayers },
  { name: "every source directory is in one of at most 11 layers", check: checkLayerList },
  { name: "scripts/ does not import packaging/", check: checkBuildImports },
  { name: "the agent reads no setting of a feature", check: checkAgentSettings },
  { name: "the agent names no feature", check: checkAgentNames },
  { name: "features run periodic work on their own clock", check: checkFeatureClocks },
  { name: "features read the host's profile, not the migration mode", check: checkModeReaders },
  { name: "features read containers from the inventory", check: checkInventoryReaders },
  { name: "only the packet path defines priorities, marks, routing tables and nft syntax", check: checkPacketPath },
  { name: "only the scheduler reads the rest state", check: restReaders },
  {
    name: "Node.js and npm imports outside application directories are allowlisted",
    check: foreignImports,
  },
  { name: "plugin startup loads no Node.js or npm module", check: startUpImports },
  { name: "a default agent loads no code of unused features", check: unusedFeatureImports },
  { name: "only kernel/system/ffi.ts imports bun:ffi", check: ffiImports },
  { name: "only kernel/packet-path/conntrack/ changes conntrack", check: checkConntrackWrites },
  { name: "no circular imports", check: circularImports },
  { name: "every shipped file is imported", check: unusedFiles },
  {
    name: "only application directories and cni/protocol.ts read environment and arguments",
    check: inShipped(/\bprocess\.(?:env|argv|argv0)\b|\bBun\.(?:env|argv)\b|\bimport\.meta\.env\b/, [
      "cni/protocol.ts",
    ]),
  },
  {
    name: "only application directories, lib/clock.ts, web/time.tsx and cni/protocol.ts read a clock",
    check: inShipped(/\bDate\.now\b|\bnew Date\(\)|\bperformance\.now\b|\bBun\.nanoseconds\b/, [
      "lib/clock.ts",
      "web/time.tsx",
      "cni/protocol.ts",
    ]),
  },
  {
    name: "only application directories and cni/delegate.ts start processes",
    check: inShipped(/\bBun\.(?:spawn|spawnSync|\$)/, ["cni/delegate.ts"]),
  },
  {
    name: "nothing is printed outside application directories",
    check: inShipped(/\bconsole\.|\bprocess\.stdout\b/, []),
  },
  { name: "every read has a size limit", check: unboundedReaders },
  { name: "no default exports", check: inTypeScript(/^export default\b/m) },
  {
    name: "no unfinished-work markers",
    check: (files) => inLines(LEFTOVERS)(files.filter(({ path }) => path !== POLICY_CASES)),
  },
  { name: "no exclusive tests", check: inLines(ONLY) },
  { name: "property checks are awaited", check: inLines(UNAWAITED_PROPERTY) },
  ...Object.entries(UNREPEATABLE).map(
    ([name, pattern]): Rule => ({
      name,
      check: (files) => inLines(pattern)(files.filter(({ path }) => mustBeRepeatable(path))),
    }),
  ),
  { name: "no developer-specific paths", check: inLines(MACHINE_PATHS) },
  { name: "no package registry hostnames", check: inLines(REGISTRIES) },
  { name: `no file over ${MAX_LINES} lines`, check: longFiles },
  { name: `no line of TypeScript over ${MAX_COLUMNS} columns`, check: longLines },
  { name: "files end in one newline", check: fileEnds },
  { name: "unit tests mirror a source file", check: unitTestsMirror },
  { name: "relative Markdown links point to existing files, directories and headings", check: brokenLinks },
  { name: "every manual page that a file mentions exists", check: missingPages },
  { name: "only the changelog and the upgrade guide name releases", check: namedReleases },
  { name: "systemd units clear the variables that load code into Bun", check: unitsClearVariables },
];

function foreignImports(files: readonly SourceFile[]): string[] {
  return everyImport(files.filter(isShipped), (file, { target, typeOnly, specifier }) => {
    if (target !== undefined || typeOnly || isApplication(file.path) || specifier.startsWith("bun:")) return undefined;
    // Any boundary may validate its input; startUpImports keeps the library out of the plugins.
    if (specifier === "valibot") return undefined;
    if (EXTERNAL_IMPORTS[file.path]?.includes(specifier)) return undefined;
    if (topDirectory(file.path) === "web" && /^preact(?:\/hooks)?$/.test(specifier)) return undefined;
    return `${file.path} imports ${specifier}`;
  });
}

/** Returns the imports that load with the entry points. `import()` and `require()` load a module only on demand. */
function listLoadedImports(files: readonly SourceFile[], isEntry: (path: string) => boolean): [string, Import][] {
  const shipped = new Map(files.filter(isShipped).map((file) => [file.path, file]));
  const loaded: [string, Import][] = [];
  const seen = new Set(shipped.keys().filter(isEntry));
  for (const path of seen) {
    const file = shipped.get(path);
    for (const each of file === undefined ? [] : importsOf(file)) {
      if (each.typeOnly || each.dynamic) continue;
      if (each.target !== undefined) seen.add(each.target);
      loaded.push([path, each]);
    }
  }
  return loaded;
}

function startUpImports(files: readonly SourceFile[]): string[] {
  const isEntry = (path: string): boolean => path === START_UP_ENTRY || STARTUP_DIRECTORIES.has(topDirectory(path));
  return listLoadedImports(files, isEntry).flatMap(([path, { target, specifier }]) =>
    target === undefined && specifier !== "bun:ffi" ? `${path} imports ${specifier}` : [],
  );
}

function unusedFeatureImports(files: readonly SourceFile[]): string[] {
  return listLoadedImports(files, (path) => DEFAULT_AGENT_ENTRIES.includes(path)).flatMap(([path, { target }]) =>
    target !== undefined && UNUSED_BY_DEFAULT.includes(target) ? `${path} imports ${target}` : [],
  );
}

function ffiImports(files: readonly SourceFile[]): string[] {
  return everyImport(files.filter(isTypeScript), (file, { specifier, typeOnly }) =>
    specifier === "bun:ffi" && !typeOnly && file.path !== "kernel/system/ffi.ts"
      ? `${file.path} imports bun:ffi`
      : undefined,
  );
}

/**
 * Type-only imports count in shipped code, because mutually dependent files cannot be understood separately. Imports
 * that load on demand count everywhere.
 */
function circularImports(files: readonly SourceFile[]): string[] {
  const targets = new Map(files.filter(isTypeScript).map((file) => [file.path, cycleTargetsOf(file)]));
  const finished = new Set<string>();
  const cycles: string[] = [];
  const visit = (path: string, trail: readonly string[]): void => {
    const start = trail.indexOf(path);
    if (start >= 0) cycles.push([...trail.slice(start), path].join(" → "));
    if (start >= 0 || finished.has(path)) return;
    for (const target of targets.get(path) ?? []) visit(target, [...trail, path]);
    finished.add(path);
  };
  for (const path of targets.keys()) visit(path, []);
  return cycles;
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
    ...idle.map((path) => `${path} no longer has an unbounded read; remove it from OTHER_READERS`),
  ];
}

/** Features declare a `Pace`, and the scheduler selects the interval. */
function restReaders(files: readonly SourceFile[]): string[] {
  return files
    .filter((file) => isShipped(file) && !SCHEDULER_FILES.includes(file.path))
    .flatMap((file) => {
      const pattern = STATUS_FILE_READERS.includes(file.path) ? /\.rest\b/ : /\bisResting\b|\brest\??\.subscribe\b/;
      return matchOf(file, pattern, withoutComments(file.text));
    });
}

function unusedFiles(files: readonly SourceFile[]): string[] {
  const shipped = files.filter(isShipped);
  const used = new Set(shipped.flatMap((file) => targetsOf(file)));
  return shipped
    .filter(({ path }) => !used.has(path) && ENTRIES[path] === undefined)
    .map(({ path }) => `${path} is never imported`);
}

function longFiles(files: readonly SourceFile[]): string[] {
  return files.filter(hasLengthLimit).flatMap(({ path, text }) => {
    const lines = text.split("\n").length - 1;
    return lines > MAX_LINES ? [`${path} has ${lines} lines`] : [];
  });
}

/** String and template literals cannot be wrapped, so their contents do not count. */
function longLines(files: readonly SourceFile[]): string[] {
  const columns = (line: string): number => line.replace(/"(?:\\.|[^"\\])*"|`(?:\\.|[^`\\])*`/g, '""').length;
  return files
    .filter(isTypeScript)
    .flatMap(({ path, text }) =>
      text.split("\n").flatMap((line, index) => (columns(line) > MAX_COLUMNS ? [`${path}:${index + 1}`] : [])),
    );
}

/** Files recorded from a release are exempt, because they must not change. */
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

/** See docs/internals/security.md#privileges. */
function unitsClearVariables(files: readonly SourceFile[]): string[] {
  return files
    .filter(({ path }) => path.endsWith(".service"))
    .filter(({ text }) => !/^UnsetEnvironment=BUN_BE_BUN BUN_OPTIONS BUN_INSPECT BUN_INSPECT_CONNECT_TO$/m.test(text))
    .map(({ path }) => path);
}

/** Checks relative links, and links within a page. */
function brokenLinks(files: readonly SourceFile[]): string[] {
  const exists = createTargetCheck(files);
  return files
    .filter(isMarkdown)
    .flatMap(({ path, text }) =>
      [...text.matchAll(/\]\((?!\w+:)([^)\s#]*)(?:#([^)\s]*))?\)/g)]
        .filter(([, link, anchor]) => !exists(link ? resolve(path, link).replace(/\/$/, "") : path, anchor))
        .map(([link]) => `${path} has a broken link to ${link.slice(2, -1)}`),
    );
}

/** Finds paths such as docs/README.md in comments, messages, scripts and units, and as plain text in Markdown. */
function missingPages(files: readonly SourceFile[]): string[] {
  const exists = createTargetCheck(files);
  return files
    .filter(({ path }) => !path.startsWith(RECORDED) && path !== RULE_EXAMPLES)
    .flatMap(({ path, text }) =>
      [...text.matchAll(/(?<![\w-])(docs\/[\w./-]+\.md)\b(?:#([\w-]+))?/g)]
        .filter(([, page = "", anchor]) => !exists(page, anchor))
        .map(([page]) => `${path} mentions ${page}, which does not exist`),
    );
}

/** Returns a test for whether a file or directory exists and, if it is a Markdown file, has the anchor. */
function createTargetCheck(files: readonly SourceFile[]): (path: string, anchor: string | undefined) => boolean {
  const present = new Set(files.flatMap(({ path }) => [path, ...parentDirectories(path)]));
  const anchors = new Map(files.filter(isMarkdown).map(({ path, text }) => [path, headingAnchors(text)]));
  return (path, anchor) => present.has(path) && (anchor === undefined || (anchors.get(path)?.includes(anchor) ?? true));
}

/** A version after "CNI" is one of the specification. The help of `rollback` must list the releases that it accepts. */
function namedReleases(files: readonly SourceFile[]): string[] {
  return files
    .filter((file) => isMarkdown(file) && !RELEASE_PAGES.includes(file.path))
    .flatMap(({ path, text }) => {
      const prose = text.replace(/^#+ dcos-net rollback\n[\s\S]*?(?=^#+ dcos-net )/m, "");
      const versions = prose.match(/(?<![\d.]|CNI )0\.[1-9]\d*\.0(?!\.?\d)/g) ?? [];
      const commits = (prose.match(/\b[\da-f]{7,40}\b/g) ?? []).filter((word) =>
        RELEASES.some((each) => word.startsWith(each.slice(0, 7))),
      );
      return [...versions, ...commits].map((name) => `${path} names the release ${name}`);
    });
}

function parentDirectories(path: string): string[] {
  const parts = path.split("/").slice(0, -1);
  return parts.map((_, index) => parts.slice(0, index + 1).join("/"));
}

/** Returns false for data and documentation files, which have no length limit. */
function hasLengthLimit({ path }: SourceFile): boolean {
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

function cycleTargetsOf(file: SourceFile): string[] {
  const counts = ({ typeOnly }: Import): boolean => !typeOnly || isShipped(file);
  return importsOf(file).flatMap((found) => (counts(found) ? (found.target ?? []) : []));
}

/** Forbids a pattern in shipped code, except in comments, application directories and the listed files. */
function inShipped(pattern: RegExp, except: readonly string[]): Rule["check"] {
  return (files) =>
    files
      .filter((file) => isShipped(file) && !isApplication(file.path) && !except.includes(file.path))
      .flatMap((file) => matchOf(file, pattern, withoutComments(file.text)));
}

function inTypeScript(pattern: RegExp): Rule["check"] {
  return (files) => files.filter(isTypeScript).flatMap((file) => matchOf(file, pattern, withoutComments(file.text)));
}

function matchOf({ path }: SourceFile, pattern: RegExp, code: string): string[] {
  const found = pattern.exec(code)?.[0];
  return found === undefined ? [] : [`${path} contains ${found}`];
}

function inLines(pattern: RegExp): Rule["check"] {
  return (files) =>
    files.flatMap(({ path, text }) =>
      text.split("\n").flatMap((line, index) => {
        const found = pattern.exec(line)?.[0];
        return found === undefined ? [] : [`${path}:${index + 1} contains ${found}`];
      }),
    );
}

import { type Import, importsOf, type SourceFile, topDirectory, withoutComments } from "./source.ts";

/** From the top. A directory imports only from lower layers, so the peers within a layer never import each other. */
export const LAYERS: readonly (readonly string[])[] = [
  ["bin"],
  ["cli"],
  ["dcos", "history", "lab", "web"],
  ["diagnosis"],
  ["containers", "policy", "services"],
  ["dns", "l4lb", "l7lb", "overlay"],
  ["agent"],
  ["cluster", "cni", "cnm-driver"],
  ["facts", "firewall"],
  ["gossip", "inventory", "ipam", "kernel"],
  ["lib"],
];
const MAX_LAYERS = 11;

/** Outside its wiring, each of these directories imports only the listed paths, so its tests need no agent. */
const CORE_IMPORTS: Readonly<Record<string, readonly string[]>> = {
  ipam: [],
  inventory: [],
  facts: ["inventory/"],
  gossip: [],
  web: [],
  overlay: [
    "cluster/networks/",
    "cluster/membership/protocol.ts",
    "cni/managed-files.ts",
    "firewall/agent-ports.ts",
    "firewall/forwarding/sysctls.ts",
    "kernel/object-keys.ts",
  ],
  dns: [],
  l4lb: ["cluster/networks/", "cluster/view/readiness.ts"],
  l7lb: [],
  policy: ["kernel/", "facts/", "inventory/", "cluster/definition/kinds/"],
};

/** Core files that may call into kernel/. The others compute a desired state, and import only its types. */
const KERNEL_USERS =
  /^(?:overlay\/(?:apply|leftovers|flow-cache\/)|dns\/(?:apply|server|fast\/worker|sandbox\/)|l4lb\/dataplanes\/)/;
const KERNEL_TYPES = /^kernel\/(?:kernel|nft\/nftables|conntrack\/conntrack|ipvs\/ipvs|links\/wireguard)\.ts$/;
/** The registry and the rule builder only describe a desired state. */
const PACKET_PATH_MODEL = /^kernel\/packet-path\/(?:identifiers\.ts|hooks\.ts|raw-rules\.ts|rules\/)/;
/** The model of a workload, without the adapters that fill it, and the helper that interprets drains. */
const MODEL = /^(?:inventory\/(?!adapters\/)|facts\/drained\.ts$)/;
/** The web UI is compiled for browsers, so it shares only these types and formats with the agent. */
const PAGE_TYPES = /^web\/api\/shape(?:-\w+)?\.ts$/;
const SHARED_WITH_PAGE = /^diagnosis\/traffic\/(?:report|format|pairs)\.ts$/;

/** The flow cache is an optimization, and must stay easy to remove. */
const FLOW_CACHE_USERS = /^(?:overlay\/flow-cache\/|diagnosis\/|cli\/features\.ts)/;

/** Code of any layer calls the converter for the previous release, so that deleting it reveals all of its callers. */
const CONVERTER =
  /^history\/previous-release\/(?:facts|forwarding|gossip|group-label|peers|records|release|traffic)\.ts$/;
/** Features call these readers for stored data that no numbered migration can convert. */
const STORED_DATA_READERS =
  /^history\/migrations\/(?:certificates|cni|compose|\w+-facts|dcos-journal|leftover-tables|podman|records)\.ts$/;

const WIRING = /\/(?:agent|api|cli)\//;
const APPLICATION =
  /^(?:agent|bin|cli|containers|dcos|history|lab|diagnosis\/(?:trace|assess|preflight))\b|\/(?:agent|cli)\//;

/** Only application code has unrestricted access to the environment, clocks and processes. */
export function isApplication(path: string): boolean {
  return APPLICATION.test(path) && !path.startsWith("agent/http/");
}

export function isShipped({ path }: SourceFile): boolean {
  return /\.tsx?$/.test(path) && findLayer(topDirectory(path)) >= 0;
}

/** Returns the index in `LAYERS`, or -1 for a directory that is not shipped. */
function findLayer(directory: string): number {
  return LAYERS.findIndex((peers) => peers.includes(directory));
}

/** Also finds a source directory that is in no layer, because most other rules would skip it. */
export function checkLayerList(files: readonly SourceFile[], layers = LAYERS): string[] {
  const known = [...layers.flat(), "packaging", "scripts", "test"];
  const directories = new Set(files.flatMap(({ path }) => (/\.tsx?$/.test(path) ? topDirectory(path) : [])));
  return [
    ...(layers.length > MAX_LAYERS ? [`there are ${layers.length} layers, and the limit is ${MAX_LAYERS}`] : []),
    ...[...directories].filter((name) => !known.includes(name)).map((name) => `${name || "the root"} is in no layer`),
  ];
}

/** The packages contain the build's output, so packaging/ imports scripts/. */
export function checkBuildImports(files: readonly SourceFile[]): string[] {
  return files
    .filter(({ path }) => path.startsWith("scripts/") && path.endsWith(".ts"))
    .flatMap((file) =>
      importsOf(file)
        .filter(({ target }) => target?.startsWith("packaging/"))
        .map(({ specifier }) => `${file.path} imports ${specifier}`),
    );
}

export function checkLayers(files: readonly SourceFile[]): string[] {
  return files.filter(isShipped).flatMap((file) =>
    importsOf(file).flatMap((found) => {
      const { target, specifier } = found;
      if (target === undefined || mayImport(file.path, target, found)) return [];
      const [from, to] = [topDirectory(file.path), topDirectory(target) || "the root"];
      return `${file.path} imports ${specifier}: ${from} may not import ${from === to ? "this file" : to}`;
    }),
  );
}

function mayImport(path: string, target: string, { typeOnly }: Import): boolean {
  const [from, to] = [topDirectory(path), topDirectory(target)];
  if (target === "package.json") return path === "lib/version.ts";
  if (CONVERTER.test(target) || STORED_DATA_READERS.test(target)) return true;
  if (target.startsWith("dist/ui/")) return path.startsWith("web/api/");
  if (from !== to && findLayer(to) <= findLayer(from)) return false;
  if (target.startsWith("overlay/flow-cache/") && !FLOW_CACHE_USERS.test(path)) return false;
  const allowed = CORE_IMPORTS[from];
  if (allowed === undefined || WIRING.test(path)) return true;
  if (from === to) return !WIRING.test(target) || (PAGE_TYPES.test(target) && typeOnly);
  if (from === "web") return SHARED_WITH_PAGE.test(target);
  return to === "lib" || allowed.some((prefix) => target.startsWith(prefix)) || isSharedModel(path, target, typeOnly);
}

function isSharedModel(path: string, target: string, typeOnly: boolean): boolean {
  if (PACKET_PATH_MODEL.test(target)) return /^(?:overlay|dns|l4lb)\//.test(path);
  if (target.startsWith("kernel/"))
    return KERNEL_USERS.test(path) || (/^(?:overlay|dns|l4lb)\//.test(path) && typeOnly && KERNEL_TYPES.test(target));
  if (path.startsWith("overlay/")) return target === "facts/fact.ts" && typeOnly;
  return (
    /^(?:dns|l4lb|l7lb)\//.test(path) && (MODEL.test(target) || (typeOnly && /^(?:facts|inventory)\//.test(target)))
  );
}

const REPORT_TABLES = "(?:workloads|claims)";
/** The wire format of workloads. Only the code that publishes, stores or translates facts may read it. */
const CONTAINER_TABLES = new RegExp(
  [
    String.raw`\b(?:snapshot(?:\(\))?|facts\(\)|delta|view)\s*\.${REPORT_TABLES}\b`,
    String.raw`Snapshot\["${REPORT_TABLES}"\]`,
    String.raw`[{,] ${REPORT_TABLES}\b[\w, ]*\}(?:: (?:Snapshot|ViewDelta)\b| = [^;]*(?:snapshot|facts\(\))(?:\(\))?;)`,
  ].join("|"),
);

const FACT_READERS = /^(?:facts\/|cluster\/|history\/|inventory\/merged\/|agent\/http\/facts\.ts$)/;

export function checkInventoryReaders(files: readonly SourceFile[]): string[] {
  return files
    .filter((file) => isShipped(file) && !FACT_READERS.test(file.path))
    .filter(({ text }) => CONTAINER_TABLES.test(withoutComments(text)))
    .map(({ path }) => path);
}

/** Declaration merging makes every setting visible everywhere, so imports do not reveal this dependency. */
export function checkAgentSettings(files: readonly SourceFile[]): string[] {
  const agent = files.filter((file) => isShipped(file) && file.path.startsWith("agent/"));
  const declarations = agent.flatMap(({ path, text }) => (path.startsWith("agent/config/") ? text : [])).join("\n");
  return agent.flatMap(({ path, text }) =>
    [...withoutComments(text).matchAll(/(?<![\w/-])config\.([a-z\d_]+)\b/g)]
      .filter(([, key]) => !declarations.includes(`  ${key}: `))
      .map(([, key]) => `${path} reads ${key}`),
  );
}

/** These feature names are also words of the cluster model. */
const MODEL_WORDS = ["network", "drain"];

/** Finds a feature's name in a string, and a feature's announcement. Neither needs an import. */
export function checkAgentNames(files: readonly SourceFile[]): string[] {
  const { agent = [], others = [] } = Object.groupBy(files.filter(isShipped), ({ path }) =>
    path.startsWith("agent/") ? "agent" : "others",
  );
  const capture = (text: string, pattern: RegExp) => Array.from(text.matchAll(pattern), ([, found = ""]) => found);
  const names = others.flatMap(({ text }) => capture(text, /: Feature\b.* = \{\s+name: "([^"]+)"/g));
  const hooks = others.flatMap(({ text }) => capture(text, /\.announce\("(\w+)"/g));
  const words = [...names.filter((name) => !MODEL_WORDS.includes(name)).map((name) => `"${name}"`), ...hooks];
  return agent.flatMap(({ path, text }) => {
    const code = withoutComments(text);
    return words.filter((word) => code.includes(word)).map((word) => `${path} names ${word}`);
  });
}

/** The standalone load balancer runs without an agent. */
export function checkFeatureClocks(files: readonly SourceFile[]): string[] {
  return files
    .filter((file) => isShipped(file) && !file.path.includes("/standalone/"))
    .filter(({ text }) => /\bstart(?:Controller|Timer)\(systemClock/.test(text))
    .map(({ path }) => path);
}

/** These files define the setting, interpret it, or migrate a host. */
const MODE_OWNERS = /^(?:lib\/dcos\/profile\.ts$|agent\/config\/|dcos\/|history\/)/;
/** These files pass the name of the mode on, to the node's peers or to a migration. */
const MODE_REPORTERS = /^(?:cluster\/(?:cluster-mode|dcos\/dcos-cluster)|cli\/commands\/preflight)\.ts$/;

/** Finds code that tests the migration mode instead of a capability of the host's profile. */
export function checkModeReaders(files: readonly SourceFile[]): string[] {
  return files
    .filter((file) => isShipped(file) && !MODE_OWNERS.test(file.path))
    .filter(({ path, text }) => {
      const code = withoutComments(text);
      const readsName = /profileOf\([^)]*\)\.name\b|\bname\b[^=;{]*\} = profileOf\(/.test(code);
      return /\b(?:migration_mode|isDcosMode)\b/.test(code) || (readsName && !MODE_REPORTERS.test(path));
    })
    .map(({ path }) => path);
}

import { expect } from "chai";
import { checkLayerList, LAYERS } from "./layers.ts";
import { RULES } from "./rules.ts";
import { importsOf, type SourceFile, withoutComments } from "./source.ts";

/** File contents by path. */
type Tree = Readonly<Record<string, string>>;

interface Case {
  readonly rule: string;
  /** Violates the rule exactly once. */
  readonly bad: Tree;
  /** A similar tree that satisfies the rule. */
  readonly good: Tree;
}

const use = (specifier: string): string => `import { x } from "${specifier}";\n`;
const useType = (specifier: string): string => `import type { X } from "${specifier}";\n`;
const lines = (count: number): string => "x\n".repeat(count);

const CASES: readonly Case[] = [
  {
    rule: "only the packet path defines priorities, marks, routing tables and nft syntax",
    bad: { "overlay/a.ts": "const PRIORITY = 95;\n" },
    good: { "kernel/packet-path/a.ts": "const PRIORITY = 95;\n" },
  },
  {
    rule: "directories import only their allowed dependencies",
    bad: { "agent/a.ts": useType("../dns/b.ts") },
    good: { "dns/agent/b.ts": use("../../agent/a.ts") },
  },
  {
    rule: "directories import only their allowed dependencies",
    bad: { "dns/a.ts": use("./agent/b.ts") },
    good: { "dns/agent/b.ts": use("../a.ts") },
  },
  {
    rule: "directories import only their allowed dependencies",
    bad: { "l4lb/agent/a.ts": useType("../../dns/agent/b.ts") },
    good: { "services/agent/a.ts": use("../../dns/agent/b.ts") + use("../../l4lb/agent/b.ts") },
  },
  {
    rule: "directories import only their allowed dependencies",
    bad: { "dns/agent/a.ts": `await import("../../l4lb/agent/b.ts");\n` },
    good: { "dns/agent/a.ts": `await import("./b.ts");\n` },
  },
  {
    rule: "every source directory is in one of at most 11 layers",
    bad: { "mesh/a.ts": "" },
    good: { "dns/a.ts": "", "scripts/a.ts": "", "docs/a.md": "" },
  },
  {
    rule: "scripts/ does not import packaging/",
    bad: { "scripts/a.ts": use("../packaging/b.ts") },
    good: { "packaging/b.ts": use("../scripts/a.ts") },
  },
  {
    rule: "features read the host's profile, not the migration mode",
    bad: { "dns/a.ts": 'if (config.migration_mode === "dcos") return;\n' },
    good: { "dns/a.ts": "if (!profileOf(config).nftables) return;\n", "dcos/a.ts": "config.migration_mode;\n" },
  },
  {
    rule: "features read the host's profile, not the migration mode",
    bad: { "dns/a.ts": "const { name, unit } = profileOf(config);\n" },
    good: { "dns/a.ts": "const { unit } = profileOf(config);\n" },
  },
  {
    rule: "the agent reads no setting of a feature",
    bad: { "agent/a.ts": "config.dns_port;\n" },
    good: { "agent/a.ts": "config.role;\n", "agent/config/node.ts": "  role: choice(),\n" },
  },
  {
    rule: "the agent names no feature",
    bad: { "agent/a.ts": 'keep("dns");\n', "dns/agent/b.ts": 'const b: Feature = { name: "dns" };\n' },
    good: { "agent/a.ts": 'keep("api");\n', "agent/api/b.ts": 'const b: Feature = { name: "api" };\n' },
  },
  {
    rule: "the agent names no feature",
    bad: { "agent/a.ts": "each.zoneLoaded();\n", "dns/agent/b.ts": 'context.announce("zoneLoaded", zone);\n' },
    good: { "agent/a.ts": "each.announced();\n", "dns/agent/b.ts": 'context.announce("zoneLoaded", zone);\n' },
  },
  {
    rule: "features run periodic work on their own clock",
    bad: { "dns/agent/a.ts": "startController(systemClock, options);\n" },
    good: { "dns/agent/a.ts": "startController(clock, options);\n" },
  },
  {
    rule: "features read containers from the inventory",
    bad: { "dns/a.ts": "view.snapshot().workloads.values();\n" },
    good: { "dns/a.ts": "view.snapshot().inventory.values();\n", "facts/a.ts": "snapshot.workloads.values();\n" },
  },
  {
    rule: "only the scheduler reads the rest state",
    bad: { "dns/agent/a.ts": "if (clock.rest?.isResting) return;\n" },
    good: {
      "lib/scheduling/rest.ts": "if (clock.rest?.isResting) return;\n",
      "dns/agent/a.ts": "clock.rest?.stir();\n",
    },
  },
  {
    rule: "only the scheduler reads the rest state",
    bad: { "agent/status/wake.ts": "clock.rest?.subscribe(listener);\n" },
    good: { "agent/status/wake.ts": "status?.isResting;\n" },
  },
  {
    rule: "directories import only their allowed dependencies",
    bad: { "lib/a.ts": use("../kernel/b.ts") },
    good: { "kernel/b.ts": use("../lib/a.ts") },
  },
  {
    rule: "directories import only their allowed dependencies",
    bad: { "overlay/plan.ts": use("../kernel/kernel.ts") },
    good: { "overlay/plan.ts": useType("../kernel/kernel.ts"), "overlay/apply.ts": use("../kernel/linux.ts") },
  },
  {
    rule: "directories import only their allowed dependencies",
    bad: { "cni/bridge.ts": use("../test/support/x.ts") },
    good: { "test/support/x.ts": use("../../cni/bridge.ts") },
  },
  {
    rule: "directories import only their allowed dependencies",
    bad: { "ipam/a.ts": use("../bin/config.ts") },
    good: { "bin/config.ts": use("../ipam/a.ts") },
  },
  {
    rule: "Node.js and npm imports outside application directories are allowlisted",
    bad: { "overlay/apply.ts": use("node:fs") },
    good: { "overlay/agent/start.ts": use("node:fs"), "test/unit/a.ts": use("chai") },
  },
  {
    rule: "plugin startup loads no Node.js or npm module",
    bad: { "bin/dcos-net.ts": use("./name.ts"), "bin/name.ts": use("commander") },
    good: { "bin/dcos-net.ts": `await import("../cli/tree.ts");\n`, "cli/tree.ts": use("commander") },
  },
  {
    rule: "a default agent loads no code of unused features",
    bad: { "bin/agent-main.ts": use("../cli/features.ts"), "cli/features.ts": use("../l7lb/edge-lb/compile.ts") },
    good: { "bin/agent-main.ts": `await import("../l7lb/edge-lb/compile.ts");\n` },
  },
  {
    rule: "only kernel/system/ffi.ts imports bun:ffi",
    bad: { "kernel/link.ts": use("bun:ffi") },
    good: { "kernel/system/ffi.ts": use("bun:ffi") },
  },
  {
    rule: "only kernel/packet-path/conntrack/ changes conntrack",
    bad: { "policy/a.ts": "kernel.conntrack.delete(4, isStale);" },
    good: { "kernel/packet-path/conntrack/a.ts": "kernel.conntrack.delete(4, isStale);" },
  },
  {
    rule: "no circular imports",
    bad: { "lib/a.ts": use("./b.ts"), "lib/b.ts": use("./c.ts"), "lib/c.ts": use("./a.ts") },
    good: { "lib/a.ts": use("./b.ts") + use("./c.ts"), "lib/b.ts": use("./c.ts"), "lib/c.ts": "" },
  },
  {
    rule: "no circular imports",
    bad: { "lib/a.ts": use("./b.ts"), "lib/b.ts": 'export { x } from "./a.ts";\n' },
    good: { "test/a.ts": use("./b.ts"), "test/b.ts": useType("./a.ts") },
  },
  {
    rule: "no circular imports",
    bad: { "lib/a.ts": use("./b.ts"), "lib/b.ts": useType("./a.ts") },
    good: { "lib/a.ts": use("./b.ts") + useType("./b.ts"), "lib/b.ts": "" },
  },
  {
    rule: "no circular imports",
    bad: { "lib/a.ts": use("./b.ts"), "lib/b.ts": `const load = () => require("./a.ts");\n` },
    good: { "lib/a.ts": "", "lib/b.ts": `const load = () => require("./a.ts");\n` },
  },
  {
    rule: "every read has a size limit",
    bad: { "bin/a.ts": "const text = readFileSync(path);\n" },
    good: { "bin/a.ts": 'const text = readFileSync("/proc/self/stat");\n' },
  },
  {
    rule: "every shipped file is imported",
    bad: { "lib/a.ts": "export const a = 1;\n", "test/a.ts": use("../lib/a.ts") },
    good: { "lib/a.ts": "export const a = 1;\n", "bin/dcos-net.ts": `await import("../lib/a.ts");\n` },
  },
  {
    rule: "only application directories and cni/protocol.ts read environment and arguments",
    bad: { "ipam/a.ts": `const a = process.env["A"];\n` },
    good: { "cni/protocol.ts": "const a = process.argv;\n", "ipam/a.ts": "// not from process.env\n" },
  },
  {
    rule: "only application directories, lib/clock.ts, web/time.tsx and cni/protocol.ts read a clock",
    bad: { "overlay/a.ts": "const a = new Date();\n" },
    good: { "lib/clock.ts": "const a = Date.now();\n", "overlay/a.ts": "const a = new Date(ms);\n" },
  },
  {
    rule: "only application directories and cni/delegate.ts start processes",
    bad: { "kernel/a.ts": `Bun.spawnSync(["ip"]);\n` },
    good: { "cni/delegate.ts": "Bun.spawnSync([path]);\n" },
  },
  {
    rule: "nothing is printed outside application directories",
    bad: { "cni/a.ts": `console.log("here");\n` },
    good: { "bin/a.ts": `console.log("here");\n`, "test/a.ts": `console.log("here");\n` },
  },
  {
    rule: "no default exports",
    bad: { "lib/a.ts": "export default 1;\n" },
    good: { "lib/a.ts": "export const a = 1;\n" },
  },
  {
    rule: "no unfinished-work markers",
    bad: { "README.md": `${"TO"}${"DO"}: say more\n` },
    good: { "README.md": "mktemp name.XXXXXX\n" },
  },
  {
    rule: "no exclusive tests",
    bad: { "test/a.test.ts": `it.${"only"}("x", () => {});\n` },
    good: { "test/a.test.ts": `it("x", () => {});\n` },
  },
  {
    rule: "tests take their time limits from test/support/wait.ts",
    bad: { "test/a.test.ts": "this.timeout(20_000);\n" },
    good: { "test/a.test.ts": "this.timeout(2 * TEST_LIMIT_MS);\n", "test/bench/a.ts": 'run("ping -W 1");\n' },
  },
  {
    rule: "property checks are awaited",
    bad: { "test/a.test.ts": "fc.assert(property);\n" },
    good: { "test/a.test.ts": "await fc.assert(property);\n" },
  },
  {
    rule: "tests take random numbers from seededRandom(SEED)",
    bad: { "test/a.test.ts": "const random = Math.random;\n" },
    good: { "test/a.test.ts": "const random = seededRandom(SEED);\n" },
  },
  {
    rule: "tests read no clock at import",
    bad: { "test/a.test.ts": "const NOW = Date.now();\n" },
    good: { "test/a.test.ts": "const now = () => Date.now();\n" },
  },
  {
    rule: "no developer-specific paths",
    bad: { "a.sh": `cd /${"work"}/main\n` },
    good: { "a.sh": "cd /var/lib/mesos/work/slaves\n" },
  },
  {
    rule: "no package registry hostnames",
    bad: { "a.sh": `curl registry.${"npmjs"}.org\n` },
    good: { "a.sh": "npm ci\n" },
  },
  { rule: "no file over 600 lines", bad: { "lib/a.ts": lines(601) }, good: { "lib/a.ts": lines(600) } },
  {
    rule: "no line of TypeScript over 120 columns",
    bad: { "lib/a.ts": `${"x".repeat(121)}\n` },
    good: {
      "lib/a.ts": `${"x".repeat(120)}\nconst a = "${"x".repeat(121)}";\n`,
      "README.md": `${"x".repeat(121)}\n`,
    },
  },
  { rule: "files end in one newline", bad: { "a.md": "x" }, good: { "a.md": "x\n" } },
  { rule: "files end in one newline", bad: { "a.md": "x\n\n" }, good: { "a.md": "x\n" } },
  {
    rule: "unit tests mirror a source file",
    bad: { "test/unit/ipam/range.test.ts": "" },
    good: {
      "test/unit/ipam/range.test.ts": "",
      "test/unit/ipam/range-order.test.ts": "",
      "ipam/range.ts": "",
    },
  },
  {
    rule: "relative Markdown links point to existing files, directories and headings",
    bad: { "docs/a.md": "see [b](../b.md#part)\n" },
    good: {
      "docs/a.md":
        "see [b](../b.md#part), [itself](#part), [docs](../docs), [the site](https://example.org/)\n# Part\n",
      "b.md": "# Part\n",
    },
  },
  {
    rule: "relative Markdown links point to existing files, directories and headings",
    bad: { "dns/README.md": "see [b](../b.md#part)\n", "b.md": "```sh\n# Part\n```\n" },
    good: { "dns/README.md": "see [b](../b.md#the-l7-part)\n", "b.md": "## The `l7` part\n" },
  },
  {
    rule: "relative Markdown links point to existing files, directories and headings",
    bad: { "a.md": "see [below](#part)\n" },
    good: { "a.md": "see [below](#part)\n# Part\n" },
  },
  {
    rule: "every manual page that a file mentions exists",
    bad: { "a.service": "Documentation=file:/usr/share/doc/dcos-net/docs/a.md\n" },
    good: { "a.service": "Documentation=file:/usr/share/doc/dcos-net/docs/a.md\n", "docs/a.md": "# A\n" },
  },
  {
    rule: "every manual page that a file mentions exists",
    bad: { "lib/a.ts": "// See docs/a.md#part.\n", "docs/a.md": "# A\n" },
    good: { "lib/a.ts": "// See docs/a.md#part.\n", "docs/a.md": "# Part\n" },
  },
  {
    rule: "only the changelog and the upgrade guide name releases",
    bad: { "docs/a.md": "This needs 0.4.0.\n" },
    good: { "CHANGELOG.md": "## 0.4.0\n", "docs/a.md": "CNI 0.4.0, 10.0.4.0/24, 0.0.0.0/0 and nft 0.9.8\n" },
  },
  {
    rule: "only the changelog and the upgrade guide name releases",
    bad: { "dns/README.md": "Since a5a9f4e\n" },
    good: { "docs/reference/cli.md": "## dcos-net rollback\n\na5a9f4e\n\n## dcos-net status\n" },
  },
  {
    rule: "systemd units clear the variables that load code into Bun",
    bad: { "packaging/a.service": "[Service]\nExecStart=/usr/bin/dcos-net agent\n" },
    good: {
      "packaging/a.service": "[Service]\nUnsetEnvironment=BUN_BE_BUN BUN_OPTIONS BUN_INSPECT BUN_INSPECT_CONNECT_TO\n",
    },
  },
];

function treeOf(tree: Tree): SourceFile[] {
  return Object.entries(tree).map(([path, text]) => ({ path, text }));
}

describe("repository rules", () => {
  for (const { rule, bad, good } of CASES) {
    const check = RULES.find(({ name }) => name === rule)?.check;
    it(`"${rule}" rejects ${Object.keys(bad).join(", ")}`, () => {
      expect(check?.(treeOf(bad))).to.have.length(1);
    });
    it(`"${rule}" accepts ${Object.keys(good).join(", ")}`, () => {
      expect(check?.(treeOf(good))).to.deep.equal([]);
    });
  }

  it("each have a failing example", () => {
    const shown = new Set(CASES.map(({ rule }) => rule));
    expect(RULES.map(({ name }) => name).filter((name) => !shown.has(name))).to.deep.equal([]);
  });
});

describe("importsOf", () => {
  it("finds static, type-only, side-effect, dynamic and multiline imports and re-exports", () => {
    const text = [
      'import { a } from "./a.ts";',
      'import type { B } from "../lib/b.ts";',
      'import "./c.ts";',
      "export {",
      "  d,",
      '} from "./d.ts";',
      'const e = await import("./e.ts");',
      '// import { f } from "./f.ts";',
    ].join("\n");
    const found = importsOf({ path: "kernel/x.ts", text });
    expect(found.map(({ target, typeOnly, dynamic }) => [target, typeOnly, dynamic])).to.deep.equal([
      ["kernel/a.ts", false, false],
      ["lib/b.ts", true, false],
      ["kernel/d.ts", false, false],
      ["kernel/c.ts", false, false],
      ["kernel/e.ts", false, true],
    ]);
  });
});

describe("withoutComments", () => {
  it("keeps strings that look like comments", () => {
    expect(withoutComments('const a = "http://x"; // gone\n/* gone\n too */ b')).to.equal(
      'const a = "http://x";  \n  b',
    );
  });
});

describe("checkLayerList", () => {
  it("rejects an eleventh layer", () => {
    expect(checkLayerList([], [...LAYERS, ["mesh"]])).to.deep.equal(["there are 12 layers, and the limit is 11"]);
  });
});

import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { parseSeeds } from "../../../cluster/membership/seeds.ts";
import { parseVipSettings } from "../../../cluster/networks/vip-pools.ts";
import { openKeyring } from "../../../cluster/trust/secret.ts";
import { parseDnsSettings } from "../../../dns/settings.ts";
import { linuxFiles } from "../../../kernel/system/file.ts";
import { checkName } from "../../../lab/layout.ts";
import { parsePublish } from "../../../lab/ports.ts";
import { parseOverlay } from "../../../lab/topology.ts";
import { type Outcome, runCommand } from "../../support/agent/command-line.ts";
import { readConfig } from "../../support/agent/settings.ts";
import { SILENT_LOG } from "../../support/cluster/definition.ts";

const GOOD_NODES = '{"nodes": [{"name": "a", "address": "10.0.0.1"}]}';

/** A failing command and the steps that apply its suggested fix. */
interface Remedied {
  readonly title: string;
  readonly files?: Readonly<Record<string, string>>;
  /** `@` stands for the test directory, here and in the result of `apply`. */
  readonly command: string;
  readonly env?: Readonly<Record<string, string>>;
  readonly remedy: RegExp;
  /** Applies the fix. Returns the next command if it differs from the original. */
  readonly apply: (directory: string, notes: string) => string | undefined;
  /** The expected exit status after the fix. Defaults to 0. */
  readonly status?: number;
}

const write = (name: string, content: string) => (directory: string) => {
  writeFileSync(join(directory, name), content);
  return undefined;
};
const type = (command: string) => () => command;

/** Edits a file at the line and column given in the error message. */
function edit(file: string, change: (rest: string) => string) {
  return (directory: string, notes: string) => {
    const path = join(directory, file);
    const [, line, column] = /line (\d+), column (\d+)/.exec(notes)?.map(Number) ?? [];
    const lines = readFileSync(path, "utf8").split("\n");
    const text = lines[(line ?? 0) - 1] ?? "";
    lines[(line ?? 0) - 1] = text.slice(0, (column ?? 0) - 1) + change(text.slice((column ?? 0) - 1));
    writeFileSync(path, lines.join("\n"));
    return undefined;
  };
}

const CASES: readonly Remedied[] = [
  {
    title: "a missing --config file",
    files: { "other.json": "{}" },
    command: "--config @/c.json cni config podman",
    remedy: /create the file, or select another one with --config/,
    apply: type("--config @/other.json cni config podman"),
  },
  {
    title: "a missing DCOS_NET_CONFIG file",
    command: "config show",
    env: { DCOS_NET_CONFIG: "@/c.json" },
    remedy: /create the file, or select another one with DCOS_NET_CONFIG/,
    apply: write("c.json", "{}"),
  },
  {
    title: "a trailing comma",
    files: { "c.json": '{\n  "dns": "off",\n}\n' },
    command: "--config @/c.json config show",
    remedy: /trailing comma: remove it/,
    apply: edit("c.json", (rest) => rest.slice(1)),
  },
  {
    title: "a missing comma",
    files: { "c.json": '{\n  "dns": "off"\n  "docker": "on"\n}\n' },
    command: "--config @/c.json config show",
    remedy: /missing comma after this value/,
    apply: edit("c.json", (rest) => `${rest.slice(0, 1)},${rest.slice(1)}`),
  },
  {
    title: "a comment in JSON",
    files: { "c.json": '{\n  "dns": "off" // no names here\n}\n' },
    command: "--config @/c.json config show",
    remedy: /JSON does not allow comments: remove this comment/,
    apply: edit("c.json", () => ""),
  },
  {
    title: "an unescaped backslash",
    files: { "c.json": '{"node": "a\\d"}' },
    command: "--config @/c.json config show",
    remedy: /write a backslash as/,
    apply: edit("c.json", (rest) => rest.replace("\\", "\\\\")),
  },
  {
    title: "YAML in a .json file",
    files: { "c.json": "dns: off\njoin: [10.0.0.1]\n" },
    command: "--config @/c.json config show",
    remedy: /change its extension to \.yaml/,
    apply: (directory) => {
      renameSync(join(directory, "c.json"), join(directory, "c.yaml"));
      return "--config @/c.yaml config show";
    },
  },
  {
    title: "a misspelled key",
    files: { "c.json": '{"run_dri": "/x"}' },
    command: "--config @/c.json config show",
    remedy: /did you mean "run_dir"\?/,
    apply: edit("c.json", (rest) => rest.replace("run_dri", "run_dir")),
  },
  {
    title: "an invalid setting",
    files: { "c.json": '{"api_port": 0}' },
    command: "--config @/c.json ipam show --data-dir @",
    remedy: /list the settings with `dcos-net config show`, or look one up with `dcos-net config explain KEY`/,
    apply: type("config explain api_port"),
  },
  {
    title: "an unknown key in `config explain`",
    command: "config explain dokcer",
    remedy: /did you mean "docker"\?; run `dcos-net config show` to list the settings/,
    apply: type("config explain docker"),
  },
  {
    title: "a missing nodes file",
    command: "overlay explain 10.9.9.9 --nodes @/n.json --node a",
    remedy: /create the file, select another with --nodes FILE/,
    apply: write("n.json", GOOD_NODES),
  },
  {
    title: "a host that is not in the nodes file",
    files: { "n.json": GOOD_NODES },
    command: "overlay explain 10.9.9.9 --nodes @/n.json --node b",
    remedy: /pass this host's listed name with --node/,
    apply: type("overlay explain 10.9.9.9 --nodes @/n.json --node a"),
  },
  {
    title: "an unknown key in a nodes file",
    files: { "n.json": '{"nodes": [\n {"name": "a", "adress": "10.0.0.1"}]}' },
    command: "overlay explain 10.9.9.9 --nodes @/n.json --node a",
    remedy: /correct the listed keys/,
    apply: edit("n.json", (rest) => rest.replace("adress", "address")),
  },
  {
    title: "an unknown network in `ipam gc`",
    files: { "leases/web/10.0.0.2": "a\neth0" },
    command: "ipam gc --network wbe --data-dir @/leases --dry-run",
    remedy: /see `dcos-net ipam show`/,
    apply: type("ipam show --data-dir @/leases --cni-dir @"),
  },
  {
    title: "mesos-dns without --config",
    files: { "m.json": '{"masters": [], "dnson": false, "httpon": false}' },
    command: "mesos-dns",
    remedy: /specify the file with --config FILE/,
    apply: type("--config @/m.json mesos-dns"),
    // The file is now loaded, but it enables neither DNS nor HTTP.
    status: 1,
  },
];

describe("the suggested fix in an error message", () => {
  let directory: string;
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "remedies-"));
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  const run = (command: string, env: Readonly<Record<string, string>> = {}): Promise<Outcome> => {
    const here = (text: string) => text.replaceAll("@", directory);
    const variables = Object.entries(env).map(([name, value]) => [name, here(value)]);
    return runCommand(command.split(" ").map(here), Object.fromEntries(variables));
  };

  for (const { title, files = {}, command, env, remedy, apply, status = 0 } of CASES) {
    it(`resolves ${title}`, async () => {
      for (const [name, content] of Object.entries(files)) {
        mkdirSync(join(directory, name, ".."), { recursive: true });
        writeFileSync(join(directory, name), content);
      }
      const failed = await run(command, env);
      expect(failed.status, failed.output).to.be.greaterThan(0);
      expect(failed.notes).to.match(remedy);
      const then = await run(apply(directory, failed.notes) ?? command, env);
      expect(then.status, then.notes).to.equal(status);
      expect(then.notes).to.not.match(remedy);
    });
  }

  /** Returns a function that validates a value for one setting. */
  const settings = (key: string) => (text: string) => {
    const { config } = readConfig({ text: undefined, file: "none", env: { [`DCOS_NET_${key}`]: text } });
    return [parseDnsSettings(config), parseVipSettings(config)];
  };
  const EXAMPLES: readonly (readonly [what: string, refuse: (text: string) => unknown, wrong: string])[] = [
    ["nodes to join", (text) => parseSeeds(text, 62_501), "node/a"],
    ["a host port", parsePublish, "80"],
    ["a lab overlay", parseOverlay, "dev"],
    ["a container name", (text) => checkName("container", text), "My container"],
    ["a range for virtual IPs", settings("L4LB_POOL"), "11.0.0.0/8"],
    ["an IPv6 range for virtual IPs", settings("L4LB_POOL6"), "fd01::/64"],
    ["DNS servers", settings("DNS_UPSTREAMS"), "dns.example"],
    ["a forward zone", settings("DNS_FORWARD_ZONES"), "corp.example"],
    ["search domains", settings("DNS_SEARCH"), "a..b"],
  ];
  for (const [what, use, invalid] of EXAMPLES) {
    it(`includes a valid example of ${what}`, () => {
      let message = "";
      try {
        use(invalid);
      } catch (error) {
        message = String(error);
      }
      const example = /(?:for example|such as) (\S+?),?(?: |$)/.exec(message.slice(message.lastIndexOf(";")))?.[1];
      expect(example, message).to.be.a("string");
      expect(() => use(example ?? "")).to.not.throw();
    });
  }

  it("includes working commands to create a secret and restrict its permissions", () => {
    const secret = join(directory, "secret");
    const loadKeys = () =>
      openKeyring(
        {
          cluster_secret_file: secret,
          old_cluster_secret_file: "",
          cluster_identity: "",
          state_dir: directory,
        },
        linuxFiles,
        SILENT_LOG,
      ).keys();
    const remedyOf = () => {
      try {
        loadKeys();
      } catch (error) {
        return (error as { remedy: string }).remedy;
      }
      throw new Error("it was accepted");
    };
    const make = /all nodes: (\(.*\))$/.exec(remedyOf())?.[1] ?? "";
    expect(Bun.spawnSync(["sh", "-c", `${make} && chmod 644 ${secret}`]).exitCode).to.equal(0);
    expect(Bun.spawnSync(["sh", "-c", remedyOf()]).exitCode).to.equal(0);
    expect(loadKeys().others).to.deep.equal([]);
    expect(existsSync(secret)).to.equal(true);
  });
});

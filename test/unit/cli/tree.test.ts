import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import type { Command, Option } from "commander";
import { createApp } from "../../../agent/cli/app.ts";
import { FEATURES } from "../../../cli/features.ts";
import { buildCommandTree } from "../../../cli/tree.ts";
import { VERSION } from "../../../lib/version.ts";
import { runCommandLine } from "../../support/agent/command-line.ts";
import { PROBE_SECONDS } from "../../support/wait.ts";

async function run(args: readonly string[], env: Record<string, string> = {}) {
  const lines: string[] = [];
  const notes: string[] = [];
  const out = { line: (text: string) => void lines.push(text), note: (text: string) => void notes.push(text) };
  const status = await runCommandLine(args, createApp(FEATURES, out, env));
  return { status, output: lines.join("\n"), notes: notes.join("\n") };
}

const silent = { line: () => {}, note: () => {} };

describe("the command line", () => {
  it("shows a subcommand's help, and warns about an MTU that `config set` refuses", async () => {
    expect((await run(["help", "config", "set"])).output).to.match(/^Usage: dcos-net config set /);
    const { output } = await run(["config", "check"], { DCOS_NET_OVERLAY_MTU: "100" });
    expect(output).to.include("warning: overlay_mtu: 100 is below 552");
  });

  let directory: string;
  before(() => {
    directory = mkdtempSync(join(tmpdir(), "dcos-net-cli-"));
  });
  after(() => rmSync(directory, { recursive: true }));

  it("prints a short help that fits a screen, and names only commands that exist", async () => {
    const { status, output } = await run(["--help"]);
    const lines = output.split("\n");
    expect([status, (await run(["help"])).output, (await run([])).notes]).to.deep.equal([0, output, output]);
    expect(lines.length).to.be.below(24);
    expect(lines.filter(({ length }) => length > 80)).to.deep.equal([]);
    const { commands } = buildCommandTree(createApp(FEATURES, silent, {}));
    expect(commands.map((each) => each.name())).to.include.members(output.match(/(?<=^ {2})\w+/gm) ?? ["none"]);
  });

  it("accepts one syntax for all durations, and plain numbers where they were released", () => {
    const visit = (command: Command): Option[] => [...command.options, ...command.commands.flatMap(visit)];
    const options = visit(buildCommandTree(createApp(FEATURES, silent, {})));
    const timed = options.filter(({ flags }) => /^--(wait|timeout|since|ttl|delay) /.test(flags));
    expect(timed.length).to.be.above(10);
    for (const option of timed) {
      expect(option.flags).to.include("duration");
      expect(option.parseArg?.("1s", undefined), option.flags).to.equal(1000);
    }
    const parse = (text: string, name: string) =>
      timed.find(({ flags, description }) => `${flags} ${description}`.includes(name))?.parseArg?.(text, undefined);
    expect([parse("30", "wait for the nodes"), parse("20", "--delay")]).to.deep.equal([30_000, 20]);
    expect(() => parse("30", "--ttl")).to.throw("from 1s to 30d, with a unit");
  });

  it("prints all commands, examples and exit statuses with --all", async () => {
    const { status, output } = await run(["help", "--all"]);
    expect((await run(["--help", "--all"])).output).to.equal(output);
    expect(output).to.match(/^ {2}backup /m);
    expect(status).to.equal(0);
    expect(output).to.include("Exit status: 0 success; 1 failure");
    expect(output).to.include("dcos-net lab up --nodes 3");
  });

  it("tries to query the agent despite an invalid setting, and warns once", async () => {
    const file = join(directory, "typo.json");
    writeFileSync(file, '{"log_levle": "info", "api_address": ""}');
    const { notes } = await run(["--config", file, "node", "ls"]);
    expect(notes.match(/log_levle/g)).to.have.length(1);
    expect(notes).to.include("the API is disabled");
  });

  it("prints its version", async () => {
    expect(await run(["--version"])).to.deep.equal({ status: 0, output: VERSION, notes: "" });
  });

  it("suggests corrections for misspelled commands and options", async () => {
    const command = await run(["statsu"]);
    expect(command.status).to.equal(2);
    expect(command.notes).to.include("(Did you mean status?)");
    const option = await run(["status", "--jsno"]);
    expect(option.status).to.equal(2);
    expect(option.notes).to.include("(Did you mean --json?)");
    const nested = await run(["lab", "dwon"]);
    expect(nested.status).to.equal(2);
    expect(nested.notes).to.include("(Did you mean down?)");
  });

  for (const [args, message] of [
    [[], "Usage: dcos-net"],
    [["lab"], "Usage: dcos-net lab"],
    [["help", "stauts"], "(Did you mean status?)"],
    [["help", "containers"], "(Did you mean `dcos-net ps`?)"],
    [["--config", "a.json", "stauts", "--help"], "(Did you mean status?)"],
    [["node", "lss", "-h"], "(Did you mean ls?)"],
    [["node", "help", "lss"], "(Did you mean ls?)"],
    [["lab", "run", "--node", "1", "--name", "a"], "missing required argument 'command'"],
    [["lab", "run", "--name", "a", "--", "true"], "required option '--node <host>' not specified"],
    [["drain", "node", "a", "--wait", `${PROBE_SECONDS}s`], `--wait --timeout ${PROBE_SECONDS}s?`],
    [["lab", "up", "--nodes", "many"], "expected an integer from 1 to 64"],
    [["lab", "up", "--nodes", "65"], "expected an integer from 1 to 64"],
    [["lab", "down", "--lab", "A b"], "as the name of a lab"],
    [["lab", "stop", "--name", "../x"], "as the name of a container"],
    [["lab", "up", "--overlay", "x"], "dev=10.90.0.0/16"],
    [["lab", "run", "--publish", "80"], "8080:80"],
    [["lab", "serve", "--port", "65536"], "expected an integer from 0 to 65535"],
    [["lab", "fetch", "ftp://x/"], "expected an http:// or https:// URL"],
    [["lab", "exec", "--", "true"], "specify either --name or --node"],
    [["completion", "tcsh"], "Allowed choices are bash, zsh"],
    [["cni", "config", "docker"], "Allowed choices are podman, containerd, mesos"],
    [["config", "explain"], "missing required argument 'key'"],
    [["ipam", "gc"], "required option '--network <name>' not specified"],
    [["overlay", "explain", "9.0.0"], "9.0.0"],
    [["cni", "config", "podman", "--subnet", "10.9.0.0"], "10.9.0.0"],
    [["cni", "config", "podman", "--name", "a b"], "a name must start with a letter or digit"],
    [["cni", "install", "--as", "brigde"], 'did you mean "bridge"?'],
    [["overlay", "explain"], "missing required argument 'address'"],
  ] as const) {
    it(`rejects \`${["dcos-net", ...args].join(" ")}\` as a usage error`, async () => {
      const { status, notes } = await run(args);
      expect(status).to.equal(2);
      expect(notes).to.include(message);
    });
  }

  for (const [typed, expected] of [
    ["get nodes", "node ls"],
    ["get pods -o wide", "ps"],
    ["--config x.json describe service web", "vip ls"],
    ["get tasks", "task ls"],
    ["networks", "overlay show"],
    ["list", "node ls"],
    ["start", "agent"],
    ["restart", "systemctl restart"],
    ["uninstall", "cleanup"],
    ["logs", "journalctl"],
    ["node add host2", "token create"],
    ["encryption enable", "encryption set required"],
  ] as const) {
    it(`suggests the equivalent of \`dcos-net ${typed}\``, async () => {
      const { status, notes } = await run(typed.split(" "));
      expect(status).to.equal(2);
      expect(notes).to.match(new RegExp(`Did you mean .*${expected}`));
    });
  }

  it("accepts ls, list and show in every group with a listing command", () => {
    const program = buildCommandTree(createApp(FEATURES, silent, {}));
    for (const group of ["node", "task", "vip", "drain", "overlay", "ipam", "config", "dns", "lab"]) {
      const commands = program.commands.find((command) => command.name() === group)?.commands ?? [];
      const names = commands.flatMap((command) => [command.name(), ...command.aliases()]);
      expect(names, group).to.include.members(["ls", "list", "show"]);
      expect(new Set(names).size, group).to.equal(names.length);
    }
  });

  it("treats -o json like --json", async () => {
    const wanted = await run(["version", "--json"]);
    expect(JSON.parse(wanted.output)).to.deep.equal({ version: VERSION, commit: "unknown" });
    for (const option of [["-o", "json"], ["-ojson"], ["--output=json"]])
      expect(await run(["version", ...option])).to.deep.equal(wanted);
    expect((await run(["version", "-o", "text"])).output).to.equal(VERSION);
    expect((await run(["version", "-o", "yaml"])).notes).to.include("Allowed choices are text, json");
  });

  for (const [args, message] of [
    [["node", "ls", "--jsno"], undefined],
    [["node", "ls", "--json", "--al"], "unknown option '--al'"],
    [["overlay", "explain", "9.0.0", "-o", "json"], "9.0.0"],
    [["get", "nodes", "--json"], "Did you mean `dcos-net node ls`?"],
    [["node", "--json"], "unknown option '--json'"],
    [["--json", "status"], "put it after a complete command"],
    [["node", "-o", "json", "ls"], "put it after a complete command"],
    [["config", "explain", "dokcer", "--json"], 'did you mean "docker"?'],
  ] as const) {
    it(`reports the error in \`${args.join(" ")}\` ${message === undefined ? "as text" : "in JSON"}, with status 2`, async () => {
      const { status, output, notes } = await run(args);
      expect([status, output]).to.deep.equal([2, ""]);
      if (message === undefined) expect(notes).to.include("Did you mean --json?");
      else expect(JSON.parse(notes).error.said).to.include(message);
    });
  }

  it("hides internal commands from the help", async () => {
    expect((await run(["dns", "--help"])).output)
      .to.include("resolvconf")
      .and.not.include("failover");
  });

  it("has an example for every command", () => {
    const visit = (command: Command, path: string): void => {
      for (const child of command.commands) {
        const words = `${path} ${child.name()}`;
        const text: string[] = [];
        child.configureOutput({ writeOut: (part) => void text.push(part) }).outputHelp();
        expect(text.join(""), words).to.match(new RegExp(`\nExamples:\n  .*${words}`));
        visit(child, words);
      }
    };
    visit(buildCommandTree(createApp(FEATURES, silent, {})), "dcos-net");
  });

  it("rejects unknown options and extra arguments in every command", async () => {
    const leaves = (command: Command, words: readonly string[]): [Command, readonly string[]][] =>
      command.commands.length === 0
        ? [[command, words]]
        : command.commands.flatMap((child) => leaves(child, [...words, child.name()]));
    for (const [command, words] of leaves(buildCommandTree(createApp(FEATURES, silent, {})), [])) {
      const taken = command.registeredArguments;
      const tooMany = taken.some(({ variadic }) => variadic) ? [] : [...taken.map(() => "1"), "1"];
      for (const invalid of [["--no-such-option"], tooMany].filter(({ length }) => length > 0))
        expect((await run([...words, ...invalid])).status, [...words, ...invalid].join(" ")).to.equal(2);
    }
  });

  it("supports --json in every command that prints a result", () => {
    const shows = buildCommandTree(createApp(FEATURES, silent, {}));
    const without = new Set(["agent", "completion", "exec", "serve", "mesos-dns", "bridge", "failover", "marathon-lb"]);
    const leaves = shows.commands.flatMap((command) => (command.commands.length > 0 ? command.commands : [command]));
    for (const command of leaves.filter((each) => !without.has(each.name()))) {
      expect(
        command.options.map(({ long }) => long),
        command.name(),
      ).to.include("--json");
    }
  });

  it("loads the --config file and shows each setting's source", async () => {
    const file = join(directory, "config.json");
    writeFileSync(file, '{"run_dir": "/x"}');
    const { status, output } = await run(["--config", file, "config", "show", "--json"], { DCOS_NET_NODE: "me" });
    expect(status).to.equal(0);
    const settings = JSON.parse(output) as { key: string; value: unknown; origin: string }[];
    expect(settings.find(({ key }) => key === "run_dir")).to.include({ value: "/x", origin: file });
    expect(settings.find(({ key }) => key === "node")).to.include({ value: "me", origin: "DCOS_NET_NODE" });
  });

  it("explains a setting, and suggests a correction for an unknown key", async () => {
    const known = await run(["config", "explain", "gossip_port"]);
    expect(known.output).to.include("whole number from 1 to 65535");
    const unknown = await run(["config", "explain", "gosip_port"]);
    expect(unknown.status).to.equal(2);
    expect(unknown.notes).to.include('did you mean "gossip_port"?');
  });

  it("reports failures with a suggested fix, as text or JSON", async () => {
    const missing = join(directory, "none.json");
    const plain = await run(["overlay", "show", "--nodes", missing, "--node", "a"]);
    expect(plain.status).to.equal(1);
    expect(plain.notes).to.equal(
      `dcos-net: cannot read nodes file ${missing}: the file does not exist; create the file, ` +
        "select another with --nodes FILE, or set cluster_secret_file to use gossip instead",
    );
    const json = await run(["overlay", "show", "--nodes", missing, "--node", "a", "--json"]);
    expect(json.status).to.equal(1);
    expect(JSON.parse(json.notes).error).to.include({ code: "not-found", said: "the file does not exist" });
  });

  it("fails if the specified configuration file is missing", async () => {
    const { status, notes } = await run(["--config", join(directory, "none.json"), "config", "show"]);
    expect(status).to.equal(1);
    expect(notes).to.include("the file does not exist");
  });

  it("exits 1 from status if no agent has run", async () => {
    const { status, output } = await run(["status", "--run-dir", directory]);
    expect(status).to.equal(1);
    expect(output).to.include("NOT HEALTHY");
    expect(output).to.include("the agent is not running (no status file in ");
  });

  it("prints sample CNI configurations in each runtime's format", async () => {
    const list = await run([
      "cni",
      "config",
      "podman",
      "--name",
      "web",
      "--subnet",
      "10.9.0.0/24",
      "--subnet",
      "fd00:9::/64",
    ]);
    expect(JSON.parse(list.output)).to.nested.include({
      "cniVersions[1]": "1.0.0",
      name: "web",
      "plugins[0].type": "dcos",
    });
    expect(JSON.parse(list.output).plugins[0].ipam.ranges).to.have.lengthOf(2);
    const single = JSON.parse((await run(["cni", "config", "mesos"])).output);
    expect(single).to.include({ name: "mynet", type: "dcos" }).and.not.to.have.any.keys("plugins", "cniVersion");
  });

  it("lists leases by network, and reports and releases orphaned ones", async () => {
    const dataDir = join(directory, "leases");
    const network = join(dataDir, "web");
    const { linuxFiles } = await import("../../../kernel/system/file.ts");
    linuxFiles.makeDirectory(network);
    linuxFiles.write(join(network, "10.9.0.2"), "one\r\neth0");
    linuxFiles.write(join(network, "10.9.0.3"), "");
    const cniDir = join(directory, "net.d");
    linuxFiles.makeDirectory(cniDir);
    const ipam = { type: "host-local", dataDir, subnet: "10.9.0.0/29" };
    linuxFiles.write(join(cniDir, "web.conf"), JSON.stringify({ name: "web", type: "dcos", ipam }));
    const options = ["--data-dir", dataDir, "--json"];
    const shown = JSON.parse((await run(["ipam", "show", "--cni-dir", cniDir, ...options])).output);
    expect(shown[0].sets[0]).to.include({ used: 1, orphaned: 1, free: "3", size: "5" });
    const check = await run(["ipam", "check", "--cni-dir", cniDir, ...options]);
    expect(check.status).to.equal(1);
    expect(JSON.parse(check.output)).to.have.lengthOf(1);
    const dry = await run(["ipam", "gc", "--network", "web", "--dry-run", ...options]);
    expect(JSON.parse(dry.output).addresses).to.deep.equal(["10.9.0.3"]);
    expect(linuxFiles.list(network)).to.include("10.9.0.3");
    await run(["ipam", "gc", "--network", "web", ...options]);
    expect(linuxFiles.list(network)).to.include("10.9.0.2").and.not.to.include("10.9.0.3");
    const valid = join(directory, "valid.json");
    writeFileSync(valid, "[]");
    const all = await run(["ipam", "gc", "--network", "web", "--valid", valid, ...options]);
    expect(JSON.parse(all.output).addresses).to.deep.equal(["10.9.0.2"]);
    expect(linuxFiles.list(network)).to.not.include("10.9.0.2");
    expect((await run(["ipam", "show", "--network", "wbe", ...options])).notes).to.include("web");
  });
});

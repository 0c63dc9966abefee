import { expect } from "chai";
import { createApp } from "../../../agent/cli/app.ts";
import { buildCommandTree } from "../../../bin/cli.ts";
import { bashCompletion, collectCompletionNodes, zshCompletion } from "../../../bin/completion.ts";
import { FEATURES } from "../../../bin/features.ts";

const tree = buildCommandTree(createApp(FEATURES, { line: () => {}, note: () => {} }, {}));

/** Returns bash's completions for the last word of a line. */
function offered(...words: string[]): string[] {
  const script = `${bashCompletion(tree)}
COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _dcos_net; printf '%s\\n' "\${COMPREPLY[@]}"`;
  const { stdout, stderr } = Bun.spawnSync(["bash", "-c", script, "bash", "dcos-net", ...words]);
  expect(stderr.toString()).to.equal("");
  return stdout
    .toString()
    .split("\n")
    .filter((word) => word !== "");
}

describe("completion", () => {
  it("includes every command and option", () => {
    const nodes = new Map(collectCompletionNodes(tree).map(({ path, words }) => [path, words.map(({ word }) => word)]));
    expect(nodes.get("")).to.include.members(["agent", "lab", "status", "--help", "--config"]);
    expect(nodes.get("lab up")).to.include.members(["--nodes", "--overlay", "--ipv4-only"]);
    expect(nodes.get("ipam gc")).to.include.members(["--network", "--dry-run"]);
  });

  it("completes partial words in bash", () => {
    expect(offered("st")).to.deep.equal(["status", "store"]);
    expect(offered("lab", "")).to.include.members(["up", "down", "run"]);
    expect(offered("lab", "up", "--no")).to.deep.equal(["--nodes"]);
    expect(offered("--config", "f", "overlay", "ex")).to.deep.equal(["explain"]);
  });

  it("completes enumerated values, and falls back to file names", () => {
    expect(offered("facts", "--kind", "no")).to.deep.equal(["node"]);
    expect(offered("facts", "--api", "")).to.deep.equal([]);
    expect(offered("completion", "")).to.include.members(["bash", "zsh", "fish"]);
    expect(offered("config", "explain", "run_")).to.deep.equal(["run_dir"]);
  });

  it("does not complete arguments after --", () => {
    expect(offered("lab", "run", "--", "st")).to.deep.equal([]);
  });

  it("generates a zsh script with escaped descriptions", () => {
    const script = zshCompletion(tree);
    expect(script).to.match(/^#compdef dcos-net/);
    expect(script).to.include("'status:show this node'\\''s health");
    expect(script).to.include("\\:");
  });
});

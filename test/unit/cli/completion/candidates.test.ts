import { expect } from "chai";
import { createApp } from "../../../../agent/cli/app.ts";
import { findCandidates } from "../../../../cli/completion/candidates.ts";
import { FEATURES } from "../../../../cli/features.ts";
import { buildCommandTree } from "../../../../cli/tree.ts";
import { useSampleWorkloads } from "../../../support/agent/sample-workloads.ts";
import { sampleTask, taskFact } from "../../../support/cluster/facts.ts";

describe("completion", () => {
  const { sample, port } = useSampleWorkloads();

  /** Returns the candidates for the last word of a line. */
  async function offered(line: string, env: Record<string, string> = {}): Promise<string[]> {
    const app = createApp(FEATURES, { line: () => {}, note: () => {} }, { DCOS_NET_API_PORT: `${port()}`, ...env });
    const words = line.split(" ");
    return (await findCandidates(buildCommandTree(app, words.slice(0, -1)), app, words)).map(({ word }) => word);
  }

  for (const [line, expected] of [
    ["st", ["status", "store"]],
    ["lab up --no", ["--nodes"]],
    ["drain task --", ["--api", "--json", "--output", "--off", "--force", "--wait", "--timeout", "--help"]],
    ["--config f overlay ex", ["explain"]],
    ["help no", ["node"]],
    ["facts --kind no", ["node"]],
    ["facts --kind=no", ["--kind=node"]],
    ["facts --kind = no", ["node"]],
    ["facts --api ", []],
    ["completion ", ["bash", "zsh", "fish"]],
    ["completion bash ", []],
    ["lab run -- st", []],
    ["config explain run_", ["run_dir"]],
    ["config set l7_http", ["l7_http_port", "l7_https_port"]],
    ["config set l7 o", ["off", "on"]],
    ["config set l7=o", ["l7=off", "l7=on"]],
    ["config set l7=on log_level d", ["debug"]],
    ["config set l7 on run_", ["run_dir"]],
    ["inspect shop-w", ["shop-web-1", "shop-web-2"]],
    ["node show ", ["m1.example", "n2.example"]],
    ["node inspect --json n", ["n2.example"]],
    ["drain node m", ["m1.example"]],
    ["ps --node n", ["n2.example"]],
    ["lab exec --node ", []],
    ["inspect db", ["db.blog", "db.shop"]],
    ["trace --from w", ["web.shop"]],
    ["policy check web.shop ap", ["app.marathon", "api.shop"]],
    ["policy check web.shop db.shop ", []],
  ] as const)
    it(`completes "${line}"`, async () => expect(await offered(line)).to.have.members([...expected]));

  it("offers no name that a shell would interpret", async () => {
    sample().learn(taskFact("m1", sampleTask({ id: "x", name: "db$(reboot)" })));
    expect(await offered("inspect db")).to.have.members(["db.blog", "db.shop"]);
  });

  it("still completes commands without an agent", async () => {
    expect(await offered("trace ", { DCOS_NET_API_ADDRESS: "" })).to.have.members(["vip", "l7"]);
  });
});

import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { expect } from "chai";
import { FEATURES } from "../../../../cli/features.ts";
import { refreshSettings } from "../../../../dcos/migrate/refresh.ts";
import { AGENT_PATHS } from "../../../../dcos/migrate/settings.ts";
import { findStartProblems } from "../../../../dcos/migrate/start-check.ts";
import type { StepContext } from "../../../../dcos/migrate/step.ts";
import { linuxFiles as files } from "../../../../kernel/system/file.ts";
import { messageOf } from "../../../../lib/error.ts";
import { openFake } from "../../../fake-kernel/kernel.ts";
import { readConfig } from "../../../support/agent/settings.ts";

describe("settings with which the agent would not start", () => {
  let directory = "";
  let secret = "";
  const check = (settings: object = {}): Promise<string[]> => {
    const paths = { cluster_secret_file: secret, state_dir: `${directory}/state`, run_dir: `${directory}/run` };
    const text = JSON.stringify({ role: "master", overlay_network_file: AGENT_PATHS.network, ...paths, ...settings });
    return findStartProblems(
      { features: FEATURES, files, kernel: openFake() },
      readConfig({ text, file: "a.json", env: {} }).config,
    );
  };

  beforeEach(() => {
    directory = mkdtempSync(`${tmpdir()}/start-check-`);
    secret = `${directory}/secret`;
    writeFileSync(secret, "a".repeat(44), { mode: 0o600 });
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  it("do not include the files that the migration has yet to write", async () => {
    expect(await check()).to.deep.equal([]);
    expect(files.list(directory)).to.deep.equal(["secret"]);
  });

  it("include a secret that is short or that other users can read", async () => {
    writeFileSync(secret, "short");
    expect(await check()).to.have.length(1);
    chmodSync(secret, 0o644);
    expect((await check()).join()).to.include("0644");
  });

  it("include a value that only its feature can validate", async () => {
    expect((await check({ l4lb_pool: "11.0.0.9-11.0.0.1" })).join()).to.include("11.0.0.9");
  });

  it("never replace the previous settings in a refresh", async () => {
    const configFile = `${directory}/config.json`;
    writeFileSync(configFile, "{}");
    const found = { settings: { overlay_mtu: 1 }, obstacles: [{ what: "bad MTU", remedy: "fix it" }] };
    const context = { host: { files, configFile }, found } as unknown as StepContext;
    expect(await refreshSettings(context, () => {}).catch(messageOf)).to.include("bad MTU");
    expect(readFileSync(configFile, "utf8")).to.equal("{}");
  });
});

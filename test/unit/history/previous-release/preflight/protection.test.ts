import { expect } from "chai";
import { identifyProcess } from "../../../../../agent/host/process.ts";
import { type AgentStatus, writeStatus } from "../../../../../agent/status/status-file.ts";
import type { UpgradeContext } from "../../../../../history/previous-release/preflight/check.ts";
import { UPGRADE_CHECKS } from "../../../../../history/previous-release/preflight/checks.ts";
import { assessUpgrade, formatUpgrade } from "../../../../../history/previous-release/preflight/report.ts";
import { FakeDisk } from "../../../../fake-kernel/files.ts";
import { readConfig } from "../../../../support/agent/settings.ts";

const CHECKS = UPGRADE_CHECKS.filter(({ name }) => name.endsWith("through a proxy"));
const PROXY = "http://proxy.invalid:3128";
const SCHEDULERS = { mesos_agent: "http://mesos.invalid:5051", nomad_address: "http://nomad.invalid:4646" };

describe("preflight on a host whose agent has a proxy", () => {
  /** A process with this environment stands in for the old agent. */
  async function check(env: Record<string, string>, settings: object, { isStopped = false } = {}): Promise<string[]> {
    await using agent = Bun.spawn(["/bin/sh", "-c", "echo; read line"], { env, stdin: "pipe" });
    // The process has its own environment once it writes.
    await agent.stdout.getReader().read();
    const { config } = readConfig({ text: JSON.stringify(settings), file: "test", env: {} });
    const files = new FakeDisk().files();
    files.makeDirectory(config.run_dir);
    writeStatus(files, config.run_dir, { process: identifyProcess(agent.pid) } as AgentStatus);
    if (isStopped) {
      agent.kill();
      await agent.exited;
    }
    const results = await assessUpgrade({ config, files } as UpgradeContext, CHECKS);
    return formatUpgrade(results).map((line) => line.trim());
  }

  it("lists the settings of the schedulers, without stopping the upgrade", async () => {
    for (const variable of ["http_proxy", "HTTPS_PROXY"]) {
      const [verdict, ...details] = await check({ [variable]: PROXY }, SCHEDULERS);
      expect(verdict)
        .to.include("ignores http_proxy and https_proxy")
        .and.not.match(/^(?:ok|STOPS) /);
      expect(details).to.deep.equal([
        "mesos_agent",
        "nomad_address",
        "check that this host can connect to them directly",
      ]);
    }
  });

  it("passes without a proxy, a scheduler or a running agent", async () => {
    for (const lines of [
      await check({ http_proxy: "", no_proxy: "example.com", my_http_proxy: PROXY }, SCHEDULERS),
      await check({ http_proxy: PROXY }, {}),
      await check({ http_proxy: PROXY }, SCHEDULERS, { isStopped: true }),
    ])
      expect(lines[0]).to.match(/^ok /);
  });
});

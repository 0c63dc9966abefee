import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { INSTALLED_EXECUTABLE } from "../../../dcos/migrate/executable.ts";
import { DROP_IN_NAME, renderAgentDropIn } from "../../../dcos/migrate/unit-files.ts";

const STEPS = join(import.meta.dir, "../../../packaging/steps.sh");
/** These commands and functions only print their names, so that the steps cannot change this machine. */
const RECORDED = [
  ...["systemctl", "control_unit", "stop_agent", "link_plugins", "unlink_plugins", "remove_settings"],
  ...[
    "provide_reference_plugins",
    "remove_local_unit",
    "remove_empty_networks",
    "rm",
    "rmdir",
    "find",
    "mkdir",
    "ln",
    "cp",
  ],
];

describe("the package steps on a host in the DC/OS mode", () => {
  let directory = "";
  before(() => {
    directory = mkdtempSync(join(tmpdir(), "package-steps-"));
    mkdirSync(join(directory, "dcos-net.service.d"));
    const dropIn = renderAgentDropIn({ executable: INSTALLED_EXECUTABLE, configFile: "/etc/dcos-net/config.json" });
    writeFileSync(join(directory, "dcos-net.service.d", DROP_IN_NAME), dropIn);
    writeFileSync(join(directory, "dcos-net"), '#!/bin/sh\necho "ran dcos-net $*"\n', { mode: 0o755 });
  });
  after(() => rmSync(directory, { recursive: true }));

  for (const [step, message] of [
    ["after_install", "to upgrade it, run: /usr/bin/dcos-net migrate apply"],
    ["before_removal", "the agent keeps running in dcos-net.service"],
    ["after_purge", "kept the settings and the state"],
  ] as const) {
    it(`leave the agent, its resources and its state alone in ${step}`, () => {
      const recorders = RECORDED.map((name) => `${name}() { echo "ran ${name} $*"; }`).join("\n");
      const paths = `local_units=${directory} plugin_dir=${directory} cleanup_program=${directory}/cleanup`;
      const script = `. ${STEPS}\n${recorders}\n${paths}\nwith_systemd() { true; }\n${step}`;
      const env = { PATH: `${directory}:${process.env["PATH"]}` };
      const { stdout, exitCode } = Bun.spawnSync(["sh", "-ec", script], { env });
      expect(exitCode).to.equal(0);
      expect(stdout.toString())
        .to.include(message)
        .and.not.match(/ran (control_unit|stop_agent|dcos-net cleanup|remove_settings|rm -rf)/);
    });
  }
});

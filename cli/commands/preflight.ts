import { hostname } from "node:os";
import { type Command, Option } from "commander";
import { EXIT } from "../../agent/cli/app.ts";
import { type Cell, type Line, show, table, verdict } from "../../agent/cli/output.ts";
import type { CheckResult } from "../../agent/cli/preflight-check.ts";
import type { Config, Settings } from "../../agent/config/config.ts";
import type { MigrationMode } from "../../agent/config/dcos.ts";
import { readEffectiveSettings } from "../../agent/config/effective-settings.ts";
import type { App } from "../../agent/feature.ts";
import { requireRoot } from "../../agent/host/self.ts";
import { readCluster } from "../../cluster/static/nodes.ts";
import { checkFirewall, preflight } from "../../diagnosis/preflight.ts";
import type { RequiredPorts } from "../../firewall/host/closed.ts";
import { findLastRelease } from "../../history/migrations/last-release.ts";
import { openUpgradeContext } from "../../history/previous-release/preflight/context.ts";
import { assessUpgrade, formatUpgrade } from "../../history/previous-release/preflight/report.ts";
import { DCOS_ROLES } from "../../lib/dcos/names.ts";
import { profileOf } from "../../lib/dcos/profile.ts";
import { messageOf } from "../../lib/error.ts";
import { VERSION } from "../../lib/version.ts";

export function addPreflight(program: Command, app: App): void {
  program
    .command("preflight")
    .description(
      "test this machine's kernel and a pending upgrade; exits 1 if a feature is missing or a service would stop",
    )
    .addOption(
      new Option("--mode <mode>", "migration mode to test; defaults to dcos on an unmigrated DC/OS host").choices([
        "dcos",
        "full",
      ]),
    )
    .option("--json", "print JSON")
    .action(async ({ json = false, mode: chosenMode }: { json?: boolean; mode?: MigrationMode }) => {
      requireRoot("test the kernel's features");
      const { config, retired } = readEffectiveSettings(app.files, app.inspectSettings());
      const mode = chosenMode ?? selectDefaultMode(app, config);
      if (chosenMode === undefined && mode === "dcos")
        app.out.note("Testing the DC/OS mode. To test the full mode, add --mode full.");
      const results = preflight(app.kernel, mode, { hasVips: config.l4lb !== "off" });
      // The firewall check uses nftables, so it needs the full mode and a recent kernel (the first result).
      if (mode === "full" && results[0]?.works === true)
        results.push(checkFirewall(app.kernel, config.host_firewall === "on", readRequiredPorts(app, config)));
      const upgrade = await checkUpgrade(app, config, retired);
      const all = [...results, ...upgrade.results];
      show(app.out, json, all, () => [...formatResults(results), ...upgrade.lines]);
      if (all.some(({ works, required }) => required && !works)) app.exitCode = EXIT.bad;
    });
}

/** Returns an empty section unless the last agent on this host had a lower version. */
async function checkUpgrade(
  { files, kernel }: App,
  config: Config,
  retired: Settings["retired"],
): Promise<{ results: readonly CheckResult[]; lines: readonly string[] }> {
  const last = findLastRelease(files, config);
  if (last === undefined || Bun.semver.order(last, VERSION) >= 0) return { results: [], lines: [] };
  // The checks are imported lazily, because they load the code of several features.
  const { UPGRADE_CHECKS } = await import("../../history/previous-release/preflight/checks.ts");
  const results = await assessUpgrade(openUpgradeContext({ config, files, kernel }, last, retired), UPGRADE_CHECKS);
  return { results, lines: ["", `Upgrade from ${last} to ${VERSION}:`, ...formatUpgrade(results)] };
}

function selectDefaultMode({ files }: App, config: Config): MigrationMode {
  const { name } = profileOf(config);
  if (name !== "none") return name;
  // Some migrated hosts have a cluster secret but no recorded mode, and run the full mode.
  return files.stat(DCOS_ROLES) !== undefined && config.cluster_secret_file === "" ? "dcos" : "full";
}

/** In a static cluster, the nodes file sets the tunnel port. */
function readRequiredPorts({ files, out }: App, config: Config): RequiredPorts {
  const ports = { vxlan: config.vxlan_port, gossip: config.gossip_port, dns: config.dns_port };
  if (config.cluster_secret_file !== "" || files.stat(config.nodes_file) === undefined) return ports;
  try {
    return {
      ...ports,
      vxlan: readCluster(config.nodes_file, config.node || hostname(), config).port,
      gossip: undefined,
    };
  } catch (error) {
    out.note(`! ${messageOf(error)}`);
    return ports;
  }
}

/** Lists missing required features first, then missing optional ones, then working ones. */
function formatResults(results: readonly CheckResult[]): Line[] {
  const rank = ({ works, required }: CheckResult) => (works ? 2 : required ? 0 : 1);
  return table([], results.toSorted((a, b) => rank(a) - rank(b)).flatMap(formatResult));
}

function formatResult({ name, works, required, needed, problem, remedy }: CheckResult): Cell[][] {
  if (works) return [[verdict("ok     ", true), `${name}: ${needed}`]];
  const state: Cell = required ? verdict("MISSING", false) : { text: "without", tone: "warning" };
  return [
    [state, `${name}: ${needed}`],
    ["", `  ${problem}`],
    ["", `  ${remedy}`],
  ];
}

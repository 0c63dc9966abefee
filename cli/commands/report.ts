import { hostname } from "node:os";
import { resolve } from "node:path";
import type { Command } from "commander";
import { queryAgent, resolveApiAddress } from "../../agent/cli/api-option.ts";
import { formatCount, show } from "../../agent/cli/output.ts";
import { readEffectiveSettings } from "../../agent/config/effective-settings.ts";
import { withoutPassword } from "../../agent/config/settings-status.ts";
import type { App } from "../../agent/feature.ts";
import { requireRoot } from "../../agent/host/self.ts";
import type { NodeEntry } from "../../agent/http/nodes.ts";
import { readStatus } from "../../agent/status/status-file.ts";
import { type Prefix, tryParsePrefix } from "../../lib/address.ts";
import { NetError, tryOr } from "../../lib/error.ts";
import { COMMIT, VERSION } from "../../lib/version.ts";
import { KEYS } from "../features.ts";
import { collect, formatUnavailable } from "../report/collect.ts";
import { createRedactor } from "../report/redact.ts";
import { formatStatus } from "../status/format.ts";
import { inspectNode } from "./status.ts";

interface Options {
  readonly full?: boolean;
  readonly json?: boolean;
}

const ABOUT = `This archive was created by \`dcos-net report\`. It contains one node's status, kernel state and logs.

Secrets are removed. Hostnames and public addresses are replaced with consistent placeholders (node-1,
public-address-1), unless --full was used. Task names, virtual IP names, private addresses and firewall rules are
not redacted. Review the files before you share them.
`;

export function addReport(program: Command, app: App): void {
  program
    .command("report")
    .description("collect this node's diagnostics into an archive for a bug report, with secrets removed")
    .argument("[file]", "file to create (default: ./dcos-net-report-TIME.tar.gz)")
    .option("--full", "do not redact hostnames and public addresses")
    .option("--json", "print JSON")
    .action((file: string | undefined, options: Options) => report(app, file, options));
}

async function report(app: App, file: string | undefined, { full = false, json = false }: Options): Promise<void> {
  requireRoot("write a report");
  const { config } = readEffectiveSettings(app.files, app.inspectSettings());
  const now = new Date();
  const path = resolve(file ?? `dcos-net-report-${now.toISOString().slice(0, 19).replace(/[:-]/g, "")}.tar.gz`);
  const api = config.api_address === "" ? undefined : resolveApiAddress(app, {});
  const status = await inspectNode(app).then(
    (output) => formatStatus(output, Date.now(), app.features).join("\n"),
    formatUnavailable,
  );
  const pid = tryOr(() => readStatus(app.files, config.run_dir)?.process.pid, undefined);
  const files: Record<string, string> = {
    "about.txt": `${ABOUT}\n${now.toISOString()}, dcos-net ${VERSION}, commit ${COMMIT}\n`,
    "status.txt": `${status}\n`,
    "settings.txt": KEYS.map((key) => `${key}  ${withoutPassword(config[key])}\n`).join(""),
    ...(await collect({ kernel: app.kernel, config, api, pid })),
  };
  const nodes = (await queryAgent(app, {}, "/v1/nodes").catch(() => [])) as readonly NodeEntry[];
  const names = full ? [] : [hostname(), ...nodes.map((node) => node.hostname)];
  const redact = createRedactor({
    names,
    ranges: full ? ALL_ADDRESSES : listInternalRanges(nodes, [config.l4lb_pool]),
  });
  const entries = Object.entries(files).map(([name, text]) => [`dcos-net-report/${name}`, redact(text)] as const);
  const archive = await new Bun.Archive(Object.fromEntries(entries), { compress: "gzip" }).bytes();
  if (!app.files.create(path, archive, 0o600)) {
    throw new NetError("already-exists", {
      tried: `write ${path}`,
      reason: "the file already exists",
      remedy: "choose another name, or remove the file first",
    });
  }
  show(app.out, json, { file: path, bytes: archive.length, entries: entries.length }, ({ bytes }) => [
    `${path}: ${formatCount(entries.length, "file")}, ${Math.ceil(bytes / 1024)} KiB; see about.txt for redaction details`,
  ]);
}

const ALL_ADDRESSES = ["0.0.0.0/0", "::/0"].flatMap((text) => tryParsePrefix(text) ?? []);

/**
 * Lists the cluster's internal ranges. They need no redaction, even if they are public address space, as the DC/OS
 * default 9.0.0.0/8 is.
 */
function listInternalRanges(nodes: readonly NodeEntry[], pools: readonly string[]): Prefix[] {
  const texts = nodes.flatMap(({ subnets = {}, vtep = [] }) => [...Object.values(subnets).flat(), ...vtep]);
  return [...texts, ...pools, "9.0.0.0/8", "11.0.0.0/8", "44.128.0.0/20"].flatMap((text) => tryParsePrefix(text) ?? []);
}

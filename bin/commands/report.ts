import { hostname } from "node:os";
import { resolve } from "node:path";
import type { Command } from "commander";
import type { NodeEntry } from "../../api/nodes.ts";
import { KEYS } from "../../host/config.ts";
import { count, show } from "../../host/output.ts";
import { requireRoot } from "../../host/self.ts";
import { healthOf, readStatus } from "../../host/status-file.ts";
import { type Prefix, tryParsePrefix } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { COMMIT, VERSION } from "../../lib/version.ts";
import type { App } from "../app.ts";
import { collect } from "../report/collect.ts";
import { redactor } from "../report/redact.ts";
import { apiMeant, askAgent } from "./api-option.ts";
import { withoutPassword } from "./config.ts";
import { statusLines } from "./status.ts";

interface Options {
  readonly full?: boolean;
  readonly json?: boolean;
}

const ABOUT = `A report of \`dcos-net report\` on one node: what its agent says, what its kernel has, its logs.

Removed: secrets, names of hosts (node-1, node-2 …) and public addresses (public-address-1 …), each by the same word
everywhere. Not removed: names of tasks and virtual IPs, private addresses, firewall rules. Look it through before you
show it to others.
`;

/** `dcos-net report`: one archive for whoever is to help. */
export function addReport(program: Command, app: App): void {
  program
    .command("report")
    .description("write what is known of this node to one archive for a bug report, without secrets")
    .argument("[file]", "made anew (default: dcos-net-report-TIME.tar.gz here)")
    .option("--full", "keep names of hosts and public addresses")
    .option("--json", "print JSON")
    .action((file: string | undefined, options: Options) => report(app, file, options));
}

async function report(app: App, file: string | undefined, { full = false, json = false }: Options): Promise<void> {
  requireRoot("write a report");
  const { config } = app.judgedSettings();
  const now = new Date();
  const path = resolve(file ?? `dcos-net-report-${now.toISOString().slice(0, 19).replace(/[:-]/g, "")}.tar.gz`);
  const api = config.api_address === "" ? undefined : apiMeant(app, {});
  const status = readStatus(app.files, config.run_dir);
  const files: Record<string, string> = {
    "about.txt": `${ABOUT}\n${now.toISOString()}, dcos-net ${VERSION}, commit ${COMMIT}\n`,
    "status.txt": `${statusLines({ ...healthOf(status, config.run_dir), agent: status }, now.getTime()).join("\n")}\n`,
    "settings.txt": KEYS.map((key) => `${key}  ${withoutPassword(config[key])}\n`).join(""),
    ...(await collect({ kernel: app.kernel, config, api, status })),
  };
  const nodes = (await askAgent(app, {}, "/v1/nodes").catch(() => [])) as readonly NodeEntry[];
  const names = full ? [] : [hostname(), ...nodes.map((node) => node.hostname)];
  const clean = redactor({ names, ranges: full ? EVERYTHING : rangesOf(nodes, [config.l4lb_pool]) });
  const entries = Object.entries(files).map(([name, text]) => [`dcos-net-report/${name}`, clean(text)] as const);
  const archive = await new Bun.Archive(Object.fromEntries(entries), { compress: "gzip" }).bytes();
  if (!app.files.create(path, archive, 0o600)) {
    throw new NetError("already-exists", {
      tried: `write ${path}`,
      said: "there is such a file",
      remedy: "give another name, or remove it first",
    });
  }
  show(app.out, json, { file: path, bytes: archive.length, entries: entries.length }, ({ bytes }) => [
    `${path}: ${count(entries.length, "file")}, ${Math.ceil(bytes / 1024)} KiB; about.txt says what was removed`,
  ]);
}

const EVERYTHING = ["0.0.0.0/0", "::/0"].flatMap((text) => tryParsePrefix(text) ?? []);

/** What the cluster itself uses says nothing of anybody, though it may not be private: DC/OS' 9.0.0.0/8. */
function rangesOf(nodes: readonly NodeEntry[], pools: readonly string[]): Prefix[] {
  const texts = nodes.flatMap(({ subnets = {}, vtep = [] }) => [...Object.values(subnets).flat(), ...vtep]);
  return [...texts, ...pools, "9.0.0.0/8", "11.0.0.0/8", "44.128.0.0/20"].flatMap((text) => tryParsePrefix(text) ?? []);
}

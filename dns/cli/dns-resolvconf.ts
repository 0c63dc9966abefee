import { resolve } from "node:path";
import type { Command } from "commander";
import { listResources } from "../../agent/cleanup/feature-resources.ts";
import { cleanUp, formatCleanupSteps, isClean } from "../../agent/cleanup/resource.ts";
import { EXIT } from "../../agent/cli/app.ts";
import { createDaemonLog } from "../../agent/cli/daemon.ts";
import { show } from "../../agent/cli/output.ts";
import { readTolerantConfig } from "../../agent/cli/tolerant-config.ts";
import type { App } from "../../agent/feature.ts";
import { requireRoot } from "../../agent/host/self.ts";
import { systemClock } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import { formatScopedIp } from "../../lib/net/endpoint.ts";
import { HostZonePlanner } from "../agent/host-zones.ts";
import { restoreResolvConf } from "../agent/resolv-conf.ts";
import { removeDropIn } from "../agent/resolved-drop-in.ts";
import { dnsResources } from "../agent/resources.ts";
import { createLocalCheck, decideTakeover } from "../agent/takeover.ts";
import { listOwnAddresses, readOriginalServers } from "../host-upstreams.ts";
import { parseResolvConf, renderResolvConf } from "../resolv-conf.ts";
import { DEFAULT_RESOLV_CONF, ResolvConfFile } from "../resolv-conf-file.ts";
import { type DnsSettings, parseDnsSettings } from "../settings.ts";

interface Options {
  readonly file?: string;
  readonly apply?: boolean;
  readonly restore?: boolean;
  readonly json?: boolean;
}

/** Display text for values of the JSON field `did`, which are part of the API. */
const ACTION_TEXTS: Readonly<Record<string, string>> = {
  "was so already": "the file was already up to date",
  "left alone, it isn't ours": "the file was not changed, because dcos-net does not manage it",
};

/** Registers `dns resolvconf` and `dns remove`, which manage the host's DNS configuration. */
export function addDnsHost(dns: Command, app: App): void {
  dns
    .command("resolvconf")
    .description("preview, apply or undo the change that points resolv.conf at this node's DNS server")
    .option("--apply", "back up resolv.conf and write the new version")
    .option("--restore", "restore the original file")
    .option(
      "--file <file>",
      `path to resolv.conf (default: the dns_resolv_conf setting, or else ${DEFAULT_RESOLV_CONF})`,
    )
    .option("--json", "print JSON")
    .addHelpText(
      "after",
      `
If dns_resolv_conf is set, the agent manages the file automatically. If resolv.conf is a symbolic
link into /run, --apply replaces the link with a regular file, and --restore recreates the link.
If the link points to a file elsewhere, --apply keeps the link and rewrites that file.`,
    )
    .action((options: Options, self: Command) => {
      if (options.apply === true && options.restore === true) self.error("error: specify either --apply or --restore");
      return runResolvConf(app, options);
    });
  dns
    .command("remove")
    .description("remove the DNS server's addresses and rules, and restore resolv.conf")
    .option("--json", "print JSON")
    .addHelpText("after", "\nStop the agent first, or it will recreate the resources.")
    .action(({ json = false }: { json?: boolean }) => remove(app, json));
}

async function runResolvConf(app: App, options: Options): Promise<void> {
  const settings = parseDnsSettings(options.restore === true ? readTolerantConfig(app) : app.settings().config);
  const path = resolve(options.file ?? settings.resolvConf.path);
  const paths = { ...settings.resolvConf, path };
  const file = new ResolvConfFile(paths);
  let did = "nothing";
  if (options.apply === true || options.restore === true) requireRoot("change resolv.conf");
  if (options.apply === true && !file.isManaged())
    await requireWorkingUpstreams(app, file, { ...settings, resolvConf: { ...paths, isEnabled: true } });
  if (options.apply === true) did = file.apply(renderDesiredFile(file, settings)) ? "applied" : "was so already";
  if (options.restore === true) did = (await restoreResolvConf(paths)) ? "restored" : "left alone, it isn't ours";
  if (options.restore === true && path === DEFAULT_RESOLV_CONF) await removeDropIn(app.files);
  const output = {
    file: path,
    own: file.isOwn(),
    did,
    servers: parseResolvConf(file.text() ?? "").servers,
    upstreams: readOriginalServers({ ...settings, resolvConf: paths }).map(formatScopedIp),
    wanted: renderDesiredFile(file, settings),
  };
  show(app.out, options.json === true, output, ({ own, servers, upstreams, wanted: text }) => [
    `${path} ${own ? "points to this node's DNS server" : "is not managed by dcos-net"}: ${servers.join(" ") || "no name server"}`,
    ...(did === "nothing" ? [] : [ACTION_TEXTS[did] ?? did]),
    `upstream resolvers: ${upstreams.join(" ") || "none listed in the original file"}`,
    ...(did === "nothing" && !own ? ["--apply would write:", ...text.trimEnd().split("\n")] : []),
  ]);
}

async function requireWorkingUpstreams(app: App, file: ResolvConfFile, settings: DnsSettings): Promise<void> {
  const conf = file.before();
  const check = createLocalCheck(systemClock);
  const planned = new HostZonePlanner(app.kernel).plan(conf, settings);
  const own = listOwnAddresses(settings);
  const { reason } = await decideTakeover({
    conf,
    planned,
    own,
    saved: undefined,
    checkAsServer: check,
    checkAsHost: check,
  });
  if (reason !== undefined) throw new NetError("conflict", { tried: `replace ${settings.resolvConf.path}`, reason });
}

function renderDesiredFile(file: ResolvConfFile, { addresses, listen, search }: DnsSettings): string {
  const servers = addresses.length > 0 ? addresses : listen.map(({ ip }) => ip);
  return renderResolvConf({ servers, search, before: file.before() });
}

async function remove(app: App, json: boolean): Promise<void> {
  requireRoot("remove the DNS server's addresses and rules");
  const { kernel, files } = app;
  const config = readTolerantConfig(app);
  const host = { config, kernel, files };
  const options = { dryRun: false, force: false };
  const steps = await cleanUp(dnsResources(host), options);
  // A crashed DNS process has left its redirects in the containers.
  const shortNames = app.features.filter(({ name }) => name === "short-names");
  steps.push(...(await cleanUp(await listResources(shortNames, host, createDaemonLog(config, "dns")), options)));
  show(app.out, json, steps, formatCleanupSteps);
  if (!isClean(steps)) app.exitCode = EXIT.bad;
}

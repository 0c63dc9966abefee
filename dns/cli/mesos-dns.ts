import { type Command, Option } from "commander";
import { UsageError } from "../../agent/cli/checked.ts";
import { createDaemonLog, waitForShutdownSignal } from "../../agent/cli/daemon.ts";
import { parseNetworkPool } from "../../agent/config/kinds.ts";
import type { App } from "../../agent/feature.ts";
import { contains, formatIp, type Prefix, tryParseIp } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import { findDuplicateKeys } from "../../lib/formats/document.ts";
import type { Log } from "../../lib/log.ts";
import type { Files } from "../../lib/storage/files.ts";
import { readTextFile } from "../../lib/storage/text-file.ts";
import { MesosDns } from "../agent/mesos-dns.ts";
import { tryParseUpstream } from "../endpoint.ts";
import { TABLE_BYTES } from "../fast/layout.ts";
import type { Forwarder } from "../forward/forwarder.ts";
import { readHostResolvers, startForwarder } from "../forwarding.ts";
import { getListenEndpoints, type MesosDnsConfig, readMesosDnsConfig } from "../mesos/config.ts";
import { listLocalClients } from "../mesos/local-clients.ts";
import type { SourceRule } from "../mesos/records.ts";
import { withoutWildcards } from "../mesos/zone.ts";
import { parseName } from "../name.ts";
import { DnsServer, type DnsServerOptions } from "../server.ts";
import { CACHE_BYTES, defaultWorkers } from "../settings.ts";
import { Zones } from "../zones.ts";

interface Options {
  readonly ipSourceRule: SourceRule;
}

export function addMesosDns(program: Command, app: App): void {
  program
    .command("mesos-dns")
    .description("run a Mesos-DNS replacement with the same configuration file, records and HTTP API")
    .addOption(
      new Option("--ip-source-rule <rule>", "how to select a task's addresses from IPSources")
        .choices(["first", "together"])
        .default("first"),
    )
    .addHelpText(
      "after",
      `
This command requires --config, which must point to a Mesos-DNS configuration file.
The rule "first" uses the first entry of IPSources that has an address. The rule "together" uses
the first IPv4 address and the first IPv6 address across all entries, as DC/OS does.
Other names are forwarded only for this host, Mesos hosts, tasks and the setting lan_clients.
The server logs JSON lines to standard output and stops on SIGTERM or SIGINT.`,
    )
    .action((options: Options) => run(app, options));
}

async function run(app: App, { ipSourceRule }: Options): Promise<void> {
  const file = app.configFile;
  if (file === undefined) {
    const reason = "a Mesos-DNS configuration file is required";
    throw new UsageError("invalid", {
      tried: "start the Mesos-DNS replacement",
      reason,
      remedy: "specify the file with --config FILE",
    });
  }
  // The --config file is in Mesos-DNS format, so load the dcos-net settings from their default location.
  app.configFile = undefined;
  const settings = app.settings().config;
  const log = createDaemonLog(settings, "mesos-dns");
  const config = readConfigFile(file, log);
  const forwarder = createForwarder(config, app.files, log);
  if (!config.SetTruncateBit) log.warn("SetTruncateBit is not heeded: an answer that was cut always says so");
  let server: DnsServer | undefined;
  let subnets: readonly Prefix[] = [];
  const mayForward = (client: string): boolean => {
    const ip = tryParseIp(client);
    return ip !== undefined && (mesosDns.isMember(formatIp(ip)) || subnets.some((subnet) => contains(subnet, ip)));
  };
  const mesosDns = new MesosDns({
    clock: systemClock,
    config,
    sourceRule: ipSourceRule,
    files: app.files,
    log,
    onName: (name, records) => void zones.put(`mesos/${name}`, records),
    onRead: () => {
      if (forwarder) subnets = [...listLocalClients(app.kernel), ...(parseNetworkPool(settings.lan_clients) ?? [])];
      server?.publish();
      // Like Mesos-DNS, do not listen until the records are loaded.
      if (config.DnsOn) server ??= startServer(config, { zones, forward: forwarder, mayForward, log });
    },
  });
  const zones = new Zones([mesosDns.zone]);
  mesosDns.start();
  await waitForShutdownSignal();
  await mesosDns.stop();
  await server?.stop();
  forwarder?.stop();
}

function readConfigFile(file: string, log: Log): MesosDnsConfig {
  const content = readTextFile(file);
  if (content === undefined) {
    const remedy = "specify the Mesos-DNS configuration file with --config";
    throw new NetError("not-found", { tried: `read ${file}`, reason: "the file does not exist", remedy });
  }
  const config = readMesosDnsConfig(content, file, Math.floor(Date.now() / 1000));
  for (const problem of findDuplicateKeys(content, file)) log.warn("odd configuration", { problem });
  return config;
}

/** Starts a forwarder for external names. Returns undefined if `DnsOn` or `ExternalOn` is false. */
function createForwarder(config: MesosDnsConfig, files: Files, log: Log): Forwarder | undefined {
  if (!config.DnsOn || !config.ExternalOn) return undefined;
  const listen = getListenEndpoints(config);
  const resolvers = config.Resolvers.flatMap((text) => tryParseUpstream(text) ?? []);
  const defaultUpstreams = resolvers.length > 0 ? resolvers : readHostResolvers(files, listen);
  const zones = Object.entries(config.ZoneResolvers).map(([zone, list]) => ({
    zone: parseName(zone) ?? "",
    upstreams: list.flatMap((text) => tryParseUpstream(text) ?? []),
  }));
  return startForwarder({
    zones: [...zones, { zone: "", upstreams: defaultUpstreams }],
    listen,
    cacheBytes: CACHE_BYTES,
    log,
  });
}

function startServer(
  config: MesosDnsConfig,
  options: Pick<DnsServerOptions, "zones" | "forward" | "mayForward" | "log">,
): DnsServer {
  return new DnsServer({
    ...options,
    listen: getListenEndpoints(config),
    authority: { aliases: [], rewrite: withoutWildcards },
    workers: defaultWorkers(),
    tableBytes: TABLE_BYTES,
    clock: systemClock,
  });
}

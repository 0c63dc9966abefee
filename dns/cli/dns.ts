import { hostname } from "node:os";
import { resolve } from "node:path";
import { type Command, InvalidArgumentError } from "commander";
import { integerInRange, repeatable, withUsageErrors } from "../../agent/cli/checked.ts";
import { createDaemonLog, waitForShutdownSignal } from "../../agent/cli/daemon.ts";
import type { App } from "../../agent/feature.ts";
import { bootId } from "../../agent/host/process.ts";
import { createTaskView } from "../../cluster/static/task-view.ts";
import { formatIp, parseIp, tryParseIp } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import type { Log } from "../../lib/log.ts";
import { listHostAddresses } from "../agent/own-addresses.ts";
import { tryParseUpstream } from "../endpoint.ts";
import { TABLE_BYTES } from "../fast/layout.ts";
import type { Forwarder } from "../forward/forwarder.ts";
import { type ForwardZone, tryParseForwardZone } from "../forward/route.ts";
import { startForwarder } from "../forwarding.ts";
import { DCOS_RANGES, Names } from "../names.ts";
import { buildDomainAliases } from "../naming.ts";
import { DnsServer, type Endpoint } from "../server.ts";
import { defaultWorkers } from "../settings.ts";
import { addDnsFailover } from "./dns-failover.ts";
import { addDnsNames } from "./dns-names.ts";
import { addDnsQueries } from "./dns-query.ts";
import { addDnsHost } from "./dns-resolvconf.ts";

interface Options {
  readonly listen: readonly Endpoint[];
  readonly tasks: string;
  readonly node?: string;
  readonly address?: readonly string[];
  readonly upstream?: readonly Endpoint[];
  readonly forward?: readonly ForwardZone[];
  readonly cache: number;
  readonly workers: number;
}

export function addDns(program: Command, app: App): void {
  const dns = program.command("dns").description("query and manage the DNS server");
  dns
    .command("serve")
    .description("run a standalone DNS server for a directory of task files")
    .requiredOption("--listen <ip:port>", "UDP and TCP listen address; repeatable", repeatable(parseEndpoint))
    .requiredOption("--tasks <dir>", "directory of YAML and JSON task files")
    .option("--node <name>", "name of this node (default: the hostname)")
    .option(
      "--address <ip>",
      "address of this node; repeatable (default: the host's addresses)",
      repeatable(parseAddress),
    )
    .option("--upstream <ip[:port]>", "upstream resolver for external names; repeatable", repeatable(parseUpstream))
    .option(
      "--forward <zone=ip[:port],...>",
      "upstream resolvers for one zone; repeatable",
      repeatable(parseForwardZone),
    )
    .option("--cache <MiB>", "cache size for upstream responses", integerInRange(0, 65_536), 64)
    .option("--workers <n>", "number of UDP worker threads", integerInRange(1, 64), defaultWorkers())
    .addHelpText(
      "after",
      `
The server logs JSON lines to standard output and stops on SIGTERM or SIGINT.`,
    )
    .action((options: Options) => serve(app, options));
  addDnsQueries(dns, app);
  addDnsNames(dns, app);
  addDnsHost(dns, app);
  addDnsFailover(dns, app);
}

async function serve(app: App, options: Options): Promise<void> {
  const log = createDaemonLog(app.settings().config, "dns");
  const forwarder = createForwarder(options, log);
  const node = options.node ?? hostname();
  const hostAddresses = listHostAddresses();
  const addresses = options.address ?? (hostAddresses.length > 0 ? hostAddresses : ["127.0.0.1"]);
  const names = new Names({ node, publicAddresses: [], custom: [], ranges: DCOS_RANGES, forwarded: [], zones: [] });
  const { view, stop } = createTaskView({
    directory: resolve(options.tasks),
    node,
    addresses,
    bootId: bootId(),
    files: app.files,
    log,
    clock: systemClock,
  });
  names.begin(view.snapshot());
  const server = new DnsServer({
    listen: options.listen,
    zones: names.zones,
    authority: { aliases: buildDomainAliases() },
    forward: forwarder,
    workers: options.workers,
    tableBytes: TABLE_BYTES,
    clock: systemClock,
    log,
  });
  view.subscribe((delta, snapshot) => {
    names.change(delta, snapshot);
    server.publish();
  });
  await waitForShutdownSignal();
  await stop();
  await server.stop();
  forwarder?.stop();
}

function createForwarder({ upstream, forward, cache, listen }: Options, log: Log): Forwarder | undefined {
  const defaultZone = upstream === undefined ? [] : [{ zone: "", upstreams: upstream }];
  const zones = [...(forward ?? []), ...defaultZone];
  return zones.length === 0 ? undefined : startForwarder({ zones, listen, cacheBytes: cache << 20, log });
}

/** Parses `10.1.0.5:53` or `[fd01::5]:53`. */
export function parseEndpoint(text: string): Endpoint {
  const [, ipv6Text, ipv4Text, digits] = /^(?:\[([^\]]+)\]|([^:]+)):(\d{1,5})$/.exec(text) ?? [];
  const ip = tryParseIp(ipv6Text ?? ipv4Text ?? "");
  const port = Number(digits);
  if (ip === undefined || (ipv6Text !== undefined) !== (ip.family === 6) || port > 65_535)
    throw new InvalidArgumentError("expected <IPv4>:<port> or [<IPv6>]:<port>");
  return { ip, port };
}

const parseAddress = withUsageErrors((text: string) => formatIp(parseIp(text)));

/** Parses `10.0.0.1:53`. The port defaults to 53. */
function parseUpstream(text: string): Endpoint {
  const upstream = tryParseUpstream(text);
  if (upstream !== undefined) return upstream;
  throw new InvalidArgumentError("expected <IP>, <IPv4>:<port> or [<IPv6>]:<port>");
}

function parseForwardZone(text: string): ForwardZone {
  const zone = tryParseForwardZone(text);
  if (zone !== undefined) return zone;
  throw new InvalidArgumentError("expected <zone>=<upstream>[,<upstream>...]");
}

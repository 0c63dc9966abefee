import { type Command, Option } from "commander";
import { queryAgent, queryAgentPages, withApi } from "../../agent/cli/api-option.ts";
import { UsageError } from "../../agent/cli/checked.ts";
import { findReplicas, ignoreUnlessMisspelled } from "../../agent/cli/workloads.ts";
import type { App } from "../../agent/feature.ts";
import type { TaskEntry, TaskPage } from "../../agent/http/tasks.ts";
import { readStatus } from "../../agent/status/status-file.ts";
import type { VipTraceBody } from "../../l4lb/api/vip-trace.ts";
import { listServiceVips } from "../../l4lb/cli/workload-vips.ts";
import { tryParseIp } from "../../lib/address.ts";
import { ignoreNetError } from "../../lib/error.ts";
import { formatCount } from "../../lib/text/count.ts";
import { measureRequest } from "../trace/answer.ts";
import { addClaimHops } from "../trace/claims.ts";
import { fetchTraceContext, type TraceContext } from "../trace/context.ts";
import { type Destination, type Search, traceDestination } from "../trace/destination.ts";
import type { Hop } from "../trace/hop.ts";
import { NameTracer } from "../trace/name.ts";
import type { TraceOrigin } from "../trace/origin.ts";
import { showHops } from "../trace/output.ts";
import { traceProxy } from "../trace/proxy.ts";
import { explainBindError } from "../trace/source-ports.ts";
import { fetchVipTrace, isRuledOut, traceNamedVip, traceVipBackends } from "../trace/vip.ts";
import { type OriginOptions, openOrigin } from "./origin.ts";
import { addTraceL7 } from "./trace-l7.ts";

interface Options extends OriginOptions {
  readonly protocol?: "tcp" | "udp";
}

interface TracedVip {
  readonly name: string;
  readonly body: VipTraceBody;
}

export const FROM_HELP =
  "from a container on this node: a name, ID or address from `dcos-net ps`, a PID or a network namespace path";

export function addTrace(program: Command, app: App): void {
  const trace = withApi(program.command("trace"))
    .description("trace the path to a container, task, virtual IP, node, address or URL; exits 1 if a hop fails")
    .argument(
      "[destination]",
      "destination with an optional port, such as web.shop, 10.240.1.7:80 or 10.240.1.7:53/udp",
    )
    .option("--from <container>", `trace ${FROM_HELP}`)
    .action(async (selector: string | undefined, options: Options) => {
      if (selector === undefined) trace.help({ error: true });
      else await runTrace(app, options, selector);
    });
  withApi(trace.command("vip"))
    .description("trace a virtual IP from its labels to its backends; exits 1 if a hop fails")
    .argument("<name>", "NAME[:PORT], ADDRESS[:PORT] or a service; the suffix .l4lb.thisdcos.directory is optional")
    .option("--from <container>", `trace ${FROM_HELP}`)
    .addOption(new Option("--protocol <protocol>", "filter by protocol").choices(["tcp", "udp"]))
    .action((name: string, _: object, command: Command) => {
      // The parent command defines the same options, so commander stores their values there.
      return runVipTrace(app, command.optsWithGlobals<Options>(), name);
    });
  addTraceL7(trace, app);
  // The underscore keeps this internal command from hiding a destination of the same name.
  trace
    .command("_request <url> <address>", { hidden: true })
    .description("request a URL from an address; runs automatically")
    .option("--json", "print errors as JSON")
    .action(async (url: string, address: string) => {
      app.out.line(JSON.stringify(await measureRequest(new URL(url), address)));
    });
}

async function runTrace(app: App, options: Options, selector: string): Promise<void> {
  using origin = await openOrigin(app, options);
  const destination = parseDestination(selector);
  const context = await fetchTraceContext(app, options);
  let tasks: Promise<TaskEntry[]> | undefined = context.hasAgent ? undefined : Promise.resolve([]);
  const listTasks = () => {
    tasks ??= queryAgentPages<TaskPage, TaskEntry>(app, options, "/v1/tasks", { all: "true" }, (page) => page.tasks);
    return tasks;
  };
  const findWorkloads = async (name: string) =>
    context.hasAgent ? findReplicas(app, options, name).catch(ignoreUnlessMisspelled) : [];
  const search: Search = {
    context,
    origin,
    destination,
    listTasks,
    findWorkloads,
  };
  const hops = await traceDestination(search).catch((error: unknown) => explainBindError(context, origin, error));
  const url = destination.url === undefined ? undefined : new URL(destination.url);
  const probed = [...(url === undefined ? [] : traceProxy(origin, url)), ...hops];
  const claimed = { ...destination, path: url?.pathname };
  const all = context.hasAgent ? await addClaimHops(app, options, claimed, probed, context.missing) : probed;
  showHops(app, options.json === true, all, context.missing, noteFlowCache(app, context, origin));
}

async function runVipTrace(app: App, options: Options, selector: string): Promise<void> {
  using origin = await openOrigin(app, options);
  const { endpoint, protocol = options.protocol } = splitProtocol(selector);
  const { name, port } = splitPort(endpoint);
  const vips = await fetchVipTraces(app, options, name, port, protocol);
  const isStrict = vips.some((vip) => vip.name !== name);
  const claimed = { host: name, port: port === undefined ? undefined : Number(port), kind: "vip", isStrict } as const;
  const finish = async (hops: readonly Hop[], missing: Set<string>, notes: readonly string[] = []) =>
    showHops(app, options.json === true, await addClaimHops(app, options, claimed, hops, missing), missing, notes);
  if (vips.every(({ body }) => isRuledOut(body.hops)))
    return finish(
      vips.flatMap(({ body }) => body.hops),
      new Set(),
    );
  const context = await fetchTraceContext(app, options);
  const probe = async ({ name: host, body }: TracedVip) =>
    origin.isContainer && tryParseIp(host) === undefined
      ? traceNamedVip(context, origin, body, await NameTracer.open(context, origin))
      : traceVipBackends(context, origin, body);
  const hops: Hop[] = [];
  for (const vip of vips)
    hops.push(...(await probe(vip).catch((error: unknown) => explainBindError(context, origin, error))));
  await finish(hops, context.missing, noteFlowCache(app, context, origin));
}

/** Traces the virtual IP that has this name, or else those in the labels of the service that has it. */
async function fetchVipTraces(
  app: App,
  options: Options,
  word: string,
  port: string | undefined,
  protocol: Options["protocol"],
): Promise<TracedVip[]> {
  const fetch = async (name: string, wanted: number | string | undefined): Promise<TracedVip> => ({
    name,
    body: await fetchVipTrace((path) => queryAgent(app, options, path), { name, port: wanted, protocol }),
  });
  const named = await fetch(word, port);
  if (named.body.services.length > 0) return [named];
  const replicas = (await findReplicas(app, options, word).catch(ignoreNetError)) ?? [];
  const declared = listServiceVips(replicas).filter((vip) => Number(port ?? vip.port) === vip.port);
  return declared.length === 0 ? [named] : Promise.all(declared.map((vip) => fetch(vip.name, vip.port)));
}

/** Parses a destination such as `https://example.org/`, `web.shop:80` or `10.240.1.7`. */
function parseDestination(text: string): Destination {
  const url = /^https?:\/\//.test(text) ? URL.parse(text) : null;
  if (url !== null) {
    const port = url.port === "" ? (url.protocol === "https:" ? 443 : 80) : Number(url.port);
    return { host: url.hostname.replace(/^\[|\]$/g, ""), port, protocol: "tcp", url: url.href };
  }
  const { endpoint, protocol } = splitProtocol(text);
  const { name, port } = splitPort(endpoint);
  if (name === "" || /:\/\/|:\d+\//.test(name) || Number(port ?? 1) < 1 || Number(port ?? 1) > 65_535) {
    throw new UsageError("invalid", {
      tried: `trace ${JSON.stringify(text.slice(0, 100))}`,
      reason:
        "expected a name or an address with an optional port from 1 to 65535 and an optional /tcp or /udp, or an HTTP or HTTPS URL",
    });
  }
  return { host: name, port: port === undefined ? undefined : Number(port), protocol, url: undefined };
}

/** Splits off the suffix `/tcp` or `/udp`, which must follow a port. */
function splitProtocol(text: string): { readonly endpoint: string; readonly protocol: Options["protocol"] } {
  const [, endpoint = text, protocol] = /^(.*:\d+)\/(tcp|udp)$/.exec(text) ?? [];
  return { endpoint, protocol: protocol as Options["protocol"] };
}

/** Splits `NAME[:PORT]`. An IPv6 address without brackets is treated as having no port. */
export function splitPort(text: string): { readonly name: string; readonly port: string | undefined } {
  const [, bracketed, digits] = /^\[(.+)\](?::(\d+))?$/.exec(text) ?? [];
  if (bracketed !== undefined) return { name: bracketed, port: digits };
  if (tryParseIp(text) !== undefined) return { name: text, port: undefined };
  const [, name = text, port] = /^(.*):(\d+)$/.exec(text) ?? [];
  return { name, port };
}

/** A probe never takes the path of a cached connection. Edges need no note, because they repeat the probe's verdict. */
function noteFlowCache({ files }: App, { hasAgent, config }: TraceContext, origin: TraceOrigin): string[] {
  const cache = hasAgent && origin.isContainer ? readStatus(files, config.run_dir)?.flowCache : undefined;
  if (cache === undefined || cache.connections === 0) return [];
  return [
    `the probes do not test the flow cache (${formatCount(cache.connections, "busy connection")}); to rule it out, set flow_cache to off`,
  ];
}

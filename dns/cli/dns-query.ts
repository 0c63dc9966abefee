import type { Command } from "commander";
import { type ApiOptions, queryAgent, withApi } from "../../agent/cli/api-option.ts";
import { EXIT } from "../../agent/cli/app.ts";
import { formatAge, formatCount, type Line, show, table } from "../../agent/cli/output.ts";
import { fetchMatches } from "../../agent/cli/workloads.ts";
import type { App } from "../../agent/feature.ts";
import { formatService } from "../../inventory/workload.ts";
import { formatList } from "../../lib/log.ts";
import { escapeControls } from "../../lib/text/controls.ts";
import { quoteWord } from "../../lib/text/shell.ts";
import type { OriginEntry, QueryBody, TracedEntry, ZonesBody } from "../api/dns.ts";
import type { ForwardExplanation } from "../forward/forwarder.ts";
import type { UpstreamStatus } from "../forward/upstream.ts";

/** Registers `dns query` and `dns zones`. */
export function addDnsQueries(dns: Command, app: App): void {
  withApi(dns.command("query"))
    .description("look up a name and show the source of each record; exits 1 if the name or type does not exist")
    .argument("<name>", "DNS name")
    .argument("[type]", "record type, such as A, AAAA, SRV, PTR or ANY", "A")
    .action((name: string, type: string, options: ApiOptions) => query(app, name, type, options));
  withApi(dns.command("zones"))
    .description("list this node's zones, listen addresses and upstream resolvers")
    .action((options: ApiOptions) => zones(app, options));
}

async function query(app: App, name: string, type: string, options: ApiOptions): Promise<void> {
  const queried = new URLSearchParams({ name, type });
  const body = (await queryAgent(app, options, `/v1/dns/query?${queried}`)) as QueryBody;
  show(app.out, options.json === true, body, formatQuery);
  if (body.zone === undefined && options.json !== true) await noteFullNames(app, name, options);
  if (body.records.length === 0 && body.forwarded === undefined) app.exitCode = EXIT.bad;
}

/** The names that `ps` prints are not DNS names. */
async function noteFullNames(app: App, name: string, options: ApiOptions): Promise<void> {
  const services = [...new Set((await fetchMatches(app, options, name)).map(formatService))];
  const commands = services.map((service) => `\`dcos-net inspect ${quoteWord(service)}\``);
  if (commands.length > 0)
    app.out.note(escapeControls(`To list the DNS names of this service, run ${formatList(commands)}.`));
  else if (!name.includes(".")) app.out.note("To list a container's full names, run `dcos-net inspect NAME`.");
}

function formatQuery({ asked: queried, name, type, status, zone, records, reason, forwarded }: QueryBody): Line[] {
  return [
    `${queried} ${type}: ${status}${reason === undefined ? "" : `, ${reason}`}`,
    ...(name === queried ? [] : [`  is an alias for ${name}`]),
    ...(zone === undefined ? ["  not in a local zone"] : [`  in zone ${zone}`]),
    ...records.flatMap(formatRecord),
    ...(forwarded === undefined ? [] : formatForwarding(forwarded)),
  ];
}

function formatForwarding({ zone, kept: cachedResponse, upstreams }: ForwardExplanation): Line[] {
  const state = cachedResponse?.expired === true ? "expired, served only if no upstream responds" : "cached";
  return [
    `  forwarded to the upstreams for zone ${zone === "" ? "." : zone}`,
    cachedResponse === undefined
      ? "  no cached answer"
      : `  ${cachedResponse.from} answered ${formatAge(cachedResponse.ageSeconds * 1000)} ago, TTL ${cachedResponse.lifetimeSeconds} s; ${state}`,
    ...formatUpstreams(upstreams),
  ];
}

function formatUpstreams(upstreams: readonly UpstreamStatus[]): Line[] {
  const rows = upstreams.map(({ upstream, health, latencyMs, asked: queried, answered, lastFailure }) => [
    upstream,
    health,
    latencyMs === undefined ? "" : `${latencyMs.toFixed(1)} ms`,
    String(queried),
    String(answered),
    lastFailure ?? "",
  ]);
  return table(["UPSTREAM", "HEALTH", "LATENCY", "QUERIES", "ANSWERS", "LAST FAILURE"], rows, {
    indent: 2,
    right: ["LATENCY", "QUERIES", "ANSWERS"],
    optional: ["QUERIES", "ANSWERS"],
  });
}

function formatRecord({ name, type, ttl, data, origins, originCount }: TracedEntry): string[] {
  const more = originCount - origins.length;
  return [
    `${name}  ${ttl}  ${type}  ${data}`,
    ...origins.map((origin) => `  ${formatOrigin(origin)}`),
    ...(originCount === 0 ? ["  defined by the zone"] : []),
    ...(more > 0 ? [`  and ${formatCount(more, "more source")}`] : []),
  ];
}

function formatOrigin({ rule, form, of, fact }: OriginEntry): string {
  const description = `by rule ${rule} (${form}) from ${of}`;
  return fact === undefined
    ? description
    : `${description}: ${fact.kind} fact from ${fact.ownerName}, ${formatAge(fact.age * 1000)} old`;
}

async function zones(app: App, options: ApiOptions): Promise<void> {
  const body = (await queryAgent(app, options, "/v1/dns/zones")) as ZonesBody;
  show(app.out, options.json === true, body, formatZones);
  if (body.waiting.length + body.problems.length > 0) app.exitCode = EXIT.bad;
}

function formatZones({ zones: list, aliases, listening, waiting, problems, ...server }: ZonesBody): Line[] {
  const rows = list.map(({ zone, names, records }) => [zone, String(names), String(records)]);
  return [
    ...problems.map((problem) => `! ${problem}`),
    ...waiting.map((endpoint) => `! not yet listening on ${endpoint}`),
    `listening on ${listening.join(", ") || "nothing"}, ${formatCount(server.workers, "worker")}`,
    `${formatCount(server.fastNames, "name")} on the fast path, ${server.fastAnswers} queries answered`,
    ...table(["ZONE", "NAMES", "RECORDS"], rows, { right: ["NAMES", "RECORDS"] }),
    ...aliases.map(({ from, to }) => `${from} is an alias for ${to}`),
    ...server.forwarding.zones.flatMap(({ zone, upstreams }) => [
      `upstreams for ${zone === "" ? "all other zones" : zone}:${upstreams.length === 0 ? " none" : ""}`,
      ...(upstreams.length === 0 ? [] : formatUpstreams(upstreams)),
    ]),
  ];
}

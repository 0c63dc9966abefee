import type { Command } from "commander";
import { type ApiOptions, queryAgent, withApi } from "../../agent/cli/api-option.ts";
import type { App } from "../../agent/feature.ts";
import { shortenId } from "../../inventory/workload.ts";
import { tryConnect } from "../../l7lb/connect-errors.ts";
import { endpointOf } from "../../l7lb/pool.ts";
import type { L7Trace } from "../../l7lb/trace.ts";
import { parseIp } from "../../lib/address.ts";
import { NODE_PEER_HINT } from "../../lib/text/policies.ts";
import { nameBalancerPort } from "../rules/firewall.ts";
import { probeHttp } from "../trace/answer.ts";
import { addClaimHops } from "../trace/claims.ts";
import { explainConnection } from "../trace/connect.ts";
import { fetchTraceContext, type TraceContext, takeFirst } from "../trace/context.ts";
import type { Hop } from "../trace/hop.ts";
import { createHostOrigin, type TraceOrigin } from "../trace/origin.ts";
import { showHops } from "../trace/output.ts";
import { connect } from "../trace/probe.ts";

const MAX_PROBED_TASKS = 50;

export function addTraceL7(trace: Command, app: App): void {
  withApi(trace.command("l7"))
    .description("trace a request through this node's load balancer to its tasks; exits 1 if a hop fails")
    .argument("<url>", "request URL, such as https://shop.example/cart")
    .action((url: string, _: object, command: Command) => {
      // The parent command defines the same options, so commander stores their values there.
      return traceL7(app, url, command.optsWithGlobals<ApiOptions>());
    });
}

async function traceL7(app: App, url: string, options: ApiOptions): Promise<void> {
  const query = new URLSearchParams({ url });
  const { hops, servers, address } = (await queryAgent(app, options, `/v1/l7/trace?${query}`)) as L7Trace;
  const fullUrl = /^https?:\/\//.test(url) ? url : `http://${url}`;
  const { hostname, pathname, port: digits, protocol } = new URL(fullUrl);
  const port = Number(digits || (protocol === "https:" ? 443 : 80));
  const finish = async (all: readonly Hop[], missing: Set<string>) => {
    const claimed = { host: hostname, port, path: pathname, kind: "route" } as const;
    showHops(app, options.json === true, await addClaimHops(app, options, claimed, all, missing), missing);
  };
  if (servers.length === 0) return finish(hops, new Set());
  const context = await fetchTraceContext(app, options);
  const host = createHostOrigin(app.kernel);
  const failures = await Promise.all(
    takeFirst(context, servers, MAX_PROBED_TASKS, "tasks were probed").map((each) => probeTask(context, host, each)),
  );
  const all: Hop[] = [...traceFirewall(context, port), ...hops, ...failures.flat()];
  // With --api, the load balancer can run on another host.
  if (address !== undefined && options.api === undefined && all.every(({ ok }) => ok))
    all.push(await probeHttp(context, host, fullUrl, address));
  await finish(all, context.missing);
}

/** The trace's own request comes from this host, so it misses a rule that blocks only external clients. */
function traceFirewall({ findings }: TraceContext, port: number): Hop[] {
  const name = nameBalancerPort(port);
  return findings
    .filter(({ kind, object, owner }) => kind === "l7-port-closed" && object === name && owner === undefined)
    .map(({ cause, remedy }) => ({ hop: "filter", ok: true, warning: true, text: cause, remedy }));
}

/** Returns a failed hop, or no hop if the task accepts connections. */
async function probeTask(context: TraceContext, host: TraceOrigin, server: L7Trace["servers"][number]): Promise<Hop[]> {
  const name = `task ${shortenId(server.task)} at ${endpointOf(server)}`;
  if (server.source !== undefined) {
    const error = await tryConnect(server);
    if (error === undefined) return [];
    return [{ hop: "task", ok: false, text: `${name} accepts no connection through the tunnel: ${error}` }];
  }
  const connection = { hop: "task", name, protocol: "tcp", ip: parseIp(server.ip), port: server.port } as const;
  const first = await connect(host, connection);
  if (first.result === "connected") return [];
  const refusal = await context.findPolicyRefusal(host, server.ip, `tcp/${server.port}`);
  if (refusal !== undefined) return [{ ...refusal, remedy: `${NODE_PEER_HINT}; ${refusal.remedy}` }];
  return [await explainConnection(context, host, connection, first)];
}

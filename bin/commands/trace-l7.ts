import type { Command } from "commander";
import type { Kernel } from "../../kernel/kernel.ts";
import { probe } from "../../l4lb/probe.ts";
import { endpointOf } from "../../l7lb/pool.ts";
import type { L7Hop, L7Trace } from "../../l7lb/trace.ts";
import { parseIp } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import type { App } from "../app.ts";
import { showHops } from "../trace/hop.ts";
import { type ApiOptions, queryAgent, withApi } from "./api-option.ts";

/** The connection timeout per task. */
const PROBE_TIMEOUT_MS = 2000;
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
  const { hops, servers } = (await queryAgent(app, options, `/v1/l7/trace?${query}`)) as L7Trace;
  const probeHops = await Promise.all(
    servers.slice(0, MAX_PROBED_TASKS).map((server) => probeTask(app.kernel, server)),
  );
  showHops(app, options.json === true, [...hops, ...probeHops.flatMap((hop) => hop ?? [])]);
}

/** Returns a failed hop, or undefined if the task accepts connections. */
async function probeTask(kernel: Kernel, server: L7Trace["servers"][number]): Promise<L7Hop | undefined> {
  const { result } = await probe({ kernel, clock: systemClock }, parseIp(server.ip), server.port, PROBE_TIMEOUT_MS);
  if (result === "connected") return undefined;
  const text = `task ${server.task} at ${endpointOf(server)} does not accept connections from this node: ${result}`;
  return { hop: "task", ok: false, text };
}

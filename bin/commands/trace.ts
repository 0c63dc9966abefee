import { type Command, Option } from "commander";
import { classifyApiError } from "../../api/error-cause.ts";
import type { VipTraceBody } from "../../api/vip-trace.ts";
import { tryParseIp } from "../../lib/address.ts";
import type { App } from "../app.ts";
import { type Destination, traceAny } from "../trace/any.ts";
import { showHops } from "../trace/hop.ts";
import { openOrigin, type TraceOrigin } from "../trace/origin.ts";
import { traceVipBackends } from "../trace/vip.ts";
import { type ApiOptions, queryAgent, withApi } from "./api-option.ts";
import { addTraceL7 } from "./trace-l7.ts";

interface Options extends ApiOptions {
  readonly from?: string;
  readonly protocol?: "tcp" | "udp";
}

const FROM_HELP = "trace from a container, specified by Docker name, PID, network namespace path or CNI container ID";

export function addTrace(program: Command, app: App): void {
  const trace = withApi(program.command("trace"))
    .description("trace the path to a task, virtual IP, node, address or URL; exits 1 if a hop fails")
    .argument("[destination]", "destination with an optional port, such as web.shop or 9.0.1.7:80")
    .option("--from <container>", FROM_HELP)
    .action(async (selector: string | undefined, options: Options) => {
      if (selector === undefined) trace.help({ error: true });
      else
        await withOrigin(app, options, async (origin) =>
          showHops(app, options.json === true, await traceDestination(app, selector, options, origin)),
        );
    });
  withApi(trace.command("vip"))
    .description("trace a virtual IP from its labels to its backends; exits 1 if a hop fails")
    .argument("<name>", "NAME[:PORT] or ADDRESS[:PORT]; the suffix .l4lb.thisdcos.directory is optional")
    .option("--from <container>", FROM_HELP)
    .addOption(new Option("--protocol <protocol>", "filter by protocol").choices(["tcp", "udp"]))
    .action((name: string, _: object, command: Command) => {
      // The parent command defines the same options, so commander stores their values there.
      const options = command.optsWithGlobals<Options>();
      return withOrigin(app, options, async (origin) => {
        const body = await fetchVipTrace(app, name, options);
        showHops(app, options.json === true, await traceVipBackends(app, options, origin, body));
      });
    });
  addTraceL7(trace, app);
}

async function withOrigin(app: App, { from }: Options, action: (origin: TraceOrigin) => Promise<void>): Promise<void> {
  const origin = await openOrigin(app, from);
  try {
    await action(origin);
  } finally {
    origin.close();
  }
}

async function traceDestination(app: App, selector: string, options: Options, origin: TraceOrigin) {
  const destination = parseDestination(selector);
  if (destination.url === undefined) {
    const body = await fetchVipTrace(app, selector, options).catch((error: unknown) => {
      // Other destinations can still be traced if virtual IPs are unavailable.
      if (classifyApiError(error) === "l4lb-unavailable") return undefined;
      throw error;
    });
    if (body !== undefined && body.services.length > 0) return traceVipBackends(app, options, origin, body);
  }
  return traceAny(app, options, origin, destination);
}

async function fetchVipTrace(app: App, selector: string, options: Options): Promise<VipTraceBody> {
  const { name, port } = splitPort(selector);
  const query = new URLSearchParams({ name });
  if (port !== undefined) query.set("port", port);
  if (options.protocol !== undefined) query.set("protocol", options.protocol);
  return (await queryAgent(app, options, `/v1/vips/trace?${query}`)) as VipTraceBody;
}

/** Parses a destination such as `https://example.org/`, `web.shop:80` or `9.0.1.7`. */
function parseDestination(text: string): Destination {
  const url = /^https?:\/\//.test(text) ? URL.parse(text) : null;
  if (url !== null) {
    const port = url.port === "" ? (url.protocol === "https:" ? 443 : 80) : Number(url.port);
    return { host: url.hostname.replace(/^\[|\]$/g, ""), port, url: url.href };
  }
  const { name, port } = splitPort(text);
  return { host: name, port: port === undefined ? undefined : Number(port), url: undefined };
}

/** Splits `NAME[:PORT]`. An IPv6 address without brackets is treated as having no port. */
export function splitPort(text: string): { readonly name: string; readonly port: string | undefined } {
  const [, bracketed, digits] = /^\[(.+)\](?::(\d+))?$/.exec(text) ?? [];
  if (bracketed !== undefined) return { name: bracketed, port: digits };
  if (tryParseIp(text) !== undefined) return { name: text, port: undefined };
  const [, name = text, port] = /^(.*):(\d+)$/.exec(text) ?? [];
  return { name, port };
}

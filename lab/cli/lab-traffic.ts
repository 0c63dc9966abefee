import { type Command, InvalidArgumentError } from "commander";
import { EXIT } from "../../agent/cli/app.ts";
import { durationInRange, HOUR_MS } from "../../agent/cli/arguments.ts";
import { integerInRange, withUsageErrors } from "../../agent/cli/checked.ts";
import type { App } from "../../agent/feature.ts";
import { formatIp, parseIp } from "../../lib/address.ts";
import { readText } from "../../lib/storage/text-file.ts";
import { type FetchResult, fetchOnce, formatFetchResult, replaceHostname, resolveUrl } from "../fetch.ts";
import { serve } from "../serve.ts";

interface ServeOptions {
  readonly port: number;
  readonly text?: string;
}

interface FetchOptions {
  readonly count: number;
  readonly timeout?: number;
  readonly wait?: number;
  readonly resolver?: string;
  readonly address?: string;
  /** The content of the `--cacert` file. */
  readonly cacert?: string;
  readonly json?: boolean;
}

/** Registers `lab serve` and `lab fetch`, an HTTP server and client that let a lab work without other programs. */
export function addTrafficCommands(lab: Command, app: App): void {
  lab
    .command("serve")
    .description("run a test HTTP server: / identifies the server, and /bytes/N returns N bytes")
    .option("--port <number>", "port to listen on, IPv4 and IPv6", integerInRange(0, 65_535), 80)
    .option("--text <text>", "first line of the response (default: the container's name)")
    .action(async ({ port, text }: ServeOptions) => {
      const server = serve({ port, text: text ?? app.env["DCOS_NET_CONTAINER"] ?? "dcos-net", out: app.out });
      await new Promise<void>((end) => {
        process.once("SIGTERM", () => end());
        process.once("SIGINT", () => end());
      });
      await server.stop();
    });
  lab
    .command("fetch")
    .description("request a URL and print status, size, time and rate; exits 1 unless all responses are 2xx")
    .argument("<url>", "HTTP or HTTPS URL; enclose an IPv6 address in brackets", parseHttpUrl)
    .option("--count <number>", "number of requests", integerInRange(1, 1_000_000), 1)
    .option("--timeout <duration>", "timeout per request (default: 10s)", durationInRange(1, HOUR_MS, "s"))
    .option(
      "--wait <duration>",
      "how long to retry refused connections (default: 0s)",
      durationInRange(0, HOUR_MS, "s"),
    )
    .option("--resolver <address>", "DNS server to use instead of the system resolver", withUsageErrors(parseAddress))
    .option(
      "--address <address>",
      "address to connect to instead of resolving the hostname",
      withUsageErrors(parseAddress),
    )
    .option(
      "--cacert <file>",
      "CA certificates to use instead of the system trust store",
      withUsageErrors(readOptionFile),
    )
    .option("--json", "print one line of JSON per response")
    .action((url: URL, options: FetchOptions) => fetchAll(app, url, options));
}

async function fetchAll(app: App, url: URL, options: FetchOptions): Promise<void> {
  const { count, timeout = 10_000, wait = 0, resolver, address, json = false } = options;
  for (let done = 0; done < count && app.out.isClosed?.() !== true; done++) {
    const pinned = address === undefined ? url : replaceHostname(url, address);
    const target = resolver === undefined ? pinned : await resolveUrl(resolver, pinned);
    const fetched = await fetchOnce(target, timeout, wait, url.host, options.cacert);
    if (fetched.status < 200 || fetched.status > 299) app.exitCode = EXIT.bad;
    app.out.line(json ? JSON.stringify(fetched) : formatResponse(fetched));
  }
}

function formatResponse(fetched: FetchResult): string {
  const text = fetched.text?.trimEnd();
  return text ? `${formatFetchResult(fetched)}\n${text}` : formatFetchResult(fetched);
}

function parseAddress(text: string): string {
  return formatIp(parseIp(text));
}

function readOptionFile(path: string): string {
  const text = readText(path);
  if (text === undefined) throw new InvalidArgumentError("the file does not exist");
  return text;
}

function parseHttpUrl(text: string): URL {
  const url = URL.parse(text);
  if (url !== null && /^https?:$/.test(url.protocol)) return url;
  throw new InvalidArgumentError("expected an http:// or https:// URL");
}

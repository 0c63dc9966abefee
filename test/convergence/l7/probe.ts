import { connect } from "node:net";
import { connect as connectTls, TLSSocket } from "node:tls";
import { PROBE_MS } from "../../support/wait.ts";
import { ADDRESS, CREDENTIALS } from "./input.ts";
import { APPS, type AppName, HOSTS, type Hostname, isFailing, OPEN_PORTS, type PortName } from "./world.ts";

export interface Probe {
  readonly port: PortName;
  readonly host: Hostname;
  readonly path: string;
  readonly hasCredentials: boolean;
  /** The value of the `X-Marathon-App-Id` header. */
  readonly application?: AppName;
}

export interface Answer {
  /** The part that the tests predict. */
  readonly summary: string;
  /** The request and response headers, which are compared with a fresh start. */
  readonly details: string;
}

const ROOT = { path: "/", hasCredentials: false } as const;
const API = { path: "/api/x", hasCredentials: true } as const;

/** Covers every port, hostname and route that a sequence can use, whether or not it is currently configured. */
export const PROBES: readonly Probe[] = [
  ...HOSTS.flatMap((host): Probe[] => [
    { port: "http-port", host, ...ROOT },
    { port: "http-port", host, ...API },
    { port: "https-port", host, ...API },
  ]),
  ...OPEN_PORTS.flatMap((port): Probe[] => [
    { port, host: "a.example", ...ROOT },
    { port, host: "b.example", ...API },
  ]),
  ...APPS.map((application): Probe => ({ port: "application-port", host: "a.example", application, ...ROOT })),
];

export const FOREIGN_RESPONSE = "foreign program";

export function formatProbe({ port, host, path, application }: Probe): string {
  return `${port} ${host}${path}${application === undefined ? "" : ` for ${application}`}`;
}

/** Starts a server that describes each request. It outlives its tasks, so a stale route shows up as a response. */
export function startServer(index: number): Bun.Server<undefined> {
  return Bun.serve({
    hostname: ADDRESS,
    port: 0,
    fetch({ url, headers }) {
      const path = url.replace(/^(?:\w+:\/\/[^/]*)?/, "");
      if (path === "/health") return new Response("", { status: isFailing(index) ? 503 : 200 });
      const mark = headers.has("x-template") ? "templated" : headers.has("x-forwarded-for") ? "forwarded" : "unmarked";
      return new Response(JSON.stringify(headers.toJSON()), {
        headers: { "x-answer": `server${index} ${headers.get("host")} ${path} ${mark}` },
      });
    },
  });
}

/** Sends one request on a new connection. `certificates` maps SHA-256 fingerprints to names. */
export function sendProbe(probe: Probe, port: number, certificates: ReadonlyMap<string, string>): Promise<Answer> {
  const { host, path, hasCredentials, application } = probe;
  const request = [
    `GET ${path} HTTP/1.1`,
    `Host: ${host}`,
    "Connection: close",
    ...(hasCredentials ? [`Authorization: Basic ${btoa(CREDENTIALS)}`] : []),
    ...(application === undefined ? [] : [`X-Marathon-App-Id: /${application}`]),
  ];
  const { promise, resolve } = Promise.withResolvers<Answer>();
  let [response, failure, suffix] = ["", "closed", ""];
  const send = (): void => {
    if (socket instanceof TLSSocket) {
      suffix = ` with certificate ${certificates.get(socket.getPeerCertificate().fingerprint256) ?? "unknown"}`;
    }
    socket.write(`${request.join("\r\n")}\r\n\r\n`);
  };
  const socket =
    probe.port === "https-port"
      ? connectTls({ host: ADDRESS, port, servername: host, rejectUnauthorized: false }, send)
      : connect({ host: ADDRESS, port }, send);
  const timer = setTimeout(() => {
    failure = "no response";
    socket.destroy();
  }, PROBE_MS);
  socket.on("data", (chunk: Buffer) => {
    response += chunk.toString("latin1");
  });
  socket.on("error", ({ code }: NodeJS.ErrnoException) => {
    if (code === "ECONNREFUSED") failure = "refused";
  });
  socket.on("close", () => {
    clearTimeout(timer);
    const details = response.replace(/^(?:date|content-length|x-answer):.*\r\n/gim, "").replace(/\s+/g, " ");
    resolve({ summary: `${response === "" ? failure : summarize(response)}${suffix}`, details });
  });
  return promise;
}

function summarize(response: string): string {
  const status = /^HTTP\/1\.\d (\d+)/.exec(response)?.[1] ?? response;
  const answer = /^x-answer: (.*)\r$/im.exec(response)?.[1];
  return answer === undefined ? status : `${status} ${answer}`;
}

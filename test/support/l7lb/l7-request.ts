import { connect, type Socket } from "node:net";
import { connect as connectTls, TLSSocket } from "node:tls";
import { REPLY_MS } from "../wait.ts";
import type { L7Answer, L7Request } from "./l7-case.ts";

/** The response body of a test backend. */
export interface Echo {
  readonly task: string;
  readonly app: string;
  readonly seen: NonNullable<L7Answer["seen"]>;
}

/** Headers that are present in every response. */
const COMMON = new Set([
  "content-length",
  "content-type",
  "date",
  "connection",
  "cache-control",
  "location",
  "keep-alive",
]);

/** Sends one request on a new connection. `certificateOf` maps a certificate fingerprint to its file name. */
export async function sendRequest(
  request: L7Request,
  certificateOf: (fingerprint: string) => string,
): Promise<L7Answer> {
  // A connection to a local address uses that address as its source.
  const host = request.from ?? "127.0.0.1";
  const { promise, resolve } = Promise.withResolvers<L7Answer>();
  const chunks: Buffer[] = [];
  let certificate: string | undefined;
  const socket: Socket | TLSSocket = request.tls
    ? connectTls({ host, port: request.port, servername: request.sni ?? "", rejectUnauthorized: false })
    : connect({ host, port: request.port });
  socket.setTimeout(REPLY_MS, () => socket.destroy(new Error("timeout")));
  socket.on(request.tls ? "secureConnect" : "connect", () => {
    if (socket instanceof TLSSocket) certificate = certificateOf(socket.getPeerCertificate().fingerprint256);
    socket.write(textOf(request));
  });
  socket.on("data", (chunk: Buffer) => chunks.push(chunk));
  socket.on("error", (error: Error & { code?: string }) => {
    if (chunks.length > 0) return;
    resolve({ error: error.code === "ECONNREFUSED" ? "refused" : request.tls && !certificate ? "tls" : "closed" });
  });
  socket.on("close", () => resolve(answerOf(Buffer.concat(chunks).toString("latin1"), certificate)));
  return promise;
}

function textOf({ method = "GET", path, host, headers = {}, credentials }: L7Request): string {
  const login = credentials === undefined ? [] : [`Authorization: Basic ${btoa(credentials)}`];
  const lines = [
    `${method} ${path} HTTP/1.${host === null ? 0 : 1}`,
    ...(host === null ? [] : [`Host: ${host}`, "Connection: close"]),
    ...Object.entries(headers).map(([name, value]) => `${name}: ${value}`),
    ...login,
  ];
  return `${lines.join("\r\n")}\r\n\r\n`;
}

function answerOf(text: string, certificate: string | undefined): L7Answer {
  const end = text.indexOf("\r\n\r\n");
  if (end < 0) return { error: "closed" };
  const [first = "", ...lines] = text.slice(0, end).split("\r\n");
  const headers = new Map(
    lines.map((line) => [line.split(":")[0]?.toLowerCase() ?? "", line.replace(/^[^:]*:\s*/, "")]),
  );
  const echo = echoOf(text.slice(end + 4));
  const location = headers.get("location");
  const others = [...headers].filter(([name]) => !COMMON.has(name));
  return {
    status: Number(first.split(" ")[1]),
    ...(location !== undefined && { location }),
    ...(others.length > 0 && { headers: Object.fromEntries(others) }),
    ...(certificate !== undefined && { certificate }),
    ...(echo !== undefined && { servers: [echo.task], app: echo.app, seen: echo.seen }),
  };
}

function echoOf(body: string): Echo | undefined {
  const json = body.indexOf("{");
  try {
    return json < 0 ? undefined : JSON.parse(body.slice(json, body.lastIndexOf("}") + 1));
  } catch {
    return undefined;
  }
}

import { connect, createServer, type Server } from "node:net";
import { connect as connectTls } from "node:tls";
import { REPLY_MS } from "../wait.ts";

// HTTP libraries correct or refuse unusual requests, so this client and server handle the bytes themselves.

export type Header = readonly [name: string, value: string];

export interface RawRequest {
  readonly port: number;
  readonly address?: string;
  readonly isTls?: boolean;
  readonly version?: "1.0" | "1.1" | "2";
  readonly method?: string;
  readonly target: string;
  /** The Host header or `:authority`. */
  readonly host?: string | undefined;
  readonly headers?: readonly Header[];
}

export interface RawResponse {
  /** 0 if the connection or stream ended without a response. */
  readonly status: number;
  readonly body: string;
}

const FRAME = { data: 0, headers: 1, reset: 3, settings: 4 } as const;
const [END_STREAM, END_HEADERS] = [1, 4];
/** Entries 8 to 14 of HPACK's static table. */
const INDEXED_STATUSES = [200, 204, 206, 304, 400, 404, 500];

/** Answers each request with `name`, a space, and the request's head. */
export function createEchoServer(name: string): Server {
  return createServer((socket) => {
    let head = "";
    socket.on("error", () => socket.destroy());
    socket.on("data", (chunk: Buffer) => {
      head += chunk.toString("latin1");
      const body = `${name} ${head}`;
      if (head.endsWith("\r\n\r\n"))
        socket.end(`HTTP/1.1 200 OK\r\nContent-Length: ${body.length}\r\n\r\n${body}`, "latin1");
    });
  });
}

export function sendRaw(request: RawRequest): Promise<RawResponse> {
  const { port, address: host = "127.0.0.1", isTls, version } = request;
  const { promise, resolve, reject } = Promise.withResolvers<RawResponse>();
  const send = (): void => void socket.write(version === "2" ? encodeHttp2(request) : encodeHttp1(request));
  const ALPNProtocols = [version === "2" ? "h2" : "http/1.1"];
  const socket = isTls
    ? connectTls({ host, port, ALPNProtocols, rejectUnauthorized: false }, send)
    : connect({ host, port }, send);
  let received = Buffer.alloc(0);
  socket.setTimeout(REPLY_MS, () => reject(new Error(`no response to ${JSON.stringify(request)}`)));
  socket.on("error", () => socket.destroy());
  socket.on("data", (chunk: Buffer) => {
    received = Buffer.concat([received, chunk]);
    if (version === "2" && decodeHttp2(received).isDone) socket.destroy();
  });
  socket.on("close", () => resolve(version === "2" ? decodeHttp2(received) : decodeHttp1(received)));
  return promise.finally(() => socket.destroy());
}

function encodeHttp1({ method = "GET", target, version = "1.1", host, headers = [] }: RawRequest): Buffer {
  const all = [...(host === undefined ? [] : [["host", host]]), ...headers, ["connection", "close"]];
  return Buffer.from(
    [`${method} ${target} HTTP/${version}`, ...all.map((each) => each.join(": ")), "", ""].join("\r\n"),
  );
}

function decodeHttp1(received: Buffer): RawResponse {
  const [, status = 0, body = ""] = /^HTTP\S+ (\d+).*?\r\n\r\n(.*)/s.exec(received.toString()) ?? [];
  return { status: Number(status), body };
}

/** Each name and value must be shorter than 127 bytes. */
function encodeHttp2({ method = "GET", target, host, headers = [] }: RawRequest): Buffer {
  const authority = host === undefined ? [] : [[":authority", host]];
  const fields = [[":method", method], [":scheme", "https"], [":path", target], ...authority, ...headers];
  const block = fields.flatMap((field) => [0, ...field.flatMap((text) => [text.length, ...Buffer.from(text)])]);
  return Buffer.from([
    ...Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"),
    ...[0, 0, 0, FRAME.settings, 0, 0, 0, 0, 0],
    ...[0, block.length >> 8, block.length & 255, FRAME.headers, END_STREAM | END_HEADERS, 0, 0, 0, 1, ...block],
  ]);
}

function decodeHttp2(received: Buffer): RawResponse & { readonly isDone: boolean } {
  const result = { status: 0, body: "", isDone: false };
  for (let at = 0; at + 9 <= received.length;) {
    const [end, type] = [at + 9 + received.readUIntBE(at, 3), received.readUInt8(at + 3)];
    if (end > received.length) break;
    const payload = received.subarray(at + 9, end);
    if (type === FRAME.data) result.body += payload.toString();
    // HAProxy does not use Huffman coding.
    if (type === FRAME.headers)
      result.status = INDEXED_STATUSES[payload.readUInt8(0) - 0x88] ?? Number(payload.toString("latin1", 2, 5));
    const isLast = type <= FRAME.headers && (received.readUInt8(at + 4) & END_STREAM) !== 0;
    result.isDone ||= isLast || type === FRAME.reset;
    at = end;
  }
  return result;
}

import { connect as connectHttp2 } from "node:http2";
import { type ConnectionOptions, connect, type PeerCertificate } from "node:tls";

/** Returns the certificate served for an SNI name, or the error message if the handshake fails. */
export async function shownCertificate(
  port: number,
  servername?: string,
  host = "127.0.0.1",
): Promise<PeerCertificate | string> {
  const { promise, resolve } = Promise.withResolvers<PeerCertificate | string>();
  const name = servername === undefined ? {} : { servername };
  const socket = connect({ host, port, rejectUnauthorized: false, ...name }, () => {
    resolve(socket.getPeerCertificate());
    socket.destroy();
  });
  socket.on("error", (error) => resolve(error.message));
  return promise;
}

/** Sends one HTTP/2 request and returns the response with its trailers. */
export async function requestHttp2(
  url: string,
  path: string,
  body: string,
  options: ConnectionOptions,
): Promise<{ readonly status: number; readonly text: string; readonly trailers: Readonly<Record<string, unknown>> }> {
  const client = connectHttp2(url, options);
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  client.on("error", reject);
  const stream = client.request({
    ":method": "POST",
    ":path": path,
    "content-type": "application/grpc",
    te: "trailers",
  });
  let [status, text] = [0, ""];
  let trailers: Readonly<Record<string, unknown>> = {};
  stream.on("response", (headers) => {
    status = Number(headers[":status"]);
  });
  stream.on("trailers", (headers) => {
    trailers = headers;
  });
  stream.on("data", (chunk) => {
    text += String(chunk);
  });
  stream.on("error", reject);
  stream.on("end", resolve);
  stream.end(body);
  await promise;
  client.close();
  return { status, text, trailers };
}

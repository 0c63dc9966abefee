import { createServer, type RequestListener, type Server, type ServerResponse } from "node:http";
import { createServer as createTlsServer } from "node:https";
import type { AddressInfo } from "node:net";
import { until } from "../wait.ts";

/** A fake Marathon on a loopback port. */
export class MarathonServer {
  apps: readonly unknown[] = [];
  /** If set, requests without this Authorization header get status 401. */
  authorization: string | undefined;
  #reads = 0;
  #server: Server | undefined;
  readonly #streams = new Set<ServerResponse>();

  /** Returns the URL. With `pem`, a certificate and key for `localhost`, the server uses HTTPS. */
  async start(pem?: string): Promise<string> {
    const server =
      pem === undefined ? createServer(this.#answer) : createTlsServer({ cert: pem, key: pem }, this.#answer);
    this.#server = server;
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    const { port } = server.address() as AddressInfo;
    return pem === undefined ? `http://127.0.0.1:${port}` : `https://localhost:${port}`;
  }

  /** Replaces the applications and sends an event. */
  publish(apps: readonly unknown[]): void {
    this.apps = apps;
    for (const stream of this.#streams) stream.write("event: status_update_event\r\ndata: {}\r\n\r\n");
  }

  /** Waits until a client has applied the current applications. A client starts a read only after the previous one. */
  async waitUntilRead(): Promise<void> {
    const count = this.#reads + 2;
    await until(() => {
      this.publish(this.apps);
      return this.#reads >= count;
    }, "the applications were not read");
  }

  stop(): void {
    this.#server?.closeAllConnections();
    this.#server?.close();
  }

  readonly #answer: RequestListener = ({ url = "", headers }, response) => {
    if (url.startsWith("/v2/apps")) this.#reads += 1;
    if (this.authorization !== undefined && headers.authorization !== this.authorization) response.writeHead(401).end();
    else if (url.startsWith("/v2/apps")) response.end(JSON.stringify({ apps: this.apps }));
    else if (url === "/v2/info") response.end(JSON.stringify({ name: "marathon" }));
    else if (url.startsWith("/v2/events")) {
      this.#streams.add(response.on("close", () => this.#streams.delete(response)));
      response.write("\r\n");
    } else response.writeHead(404).end();
  };
}

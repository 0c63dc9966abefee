const encoder = new TextEncoder();

/** Serves the parts of Marathon's API that a load balancer reads, on a loopback port. */
export class MarathonServer {
  readonly #streams = new Set<ReadableStreamDefaultController<Uint8Array>>();
  readonly #listApps: () => readonly object[];
  readonly #server: Bun.Server<undefined>;

  /** `listApps` returns the applications with their embedded tasks. */
  constructor(listApps: () => readonly object[]) {
    this.#listApps = listApps;
    this.#server = Bun.serve({ hostname: "127.0.0.1", port: 0, idleTimeout: 0, fetch: ({ url }) => this.#answer(url) });
  }

  get url(): string {
    return `http://127.0.0.1:${this.#server.port}`;
  }

  emit(eventType: string, fields: object = {}): void {
    const event = encoder.encode(`event: ${eventType}\r\ndata: ${JSON.stringify({ eventType, ...fields })}\r\n\r\n`);
    for (const stream of this.#streams) stream.enqueue(event);
  }

  stop(): void {
    this.#streams.clear();
    void this.#server.stop(true);
  }

  #answer(url: string): Response {
    const { pathname } = new URL(url);
    if (pathname === "/v2/info") return Response.json({ name: "marathon" });
    if (pathname === "/v2/apps") return Response.json({ apps: this.#listApps() });
    if (pathname === "/v2/pods" || pathname === "/v2/deployments") return Response.json([]);
    return pathname === "/v2/events" ? this.#openStream() : new Response("not found", { status: 404 });
  }

  #openStream(): Response {
    let close = (): void => {};
    const stream = new ReadableStream<Uint8Array>({
      start: (controller) => {
        this.#streams.add(controller);
        close = () => void this.#streams.delete(controller);
        // The first bytes flush the response headers.
        controller.enqueue(encoder.encode("\r\n"));
      },
      cancel: () => close(),
    });
    return new Response(stream, { headers: { "content-type": "text/event-stream" } });
  }
}

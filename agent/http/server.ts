import { systemClock } from "../../lib/clock.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import type { Services } from "../../lib/services.ts";
import type { Access } from "./access.ts";
import type { Application } from "./application.ts";
import type { ApiExtension } from "./routes.ts";
import type { ApiState } from "./state.ts";

export interface ApiOptions extends Pick<Services, "log" | "clock"> {
  readonly state: ApiState;
  readonly extensions: readonly ApiExtension[];
  /** The IP address to bind. Any client that can reach it has read access. */
  readonly address: string;
  /** Use 0 for an ephemeral port. */
  readonly port: number;
  readonly access: Access;
}

export interface Api {
  /** The bound port. */
  readonly port: number;
  /** Closes all connections and releases the port. */
  stop(): Promise<void>;
}

/**
 * Starts the HTTP API. Throws a NetError `io` if the port is in use. Imports lazily so that other commands start
 * faster.
 */
export async function startApi({ state, extensions, address, port, access, clock, log }: ApiOptions): Promise<Api> {
  const [
    { createApplication: application },
    { Events },
    { createLoopDelayHistogram: loopDelays, watchLoop },
    { createMetricsPage: metricsPage },
    { routes },
    { RequestCounter },
  ] = await Promise.all([
    import("./application.ts"),
    import("./events.ts"),
    import("./loop-delay.ts"),
    import("./metrics.ts"),
    import("./routes.ts"),
    import("./traffic.ts"),
  ]);
  const traffic = new RequestCounter();
  const delays = loopDelays();
  const onIdle = (): void => {
    for (const extension of extensions) extension.releaseCaches?.(state);
  };
  const events = new Events({ state, clock, onIdle });
  const metrics = extensions.flatMap((extension) => extension.metrics ?? []);
  const all = routes(extensions, state, metricsPage(metrics, { state, traffic, loopDelays: delays }), events);
  const { server, port: bound } = await listen(
    address,
    port,
    application({ routes: all, traffic, access, clock, log }),
    access,
  );
  const unwatch = watchLoop(clock, delays);
  log.info("API listens", { address, port: bound });
  return {
    port: bound,
    async stop() {
      unwatch();
      events.stop();
      server.stop();
    },
  };
}

async function listen(hostname: string, port: number, handler: Application, { nameClient }: Access) {
  const { serveHttp } = await import("../../lib/listeners/http-server.ts");
  try {
    const server = serveHttp("api", { host: hostname, port }, handler, systemClock, nameClient);
    return { server, port: await server.listening };
  } catch (cause) {
    throw new NetError("io", {
      tried: `listen on ${hostname} port ${port}, TCP`,
      reason: messageOf(cause),
      remedy: messageOf(cause).includes("EADDRNOTAVAIL")
        ? "set api_address to an address of this host"
        : "find the process that is using the port: ss -lntp",
      cause,
    });
  }
}

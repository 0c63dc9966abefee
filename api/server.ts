import { type Clock, systemClock } from "../lib/clock.ts";
import { messageOf, NetError } from "../lib/error.ts";
import type { Log } from "../lib/log.ts";
import type { Access } from "./access.ts";
import type { Application } from "./application.ts";
import type { ApiExtension } from "./routes.ts";
import type { ApiState } from "./state.ts";

export interface ApiOptions {
  readonly state: ApiState;
  readonly extensions: readonly ApiExtension[];
  /** IP address to listen on, and on no other: whoever reaches it may read everything. */
  readonly address: string;
  /** 0 for any free one. */
  readonly port: number;
  readonly access: Access;
  readonly clock: Clock;
  readonly log: Log;
}

export interface Api {
  /** The port that it listens on. */
  readonly port: number;
  /** Ends all connections and gives the port back. */
  stop(): Promise<void>;
}

/** A connection is closed when its request's head isn't complete after this many seconds, and later when
 *  nothing has moved for as long. Longer than an answer may take. */
const IDLE_S = 60;
/** Reading the body keeps the real bound, and says so in JSON, which the server can't. */
const NO_BOUND = Number.MAX_SAFE_INTEGER;

/** Starts the HTTP API of a node. Throws a NetError `io` when the port is taken. What it needs is loaded only now:
 *  other commands don't pay for it. */
export async function startApi({ state, extensions, address, port, access, clock, log }: ApiOptions): Promise<Api> {
  const [
    { application },
    { Events },
    { loopDelays, watchLoop },
    { metricsPage },
    { routes },
    { Traffic },
    { forgetTaskBoard },
  ] = await Promise.all([
    import("./application.ts"),
    import("./events.ts"),
    import("./loop-delay.ts"),
    import("./metrics.ts"),
    import("./routes.ts"),
    import("./traffic.ts"),
    import("./ui/task-board.ts"),
  ]);
  const traffic = new Traffic();
  const delays = loopDelays();
  const events = new Events({ state, clock, onIdle: () => forgetTaskBoard(state) });
  const metrics = extensions.flatMap((extension) => extension.metrics ?? []);
  const all = routes(extensions, state, metricsPage(metrics, { state, traffic, loopDelays: delays }), events);
  const server = listen(address, port, application({ routes: all, traffic, access, clock, log }));
  const { port: bound = port } = server;
  const unwatch = watchLoop(systemClock, delays);
  log.info("API listens", { address, port: bound });
  return {
    port: bound,
    async stop() {
      unwatch();
      events.stop();
      await server.stop(true);
    },
  };
}

function listen(hostname: string, port: number, answer: Application): Bun.Server<undefined> {
  try {
    return Bun.serve({
      hostname,
      port,
      idleTimeout: IDLE_S,
      maxRequestBodySize: NO_BOUND,
      // Its error pages would show parts of the program.
      development: false,
      // Without development it would share the port with another agent, and each would get some of the requests.
      reusePort: false,
      fetch: (request, server) => answer(request, server.requestIP(request) ?? undefined),
    });
  } catch (cause) {
    throw new NetError("io", {
      tried: `listen on ${hostname} port ${port}, TCP`,
      said: messageOf(cause),
      remedy: "see who has the port with: ss -lntp",
      cause,
    });
  }
}

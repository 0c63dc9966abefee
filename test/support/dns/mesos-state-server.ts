import { readFileSync } from "node:fs";
import { MasterState } from "../../fake-mesos/state.ts";
import { OpenStream } from "../../fake-mesos/stream.ts";
import { sampleMesosState } from "./mesos-state.ts";

// Usage: bun mesos-state-server.ts HOST PORT FILE
// Emulates one of several Mesos masters in a test namespace. FILE holds the leader's address and can change at any
// time.

const POLL_INTERVAL_MS = 50;
const [hostname = "", port = "", file = ""] = process.argv.slice(2);
const leader = (): string => readFileSync(file, "utf8").trim();
const streams = new Set<OpenStream>();

function subscribe(): Response {
  const stream = new OpenStream(() => streams.delete(stream));
  streams.add(stream);
  const get_state = new MasterState().getState();
  stream.record({ type: "SUBSCRIBED", subscribed: { get_state, heartbeat_interval_seconds: 15 } });
  return new Response(stream.body, { headers: { "content-type": "application/json" } });
}

// Disconnect subscribers when this master loses leadership.
setInterval(() => {
  if (leader() === hostname) return;
  for (const stream of streams) stream.end();
  streams.clear();
}, POLL_INTERVAL_MS);
Bun.serve({
  hostname,
  port: Number(port),
  idleTimeout: 0,
  fetch({ url }) {
    const { pathname } = new URL(url);
    if (pathname === "/master/state") return Response.json(sampleMesosState(`${leader()}:${port}`));
    const isHere = leader() === hostname && pathname !== "/redirect";
    if (pathname === "/api/v1" && isHere) return subscribe();
    const location = `//${leader()}:${port}${pathname === "/redirect" ? "" : pathname}`;
    return new Response("", { status: 307, headers: { location } });
  },
});
console.log("ready");

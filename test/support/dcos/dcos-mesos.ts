import { FakeAgent } from "../../fake-mesos/agent.ts";
import { containerStatus, type Json } from "../../fake-mesos/json.ts";
import { MasterState } from "../../fake-mesos/state.ts";
import { OpenStream } from "../../fake-mesos/stream.ts";

// Emulates Mesos on one DC/OS host, serving the operator API and the overlay module routes.
// Usage: bun dcos-mesos.ts SPEC.json

/** A task that listens on port 80 of its container, behind the virtual IP `web.marathon`. */
export interface MesosTask {
  readonly agent: string;
  readonly address: string;
}

export interface MesosSpec {
  readonly address: string;
  readonly role: "master" | "agent";
  /** Addresses of the agents. */
  readonly agents: readonly string[];
  readonly tasks: readonly MesosTask[];
  /** Address of the leading master. */
  readonly leader: string;
  /** Body of `/overlay-master/state`. Only the leader includes `agents`. */
  readonly state: Json;
  /** Body of `/overlay-agent/overlay`. */
  readonly own: Json;
}

const FRAMEWORK = { id: "F", name: "marathon" };

function stateOf({ agents, tasks }: MesosSpec): MasterState {
  const state = new MasterState();
  state.addFramework(FRAMEWORK);
  for (const address of agents) state.addAgent({ id: `F-${address}`, hostname: address });
  for (const { agent, address } of tasks) {
    const labels = { labels: [{ key: "VIP_0", value: "/web:80" }] };
    const ports = { ports: [{ number: 80, name: "http", protocol: "tcp", labels }] };
    const discovery = { visibility: "CLUSTER", name: "web", ports };
    const task = `web.${address}`;
    state.launch({ id: task, framework: FRAMEWORK.id, agent: `F-${agent}`, name: "web", more: { discovery } });
    const more = { container_status: containerStatus([address], "dcos") };
    state.update({ task, framework: FRAMEWORK.id, state: "TASK_RUNNING", more });
  }
  return state;
}

function serve(spec: MesosSpec): void {
  const state = stateOf(spec);
  const agent = new FakeAgent({ id: `F-${spec.address}`, hostname: spec.address });
  agent.frameworks = [FRAMEWORK];
  agent.launched = state.tasksOf(`F-${spec.address}`);
  const streams = new Set<OpenStream>();
  const call = (type: string): Response => {
    if (type === "GET_AGENT") return Response.json(agent.getAgent());
    if (spec.role === "agent") return Response.json(agent.getState());
    if (type === "GET_AGENTS") return Response.json({ type, get_agents: state.getState()["get_agents"] });
    if (type !== "SUBSCRIBE") return Response.json({ type, get_state: state.getState() });
    const stream = new OpenStream(() => streams.delete(stream));
    streams.add(stream);
    stream.record({ type: "SUBSCRIBED", subscribed: { get_state: state.getState(), heartbeat_interval_seconds: 15 } });
    return new Response(stream.body, { headers: { "content-type": "application/json" } });
  };
  setInterval(() => {
    for (const stream of streams) stream.record({ type: "HEARTBEAT" });
  }, 5000);
  const zone = { Domain: "mesos", Records: { As: { "leader.mesos.": [spec.leader] } } };
  // The HTTP API of Mesos-DNS.
  if (spec.role === "master") Bun.serve({ hostname: "0.0.0.0", port: 8123, fetch: () => Response.json(zone) });
  Bun.serve({
    hostname: spec.address,
    port: spec.role === "master" ? 5050 : 5051,
    idleTimeout: 0,
    async fetch(request) {
      const { pathname } = new URL(request.url);
      if (pathname === "/overlay-master/state" && spec.role === "master") return Response.json(spec.state);
      if (pathname === "/overlay-agent/overlay") return Response.json(spec.own);
      const location = `//${spec.leader}:5050${pathname === "/redirect" ? "" : pathname}`;
      if (spec.role === "master" && (pathname === "/redirect" || spec.address !== spec.leader)) {
        return new Response(null, { status: 307, headers: { location } });
      }
      if (!pathname.endsWith("/api/v1")) return new Response("", { status: 404 });
      return call(String(((await request.json()) as Json)["type"]));
    },
  });
}

if (import.meta.main) serve(await Bun.file(process.argv[2] ?? "").json());

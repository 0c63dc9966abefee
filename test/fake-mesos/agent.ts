import { type AgentSpec, agentInfo, type FrameworkSpec, frameworkOf, type Json } from "./json.ts";
import { type MasterOptions, refusal } from "./master.ts";

interface AgentOptions extends Pick<MasterOptions, "authorization" | "tls"> {
  /** The listen address. Defaults to loopback. */
  readonly hostname?: string;
}

/** A fake Mesos agent that implements GET_STATE, GET_AGENT, GET_METRICS, GET_FLAGS and GET_VERSION. */
export class FakeAgent {
  /** Undefined simulates an unregistered agent, for which GET_AGENT returns no ID. */
  agent: AgentSpec | undefined;
  frameworks: readonly FrameworkSpec[] = [];
  launched: readonly Json[] = [];
  completed: readonly Json[] = [];
  /** Simulates an ACL, which removes tasks from the lists but not from the metrics. */
  isVisible = (_task: Json): boolean => true;
  /** The caller's `view_flags` permission. If undefined, GET_FLAGS is not implemented. */
  canViewFlags: boolean | undefined;
  flags: Readonly<Record<string, string>> = {};
  version = "1.12.0";
  /** If set, replaces the normal response. */
  failure: { readonly status: number; readonly body: string } | undefined;
  /** Number of whitespace bytes to send before each JSON response. */
  padding = 0;
  /** Call counts by type. */
  readonly calls: Record<string, number> = {};
  readonly #server: Bun.Server<undefined>;

  /** The required Authorization header, if any. */
  readonly #authorization: string | undefined;

  constructor(agent: AgentSpec | undefined, { authorization, tls, hostname = "127.0.0.1" }: AgentOptions = {}) {
    this.agent = agent;
    this.#authorization = authorization;
    const fetch = (request: Request) => this.#answer(request);
    this.#server = Bun.serve({ hostname, port: 0, idleTimeout: 0, fetch, ...(tls && { tls }) });
  }

  get url(): string {
    return this.#server.url.origin;
  }

  async stop(): Promise<void> {
    await this.#server.stop(true);
  }

  async #answer(request: Request): Promise<Response> {
    const isKnown = this.#authorization === undefined || request.headers.get("authorization") === this.#authorization;
    if (!isKnown) return refusal(401, "");
    if (this.failure !== undefined) return new Response(this.failure.body, { status: this.failure.status });
    const type = String(((await request.json()) as Json)["type"]);
    this.calls[type] = (this.calls[type] ?? 0) + 1;
    if (type === "GET_FLAGS" && this.canViewFlags === false) return refusal(403, "");
    const body = JSON.stringify(this.respond(type));
    return new Response(" ".repeat(this.padding) + body, { headers: { "content-type": "application/json" } });
  }

  respond(type: string): Json {
    if (type === "GET_AGENT") return this.getAgent();
    const flags = Object.entries(this.flags).map(([name, value]) => ({ name, value }));
    if (type === "GET_FLAGS" && this.canViewFlags) return { type, get_flags: { flags } };
    if (type === "GET_VERSION") return { type, get_version: { version_info: { version: this.version } } };
    if (type !== "GET_METRICS") return this.getState();
    const value = this.launched.filter((task) => task["state"] === "TASK_RUNNING").length;
    return { type: "GET_METRICS", get_metrics: { metrics: [{ name: "slave/tasks_running", value }] } };
  }

  getAgent(): Json {
    const info = agentInfo(this.agent ?? { id: "", hostname: "" });
    if (this.agent === undefined) delete info["id"];
    return { type: "GET_AGENT", get_agent: { agent_info: info } };
  }

  getState(): Json {
    return {
      type: "GET_STATE",
      get_state: {
        get_tasks: {
          pending_tasks: [],
          queued_tasks: [],
          launched_tasks: this.launched.filter(this.isVisible),
          terminated_tasks: [],
          completed_tasks: this.completed.filter(this.isVisible),
        },
        get_executors: { executors: [], completed_executors: [] },
        get_frameworks: {
          frameworks: this.frameworks.map((spec) => ({ framework_info: frameworkOf(spec)["framework_info"] })),
          completed_frameworks: [],
        },
      },
    };
  }
}

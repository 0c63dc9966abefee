import { messageOf, NetError } from "../lib/error.ts";
import { decodeObject } from "../lib/formats/go-json.ts";
import type { Method } from "./method.ts";
import type { DockerOverlay } from "./overlay.ts";
import type { PendingValue } from "./ready.ts";

export interface PluginResponse {
  /** HTTP status. */
  readonly status: number;
  /** Serialized as JSON. */
  readonly body: object;
}

/**
 * Dispatches a plugin call. Never throws. Returns 200 on success, 400 for an invalid request, 404 for an unknown method
 * and 500 otherwise. An error response sets both `Err` and `Error`, because Docker reads `Err` from network drivers and
 * `Error` from IPAM drivers.
 */
export async function dispatchCall(
  methods: ReadonlyMap<string, Method>,
  overlays: PendingValue<readonly DockerOverlay[]>,
  name: string,
  text: string,
): Promise<PluginResponse> {
  const method = methods.get(name);
  if (method === undefined)
    return errorResponse(404, `this plugin has no method ${JSON.stringify(name.slice(0, 100))}`);
  try {
    if (method.needs === "nothing") return { status: 200, body: method.run() };
    if (text === "") return handleEmptyBody(method, name);
    const body = { at: "", fields: decodeObject(text, `the body of ${name}`) };
    if (method.needs === "body") return { status: 200, body: await method.run(body) };
    return { status: 200, body: await method.run(body, await overlays.wait()) };
  } catch (error) {
    return errorResponse(httpStatusForError(error), messageOf(error));
  }
}

/** After a connection failure, Docker retries with the already consumed request stream, so the body is empty. */
function handleEmptyBody(method: Method, name: string): PluginResponse {
  if (method.needs === "body" && method.withoutBody !== undefined) return { status: 200, body: method.withoutBody };
  throw new NetError("invalid", {
    tried: `handle ${name}`,
    reason: "the request has no body, which happens when Docker retries a call after the agent exits",
    remedy: "retry the operation",
  });
}

/** Builds an error response in Docker's format. */
export function errorResponse(status: number, message: string): PluginResponse {
  return { status, body: { Err: message, Error: message } };
}

function httpStatusForError(error: unknown): number {
  return error instanceof NetError && error.code === "invalid" ? 400 : 500;
}

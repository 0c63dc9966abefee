import type * as v from "valibot";
import { NetError } from "../../lib/error.ts";

/** Maximum size of a request or response, as JSON. */
export const MAX_RPC_BYTES = 4 * 1024 * 1024;
export const DEFAULT_RPC_TIMEOUT_MS = 10_000;

/** The other node sent no response. In contrast, a plain NetError with the same code can come from the handler. */
export class NoResponseError extends NetError {
  constructor(code: "unavailable" | "timeout", tried: string, reason: string, cause?: unknown) {
    super(code, { tried, reason, remedy: "run `dcos-net status` on that node, and then try again", cause });
  }
}

/** A remote procedure. Its name and schemas are a wire format, so schemas should ignore unknown fields. */
export interface RpcMethod<Request, Response> {
  /** Such as `definition.push`. */
  readonly name: string;
  readonly request: v.GenericSchema<unknown, Request>;
  readonly response: v.GenericSchema<unknown, Response>;
  /** Deadline for the whole call. Defaults to {@link DEFAULT_RPC_TIMEOUT_MS}. */
  readonly timeoutMs?: number;
}

/** Infers the request and response types from the schemas. */
export function defineMethod<Request, Response>(method: RpcMethod<Request, Response>): RpcMethod<Request, Response> {
  return method;
}

/** `caller` is the authenticated node ID. A thrown NetError reaches the caller with its code and details. */
export type MethodHandler<Request, Response> = (request: Request, caller: string) => Response | Promise<Response>;

/** Private requests between nodes, mutually authenticated by identity keys. */
export interface Rpc {
  /**
   * Calls a method once, on another node or on this one. Rejects with the handler's NetError, or with `unavailable`
   * (no connection), `timeout`, `permission` (an identity was rejected), `conflict` (the node is outdated) or
   * `unsupported` (the node lacks the method). After `unavailable` or `timeout`, the handler may have run.
   */
  call<Request, Response>(node: string, method: RpcMethod<Request, Response>, request: Request): Promise<Response>;
  /** Serves a method until the returned function is called. Replaces any previous handler. */
  handle<Request, Response>(
    method: RpcMethod<Request, Response>,
    handler: MethodHandler<Request, Response>,
  ): () => void;
}

import { NetError } from "../../lib/error.ts";
import { validate } from "../../lib/formats/schema.ts";
import type { MethodHandler, Rpc, RpcMethod } from "./rpc.ts";

/** Delivers a request to {@link RpcDispatcher.dispatch} on another node and returns the result. */
export type SendRequest = (node: string, method: RpcMethod<unknown, unknown>, request: unknown) => Promise<unknown>;

/** Throws a NetError if this node must neither call nor serve the other node. */
export type PeerCheck = (node: string, tried: string) => void;

/** The transport-independent part of peer RPC: the method table and message validation. */
export class RpcDispatcher implements Rpc {
  readonly #self: string;
  readonly #send: SendRequest;
  readonly #checkPeer: PeerCheck;
  readonly #handlers = new Map<string, MethodHandler<unknown, unknown>>();

  /** Without `send`, only this node can be called. */
  constructor(self: string, send: SendRequest = rejectRemoteCall, checkPeer: PeerCheck = () => {}) {
    this.#self = self;
    this.#send = send;
    this.#checkPeer = checkPeer;
  }

  async call<Request, Response>(node: string, method: RpcMethod<Request, Response>, request: Request) {
    this.#checkPeer(node, `query node ${node}`);
    const response =
      node === this.#self ? this.dispatch(method.name, request, node) : this.#send(node, method, request);
    return validate(method.response, await response, (reason) => {
      return new NetError("invalid", { tried: `read the ${method.name} response from node ${node}`, reason });
    });
  }

  handle<Request, Response>(method: RpcMethod<Request, Response>, handler: MethodHandler<Request, Response>) {
    const invalid = (reason: string) => new NetError("invalid", { tried: `read the ${method.name} request`, reason });
    const validating = (request: unknown, caller: string) =>
      handler(validate(method.request, request, invalid), caller);
    this.#handlers.set(method.name, validating);
    return (): void => {
      if (this.#handlers.get(method.name) === validating) this.#handlers.delete(method.name);
    };
  }

  /** Runs the handler for a request from an authenticated caller. */
  async dispatch(name: string, request: unknown, caller: string): Promise<unknown> {
    const tried = `call ${name} on node ${this.#self}`;
    this.#checkPeer(caller, tried);
    const handler = this.#handlers.get(name);
    if (handler !== undefined) return handler(request, caller);
    throw new NetError("unsupported", { tried, reason: "the node does not serve this method" });
  }
}

export async function rejectRemoteCall(node: string): Promise<never> {
  throw new NetError("unsupported", {
    tried: `query node ${node}`,
    reason: "a static cluster does not support peer RPC",
  });
}

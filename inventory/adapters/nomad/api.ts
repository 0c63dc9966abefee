import { createHttpClient, type HttpSend } from "../../../lib/clients/http.ts";
import { readWhole } from "../../../lib/clients/stream.ts";
import { messageOf, NetError, tryOr } from "../../../lib/error.ts";
import { readMember } from "../../../lib/formats/lenient-json.ts";
import { isNomadInstalled } from "../../../lib/host/nomad.ts";
import type { Services } from "../../../lib/services.ts";
import {
  type Allocation,
  type AllocationNames,
  type Check,
  parseAllocations,
  parseChecks,
  parseNodeId,
  parseRegistrations,
  type Registration,
} from "./responses.ts";

/** All settings are described in docs/reference/settings.md. */
export interface NomadSettings {
  readonly nomad_address: string;
  readonly nomad_token_file: string;
  readonly nomad_ca_file: string;
  readonly nomad_cert_file: string;
  readonly nomad_key_file: string;
}

export interface NomadApiOptions extends Pick<Services, "files" | "clock"> {
  readonly config: NomadSettings;
  /** Replaces the HTTP client. */
  readonly http?: HttpSend;
}

/** The address of a Nomad agent with the default configuration. */
export const DEFAULT_NOMAD_ADDRESS = "http://127.0.0.1:4646";
export const PERMISSION_REMEDY =
  'set nomad_token_file to a file with a Nomad token that has the node policy "read", and the capability "read-job" ' +
  "in every namespace";

const TIMEOUT_MS = 10_000;
/** Nomad adds up to a sixteenth to the wait of a blocking query. */
const WAIT_MS = 60_000;
/** An allocation takes about 9 KB, and ended ones stay listed until Nomad collects them. */
const MAX_LIST_BYTES = 64 << 20;
const MAX_RESPONSE_BYTES = 4 << 20;
const MAX_TOKEN_BYTES = 16 << 10;
const KEPT = "tasks keep their last known state";
const CONNECTION_REMEDY = `start the Nomad client, or correct nomad_address; with TLS, Nomad usually needs nomad_ca_file, and a matching nomad_cert_file and nomad_key_file; ${KEPT}`;

interface Query<T> {
  /** Names the request in errors. It omits IDs, so that one cause is one problem. */
  readonly subject: string;
  readonly path: string;
  readonly parse: (body: unknown) => T | undefined;
  readonly waitMs?: number;
  readonly maxBytes?: number;
  /** Also parses the body of a response with this status. */
  readonly acceptedStatus?: number;
}

/**
 * The HTTP API of the local Nomad client. Requests reject with a NetError, whose code is `not-found` for status 404.
 * No error quotes a response or the token.
 */
export class NomadApi {
  readonly #options: NomadApiOptions;
  readonly #address: string;
  readonly #http: HttpSend;
  readonly #requests = new Set<AbortController>();
  #isClosed = false;

  constructor(options: NomadApiOptions) {
    const { nomad_address, nomad_ca_file: caFile, nomad_cert_file: certFile, nomad_key_file: keyFile } = options.config;
    const tls = { ...(caFile && { caFile }), ...(certFile && { certFile }), ...(keyFile && { keyFile }) };
    const tlsFile = "create the file, or correct nomad_ca_file, nomad_cert_file or nomad_key_file";
    this.#options = options;
    this.#address = nomad_address.replace(/\/$/, "");
    this.#http = options.http ?? createHttpClient(tls, { tlsFile, connection: () => CONNECTION_REMEDY });
  }

  /** `recorded` is any allocation on this node. It is needed only before Nomad 1.11, which has no client identity. */
  async readNodeId(recorded: AllocationNames | undefined): Promise<string> {
    const read = async (path: string, ...field: string[]): Promise<string> =>
      (await this.#get({ subject: "the node ID", path, parse: (body) => parseNodeId(body, ...field) })).value;
    try {
      return await read("client/identity", "Claims", "nomad_node_id");
    } catch (error) {
      if (!isNotFound(error)) throw error;
      return recorded === undefined
        ? read("agent/self", "stats", "client", "node_id")
        : read(`allocation/${recorded.id}?${formatScope(recorded)}`, "NodeID");
    }
  }

  /** Blocks until the list is newer than `index`, or for a minute. Index 0 returns at once. */
  listAllocations(nodeId: string, index: number): Promise<{ value: Allocation[]; index: number }> {
    return this.#get({
      subject: "the allocations",
      path: `node/${nodeId}/allocations?index=${index}&wait=${WAIT_MS / 1000}s&stale`,
      parse: parseAllocations,
      waitMs: index === 0 ? 0 : WAIT_MS * (17 / 16),
      maxBytes: MAX_LIST_BYTES,
    });
  }

  async listServices(allocation: AllocationNames): Promise<Registration[]> {
    const path = `allocation/${allocation.id}/services?${formatScope(allocation)}`;
    const subject = `the services in namespace ${allocation.namespace}`;
    return (await this.#get({ subject, path, parse: parseRegistrations })).value;
  }

  /** The client answers this request without a server. */
  async listChecks({ id, namespace }: Pick<AllocationNames, "id" | "namespace">): Promise<Check[]> {
    const subject = `the checks in namespace ${namespace}`;
    return (await this.#get({ subject, path: `client/allocation/${id}/checks`, parse: parseChecks })).value;
  }

  /** The preset gives the default address to every node, including those without Nomad or with only a server. */
  async isHostWithoutClient(): Promise<boolean> {
    if (this.#address !== DEFAULT_NOMAD_ADDRESS) return false;
    const parse = (body: unknown): boolean => !readMember(body, "client") && Boolean(readMember(body, "server"));
    try {
      return (await this.#get({ subject: "the agent's health", path: "agent/health", parse, acceptedStatus: 500 }))
        .value;
    } catch {
      return !isNomadInstalled(this.#options.files);
    }
  }

  /** Aborts the running requests, and rejects later ones. */
  close(): void {
    this.#isClosed = true;
    for (const request of this.#requests) request.abort();
  }

  async #get<T>(query: Query<T>): Promise<{ value: T; index: number }> {
    const { subject, path, parse, waitMs = 0, maxBytes = MAX_RESPONSE_BYTES, acceptedStatus } = query;
    const tried = `read ${subject} from Nomad at ${this.#address}`;
    const headers = this.#readHeaders();
    const request = new AbortController();
    const { signal } = request;
    if (this.#isClosed) request.abort();
    const cancelTimeout = this.#options.clock.schedule(TIMEOUT_MS + waitMs, () => request.abort());
    this.#requests.add(request);
    const receive = async () => {
      const response = await this.#http({ method: "GET", url: `${this.#address}/v1/${path}`, headers, signal });
      return { ...response, bytes: await readWhole(response.body, maxBytes) };
    };
    const { status, header, bytes } = await receive()
      .catch((cause: unknown) => {
        if (cause instanceof NetError && cause.code === "io") throw cause;
        const failure = (cause instanceof NetError ? cause.reason : undefined) ?? messageOf(cause);
        const reason = signal.aborted ? "the request timed out" : failure;
        throw new NetError("unavailable", { tried, reason, remedy: CONNECTION_REMEDY });
      })
      .finally(() => {
        cancelTimeout();
        this.#requests.delete(request);
      });
    if (status !== 200 && status !== acceptedStatus) throw statusError(tried, status);
    if (bytes === undefined)
      throw new NetError("invalid", { tried, reason: `the response is larger than ${maxBytes} bytes` });
    // The JSON parser's message would quote the response.
    const value = tryOr(() => parse(JSON.parse(new TextDecoder().decode(bytes))), undefined);
    if (value === undefined)
      throw new NetError("invalid", { tried, reason: "unexpected response", remedy: "correct nomad_address" });
    const index = Number(header("x-nomad-index"));
    return { value, index: Number.isSafeInteger(index) && index > 0 ? index : 0 };
  }

  /** Reads the token for each request, so that a new token needs no restart. */
  #readHeaders(): Record<string, string> {
    const { files, config } = this.#options;
    const path = config.nomad_token_file;
    if (path === "") return {};
    const bytes = files.read(path, MAX_TOKEN_BYTES);
    const token = new TextDecoder().decode(bytes).trim();
    if (/^[!-~]+$/.test(token)) return { "X-Nomad-Token": token };
    throw new NetError("invalid", {
      tried: `read the Nomad token in ${path}`,
      reason: bytes === undefined ? "the file does not exist" : "the file does not contain exactly one word",
      remedy: `write only the token's secret ID to the file, or correct nomad_token_file; ${KEPT}`,
    });
  }
}

export function isNotFound(error: unknown): boolean {
  return error instanceof NetError && error.code === "not-found";
}

/** With `stale`, any server answers, even during an election. */
function formatScope({ namespace }: AllocationNames): string {
  return `namespace=${encodeURIComponent(namespace)}&stale`;
}

function statusError(tried: string, status: number): NetError {
  if (status === 401 || status === 403) {
    const reason = `permission denied (HTTP status ${status})`;
    return new NetError("unavailable", { tried, reason, remedy: `${PERMISSION_REMEDY}; ${KEPT}` });
  }
  const remedy =
    status >= 500
      ? `check that the Nomad client reaches a Nomad server; ${KEPT}`
      : "set nomad_address to the local Nomad client's URL, with https:// if Nomad uses TLS";
  return new NetError(status === 404 ? "not-found" : "unavailable", { tried, reason: `HTTP status ${status}`, remedy });
}

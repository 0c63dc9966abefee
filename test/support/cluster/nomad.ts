import { readFileSync } from "node:fs";
import type { HttpRequest, HttpResponse } from "../../../lib/clients/http.ts";
import type { ContainerRecord } from "../../../lib/host/container-records.ts";

// The files in golden/nomad are responses of Nomad 1.11.3, without most of the fields that the adapter does not read.
// The job `store` ran, its check failed and recovered, and a canary was deployed and promoted.

export const OLD_ALLOCATION = "949cfbdf-d3cf-0542-f466-992885a401ef";
export const CANARY_ALLOCATION = "0ad873dd-34bf-fe9e-4569-0d834c785b6d";
export const NOMAD_NODE = "5f5c65dd-7fe4-7e43-9f85-6167c4e95d6d";

/** `replacements` edit the recording's text. */
export function readNomadRecording(name: string, replacements: Readonly<Record<string, string>> = {}) {
  let text = readFileSync(new URL(`../../golden/nomad/${name}.json`, import.meta.url), "utf8");
  for (const [from, to] of Object.entries(replacements)) text = text.replaceAll(from, to);
  return JSON.parse(text);
}

export function allocationRecord(id: string, address: string, fields: Partial<ContainerRecord> = {}): ContainerRecord {
  const names = { id, name: id, runtime: "nomad", group: "shop", job: "store", taskGroup: "api", aliases: [] };
  return { ...names, network: "dcos", overlay: "dcos", addresses: [address], link: "veth1", ...fields };
}

/** Replays recordings without sockets, for tests on the fake clock. Its failures follow those of Nomad 1.11.3. */
export class NomadReplay {
  readonly requests: HttpRequest[] = [];
  /** The response bodies by allocation ID. */
  readonly services = new Map<string, unknown>();
  readonly checks = new Map<string, unknown>();
  /** Replaces the responses for these paths, without `/v1/`. */
  readonly overrides = new Map<string, readonly [status: number, body: unknown]>();
  #fault: "no client" | "no server" | "no token" | "no read-job" | "hanging server" | undefined;
  #allocations: readonly { readonly ID: string }[] = [];
  #index = 1;
  #changed = Promise.withResolvers<void>();

  setAllocations(allocations: readonly { readonly ID: string }[]): void {
    this.#allocations = allocations;
    this.#wake();
  }

  setFault(fault?: "no client" | "no server" | "no token" | "no read-job" | "hanging server"): void {
    this.#fault = fault;
    this.#wake();
  }

  readonly http = async (request: HttpRequest): Promise<HttpResponse> => {
    this.requests.push(request);
    const { pathname, searchParams } = new URL(request.url);
    const path = pathname.slice("/v1/".length);
    const aborted = new Promise<never>((_, reject) => request.signal.addEventListener("abort", reject));
    aborted.catch(() => {});
    if (Number(searchParams.get("index")) >= this.#index) await Promise.race([this.#changed.promise, aborted]);
    if (this.#fault === "hanging server" && !path.startsWith("client/")) await aborted;
    if (this.#fault === "no client") throw new Error("connection refused");
    const [status, body] = this.overrides.get(path) ?? this.#answer(path, searchParams);
    const text = typeof body === "string" ? body : JSON.stringify(body);
    const index = String(this.#index);
    const chunks = async function* () {
      yield new TextEncoder().encode(text);
    };
    return { status, header: (name) => (name === "x-nomad-index" ? index : undefined), body: chunks() };
  };

  #answer(path: string, query: URLSearchParams): readonly [number, unknown] {
    const id = /allocation\/([^/]+)/.exec(path)?.[1] ?? "";
    const isKnown = this.#allocations.some(({ ID }) => ID === id);
    const mayRead = this.#fault !== "no read-job";
    if (path === "agent/health") return [200, { client: { ok: true } }];
    if (this.#fault === "no token") return [403, "Permission denied"];
    if (path === "client/identity") return [200, readNomadRecording("client-identity")];
    if (path.endsWith("/checks") && isKnown)
      return mayRead ? [200, this.checks.get(id) ?? null] : [403, "Permission denied"];
    if (this.#fault === "no server") return [500, "rpc error: failed to get conn"];
    if (path.endsWith("/allocations")) return [200, mayRead && path.includes(NOMAD_NODE) ? this.#allocations : []];
    if (!path.endsWith("/services") || !isKnown || query.get("namespace") !== "shop") return [404, "not found"];
    return mayRead ? [200, this.services.get(id) ?? []] : [403, "Permission denied"];
  }

  #wake(): void {
    this.#index += 1;
    this.#changed.resolve();
    this.#changed = Promise.withResolvers();
  }
}

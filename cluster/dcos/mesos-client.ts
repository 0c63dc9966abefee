import { listMesosMasterUrls } from "../../inventory/adapters/mesos/create.ts";
import { type Caller, callMesos, readHttpError, sendRequest } from "../../inventory/adapters/mesos/http.ts";
import { createRedirectLeaderFinder } from "../../inventory/adapters/mesos/leader.ts";
import type { TaskSettings } from "../../inventory/adapters/settings.ts";
import type { HttpResponse } from "../../lib/clients/http.ts";
import { readWhole } from "../../lib/clients/stream.ts";
import { messageOf, NetError, wrapError } from "../../lib/error.ts";

const HEADER_TIMEOUT_MS = 10_000;
const TIMEOUT_MS = 30_000;
/** Enough for the overlay state of about 30,000 hosts. */
const MAX_BODY_BYTES = 32 << 20;

/** Sends authenticated requests to the leading Mesos master of a DC/OS cluster. */
export class MesosLeaderClient {
  readonly #caller: Caller;
  readonly #listUrls: () => readonly string[];
  /** The last leader, which is tried first so that a master that is down does not delay every request. */
  #leader: string | undefined;

  constructor(
    config: Pick<TaskSettings, "mesos_master" | "mesos_scheme">,
    caller: Caller,
    masters: () => readonly string[],
  ) {
    this.#caller = caller;
    this.#listUrls = () => listMesosMasterUrls(config, masters());
  }

  /** Returns the response body. Rejects with a NetError. */
  get(path: string, signal: AbortSignal): Promise<Uint8Array> {
    return this.#request(path, signal, (request) => sendRequest(this.#caller, { ...request, method: "GET" }));
  }

  /** Calls the Mesos operator API. */
  call(type: string, signal: AbortSignal): Promise<Uint8Array> {
    return this.#request("/api/v1", signal, (request) => callMesos(this.#caller, { ...request, type }));
  }

  async #request(
    path: string,
    outer: AbortSignal,
    send: (request: { url: string; signal: AbortSignal; timeoutMs: number }) => Promise<HttpResponse>,
  ): Promise<Uint8Array> {
    const url = `${await this.#findLeader(outer)}${path}`;
    const abort = new AbortController();
    const cancel = this.#caller.clock.schedule(TIMEOUT_MS, () => abort.abort(new Error("the response timed out")));
    try {
      const response = await send({
        url,
        signal: AbortSignal.any([outer, abort.signal]),
        timeoutMs: HEADER_TIMEOUT_MS,
      });
      if (response.status !== 200) throw await readHttpError(response, url);
      const body = await readWhole(response.body, MAX_BODY_BYTES);
      if (body === undefined) throw new Error(`the response is larger than ${MAX_BODY_BYTES >> 20} MiB`);
      return body;
    } catch (cause) {
      throw wrapError(cause, "unavailable", `read ${url}`);
    } finally {
      cancel();
      abort.abort();
    }
  }

  async #findLeader(signal: AbortSignal): Promise<string> {
    const urls = this.#listUrls().toSorted((a, b) => Number(b === this.#leader) - Number(a === this.#leader));
    const errors: string[] = [];
    for (const url of urls) {
      try {
        this.#leader = await createRedirectLeaderFinder(() => [url], this.#caller).find(signal);
        return this.#leader;
      } catch (error) {
        errors.push(`${url}: ${(error instanceof NetError && error.reason) || messageOf(error)}`);
      }
    }
    throw new NetError("unavailable", {
      tried: "find the leading Mesos master",
      reason: errors.join("; ") || "no DC/OS master is known",
      remedy: "check that Mesos is running and has a leader",
    });
  }
}

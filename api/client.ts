import { type IncomingHttpHeaders, request } from "node:http";
import { type ErrorCode, messageOf, NetError } from "../lib/error.ts";
import { isObject } from "../lib/object.ts";

/** Where an agent's API is. */
export interface ApiAddress {
  readonly address: string;
  readonly port: number;
}

/** An answer with who gave it. */
interface Heard {
  readonly tried: string;
  readonly headers: IncomingHttpHeaders;
  readonly answer: unknown;
}

/** Longer than the API takes for any answer. */
const LIMIT_MS = 60_000;
const MAX_ANSWER = 64 * 1024 * 1024;

/** Asks the agent's API, with POST when there is a body. Throws the NetError that the API answered with; `unavailable`
 *  when no agent is there; `unsupported` when something else is.
 *
 *  By node:http, because Bun's `fetch` would ask a proxy that the environment names even for a loopback address. */
export async function askApi(at: ApiAddress, path: string, body?: object): Promise<unknown> {
  const { tried, headers, answer } = await askAnybody(at, path, body);
  if (isFormerDaemon(headers)) throw formerDaemon(tried);
  // Every release of the agent sends this header with each answer.
  if (headers["x-content-type-options"] !== "nosniff") throw foreign(tried, "it answers otherwise");
  return answer;
}

/** The same of whoever is there: DC/OS' own daemon has the same port, and some of the same paths with other answers. */
export async function askAnybody(at: ApiAddress, path: string, body?: object): Promise<Heard> {
  const where = `${at.address.includes(":") ? `[${at.address}]` : at.address}:${at.port}`;
  const tried = `ask the agent at ${where}`;
  const { status, headers, text } = await exchange(at, path, body).catch((cause: unknown) => {
    throw noAnswer(tried, cause);
  });
  // It knows few of our paths, and tells so without JSON.
  if (status !== 200 && isFormerDaemon(headers)) throw formerDaemon(tried);
  const answer = parse(text, tried);
  if (status === 200) return { tried, headers, answer };
  throw errorOf(answer) ?? foreign(tried, `status ${status}`);
}

/** All entries of a list that comes in pages, `entriesOf` each page. Filters that are undefined are left out. */
export async function askPages<P extends { readonly next?: string }, T>(
  at: ApiAddress,
  path: string,
  filters: Readonly<Record<string, string | undefined>>,
  entriesOf: (page: P) => readonly T[],
): Promise<T[]> {
  const query = new URLSearchParams({ limit: "1000" });
  for (const [key, value] of Object.entries(filters)) if (value !== undefined) query.set(key, value);
  const entries: T[] = [];
  for (;;) {
    const page = (await askApi(at, `${path}?${query}`)) as P;
    entries.push(...entriesOf(page));
    if (page.next === undefined) return entries;
    query.set("after", page.next);
  }
}

interface Reply {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly text: string;
}

/** The answer as it was sent, whatever its status. Rejects when there is none, or when it is too long. */
export function exchange(
  { address, port }: ApiAddress,
  path: string,
  body?: object,
  limitMs = LIMIT_MS,
): Promise<Reply> {
  const { promise, resolve, reject } = Promise.withResolvers<Reply>();
  const content = body === undefined ? undefined : JSON.stringify(body);
  const headers = content === undefined ? {} : { "Content-Type": "application/json" };
  const method = content === undefined ? "GET" : "POST";
  const signal = AbortSignal.timeout(limitMs);
  const asked = request({ host: address, port, path, method, headers, signal, agent: false }, (response) => {
    const parts: Uint8Array[] = [];
    let size = 0;
    response.on("data", (part: Uint8Array) => {
      parts.push(part);
      size += part.length;
      if (size > MAX_ANSWER) response.destroy(new Error(`it answers more than ${MAX_ANSWER} bytes`));
    });
    response.once("error", reject);
    response.once("end", () => {
      const { statusCode: status = 0, headers: sent } = response;
      resolve({ status, headers: sent, text: Buffer.concat(parts).toString() });
    });
  });
  asked.once("error", reject);
  asked.end(content);
  return promise;
}

function parse(text: string, tried: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    throw foreign(tried, "it doesn't answer in JSON");
  }
}

/** The NetError in an answer's body; undefined when there is none. */
function errorOf(answer: unknown): NetError | undefined {
  const error = isObject(answer) ? answer["error"] : undefined;
  if (!isObject(error)) return undefined;
  const { code, tried, said, remedy } = error;
  if (typeof code !== "string" || typeof tried !== "string") return undefined;
  return new NetError(code as ErrorCode, {
    tried,
    ...(typeof said === "string" && { said }),
    ...(typeof remedy === "string" && { remedy }),
  });
}

function noAnswer(tried: string, cause: unknown): NetError {
  const isRefused = cause instanceof Error && "code" in cause && cause.code === "ECONNREFUSED";
  return new NetError("unavailable", {
    tried,
    said: isRefused ? "nothing listens there" : messageOf(cause),
    remedy: "see with `dcos-net status` whether an agent runs, and with `config show` where its API is",
    cause,
  });
}

function isFormerDaemon({ server }: IncomingHttpHeaders): boolean {
  return server === "Cowboy";
}

function formerDaemon(tried: string): NetError {
  return new NetError("unsupported", {
    tried,
    said: "DC/OS' own dcos-net answers there",
    remedy: "see with `dcos-net migrate plan` how this host changes over, or ask a host that has with --api",
  });
}

function foreign(tried: string, said: string): NetError {
  return new NetError("unsupported", {
    tried,
    said: `${said}; that is no dcos-net agent`,
    remedy: "name the right address with --api, or set api_address and api_port",
  });
}

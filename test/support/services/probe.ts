import { Resolver } from "node:dns/promises";
import { PROBE_MS } from "../wait.ts";
import type { Request } from "./model.ts";

// A program that runs on a node. It repeats each request of its JSON argument, and prints the distinct answers to each.
// The answers to a name are addresses.

export interface Probe {
  readonly requests: readonly Request[];
  readonly repeats: number;
  /** Keeps repeating while this file exists. */
  readonly whileFile?: string;
}

const resolver = new Resolver({ timeout: PROBE_MS, tries: 1 });
resolver.setServers(["198.51.100.1"]);
const resolve = (name: string): Promise<string[]> => resolver.resolve4(name).catch(() => []);

async function get(url: string, headers: Record<string, string> = {}): Promise<string[]> {
  try {
    const response = await fetch(url, { headers, keepalive: false, signal: AbortSignal.timeout(PROBE_MS) });
    return response.ok ? [(await response.text()).trim()] : [];
  } catch (error) {
    // A paused container accepts the connection.
    return (error as Error).name === "TimeoutError" ? ["timeout"] : [];
  }
}

async function send(request: Request): Promise<string[]> {
  if (request.to === "port") return get(`http://127.0.0.1:${request.port}/`);
  if (request.to === "name") return resolve(`${request.name}.containerip.dcos.thisdcos.directory`);
  if (request.to === "host") {
    const { host, path, password } = request;
    const credentials = password && { authorization: `Basic ${btoa(`user:${password}`)}` };
    return get(`http://127.0.0.1${path}`, { host, ...credentials });
  }
  const [address] = await resolve(`${request.name}.l4lb.thisdcos.directory`);
  return address === undefined ? [] : get(`http://${address}/`);
}

const { requests, repeats, whileFile } = JSON.parse(process.argv[2] ?? "") as Probe;
const answers = requests.map(() => new Set<string>());
for (let round = 0; round < repeats || (whileFile && (await Bun.file(whileFile).exists())); round++) {
  // Requests take turns, because concurrent requests could keep step with a round robin.
  for (const [index, request] of requests.entries()) for (const each of await send(request)) answers[index]?.add(each);
  if (whileFile) await Bun.sleep(20);
  else if (answers.some((each) => each.has("timeout"))) break;
}
console.log(JSON.stringify(answers.map((each) => [...each].sort())));

import http from "node:http";
import https from "node:https";
import { messageOf, NetError } from "../lib/error.ts";
import { isObject } from "../lib/object.ts";
import type { DcosNode } from "./dcos-node.ts";

const LIMIT_MS = 10_000;
/** Characters; 65,536 nodes take about half. */
const MAX_BODY = 128 * 1024 * 1024;

/** The body of `/overlay-master/state` of the master that leads: the others know no nodes. Throws a NetError
 *  `unavailable` that says what each of them said. */
export async function readMasterState(node: DcosNode, ca: string | undefined): Promise<unknown> {
  const said: string[] = [];
  for (const master of node.masters) {
    const url = `${node.tls ? "https" : "http"}://${master}:5050/overlay-master/state`;
    try {
      const state = await read(url, node, ca);
      if (isObject(state) && Array.isArray(state["agents"])) return state;
      said.push(`${master} knows no nodes`);
    } catch (error) {
      said.push(`${master}: ${messageOf(error)}`);
    }
  }
  throw new NetError("unavailable", {
    tried: "read what DC/OS has handed out",
    said: said.join("; "),
    remedy:
      "see that a Mesos master leads and its overlay module runs; after a change of leader it knows its nodes " +
      "once one has registered again, within ten minutes",
  });
}

/** By node:http, because Bun's `fetch` would ask a proxy that the environment names, who knows nobody of the
 *  cluster. */
async function read(url: string, { token, tls }: DcosNode, ca: string | undefined): Promise<unknown> {
  const { promise, resolve, reject } = Promise.withResolvers<string>();
  const options = {
    agent: false,
    signal: AbortSignal.timeout(LIMIT_MS),
    headers: token === undefined ? {} : { authorization: token },
    ...(ca === undefined ? {} : { ca }),
  };
  const asked = (tls ? https : http).get(url, options, (response) => {
    let body = "";
    response.setEncoding("utf8");
    response.on("data", (part: string) => {
      body += part;
      if (body.length > MAX_BODY) asked.destroy(new Error("the answer never ends"));
    });
    response.on("end", () =>
      response.statusCode === 200 ? resolve(body) : reject(new Error(`status ${response.statusCode}`)),
    );
    response.on("error", reject);
  });
  asked.on("error", reject);
  return JSON.parse(await promise);
}

import http from "node:http";
import https from "node:https";
import type { Config } from "../host/config.ts";
import { readExhibitorMasters } from "../host/dcos/exhibitor.ts";
import { messageOf, NetError } from "../lib/error.ts";
import type { Files } from "../lib/files.ts";
import { isObject } from "../lib/object.ts";
import { readTextFile } from "./dcos-files.ts";
import type { DcosNode } from "./dcos-node.ts";

export const STATE_PATH = "/overlay-master/state";
const LIMIT_MS = 10_000;
/** The maximum response size in characters. The state of 65,536 nodes is about half this size. */
const MAX_BODY = 128 * 1024 * 1024;

/**
 * Fetches `/overlay-master/state` from the leading Mesos master, because the other masters do not list nodes. If all
 * masters fail, throws a NetError `unavailable` that lists their errors.
 */
export async function readMasterState(files: Files, node: DcosNode, config: Config): Promise<unknown> {
  const errors: string[] = [];
  const masters = "list" in node.masters ? node.masters.list : await readExhibitorMasters(node.masters.exhibitor);
  for (const master of masters) {
    try {
      const state = await fetchJson(`${config.mesos_scheme}://${master}:5050${STATE_PATH}`, files, node, config);
      if (isObject(state) && Array.isArray(state["agents"])) return state;
      errors.push(`${master} reports no nodes`);
    } catch (error) {
      errors.push(`${master}: ${messageOf(error)}`);
    }
  }
  throw new NetError("unavailable", {
    tried: "read the DC/OS overlay allocations",
    said: errors.join("; "),
    remedy:
      "check that Mesos has a leader and its overlay module is running; a new leader lists nodes " +
      "only after a node has re-registered, which can take ten minutes",
  });
}

/** Uses node:http because Bun's `fetch` honors proxy variables, and a proxy cannot reach cluster hosts. */
async function fetchJson(url: string, files: Files, { token }: DcosNode, config: Config): Promise<unknown> {
  const { promise, resolve, reject } = Promise.withResolvers<string>();
  const read = (path: string) => (path === "" ? undefined : readTextFile(files, path));
  const options = {
    agent: false,
    signal: AbortSignal.timeout(LIMIT_MS),
    headers: token === undefined ? {} : { authorization: `token=${token}` },
    ca: read(config.mesos_ca_file),
    cert: read(config.mesos_cert_file),
    key: read(config.mesos_key_file),
    rejectUnauthorized: config.mesos_verify === "yes",
  };
  const request = (config.mesos_scheme === "https" ? https : http).get(url, options, (response) => {
    let body = "";
    response.setEncoding("utf8");
    response.on("data", (part: string) => {
      body += part;
      if (body.length > MAX_BODY) request.destroy(new Error("the response is too large"));
    });
    response.on("end", () =>
      response.statusCode === 200 ? resolve(body) : reject(new Error(`HTTP status ${response.statusCode}`)),
    );
    response.on("error", reject);
  });
  request.on("error", reject);
  return JSON.parse(await promise);
}

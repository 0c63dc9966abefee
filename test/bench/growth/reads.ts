import { requestApi } from "../../../agent/http/client.ts";
import type { WorkloadPage } from "../../../agent/http/workloads.ts";
import type { Views } from "../../../web/api/shape-views.ts";
import { OpenApi } from "../../support/agent/open-api.ts";
import { DIRECTORY } from "../single-agent.ts";
import type { Size } from "./axes.ts";
import { FRAMEWORK, HOSTNAME, POLICY, PORT, PROTECTED, SERVICE } from "./inputs.ts";
import { API, NODE_ID } from "./measured-node.ts";

const WEB = `${SERVICE}.${FRAMEWORK}`;
const DB = `${PROTECTED}.${FRAMEWORK}`;

/** Returns the commands that change nothing in the cluster. `ps` is repeated, because it has an absolute budget. */
export function listCommands({ policies }: Size): string[] {
  const ofPolicies = [
    "policy ls",
    "policy show",
    "policy test",
    `policy check ${WEB} ${DB} ${PORT + 1}`,
    "policy denied",
  ];
  return [
    ...[
      "status",
      "ui",
      "ps",
      "ps",
      "ps",
      "ps --json",
      `ps ${WEB}`,
      `inspect ${WEB}`,
      `inspect ${DB}`,
      "node ls",
      "node show",
    ],
    ...[`trace ${WEB}:80`, `trace l7 http://${HOSTNAME}/`, "traffic", "network ls", "task ls", "vip ls"],
    ...[`vip show ${WEB}`, "l7 ls", "dns names", "publish", "config show"],
    ...(policies > 0 ? [...ofPolicies, `backup ${DIRECTORY}/backup.json`] : []),
  ];
}

/** Returns the target of each GET route of the API, and of each view of the web UI, by the name of its row. */
export async function listRequests(): Promise<Map<string, string>> {
  const { workloads } = (await requestApi(API, `/v1/workloads?limit=1&name=${WEB}`)) as WorkloadPage;
  const name = `name=${WEB}.autoip.dcos.thisdcos.directory`;
  // The type makes a new view a compile error here.
  const views: Readonly<Record<keyof Views, string>> = {
    frame: "",
    now: "",
    nodes: "",
    node: `id=${NODE_ID}`,
    services: "",
    tasks: "",
    task: `key=${encodeURIComponent(workloads[0]?.id ?? "")}`,
    networks: "",
    network: "name=dcos",
    vips: "",
    vip: `vip=${WEB}:80`,
    l7: "",
    route: `url=${HOSTNAME}`,
    certificates: "",
    policies: "",
    policy: `name=${POLICY}`,
    names: "",
    name,
    history: "",
    search: `search=${SERVICE}`,
  };
  const examples: Readonly<Record<string, string>> = {
    "/v1/networks/{name}": "/v1/networks/dcos",
    "/v1/policy/check": `/v1/policy/check?from=${WEB}&to=${DB}&port=${PORT}`,
  };
  return new Map([
    ...new OpenApi().questions().map(({ path, target }) => [`GET ${path}`, examples[path] ?? target] as const),
    ...Object.entries(views).map(([view, query]) => [`View ${view}`, `/ui/data/${view}?${query}`] as const),
    ["View tasks of a policy", `/ui/data/tasks?policy=${POLICY}`],
    ["View tasks of a node", `/ui/data/tasks?node=${NODE_ID}`],
  ]);
}

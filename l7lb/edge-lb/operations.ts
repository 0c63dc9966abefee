import type { CompatibilityEntry } from "../compatibility.ts";

const TEMPLATES = "Use the fields of the pool definition instead of a template.";
const V1 = "Use `/v2/pools`, which also accepts V1 definitions.";

/** The endpoints of Edge-LB's REST API. A `reported` endpoint returns status 501 with the note. */
export const EDGE_LB_ENDPOINTS: readonly CompatibilityEntry[] = [
  { name: "GET /ping", support: "applied" },
  { name: "GET /version", support: "differs", note: "Returns the dcos-net version." },
  { name: "GET /config", support: "differs", note: "The response has no `poolTemplates`." },
  { name: "GET /pools/{name}", support: "applied" },
  { name: "GET /v2/config", support: "applied" },
  { name: "GET /v2/pools", support: "applied" },
  { name: "POST /v2/pools", support: "differs", note: "Returns status 409 if another pool uses the port." },
  {
    name: "GET /v2/pools/{name}",
    support: "differs",
    note: "The response has no `environmentVariables` and no default `count`. A V1 definition is not converted.",
  },
  { name: "PUT /v2/pools/{name}", support: "differs", note: "Returns status 409 if another pool uses the port." },
  { name: "DELETE /v2/pools/{name}", support: "applied" },
  {
    name: "GET /v2/pools/{name}/lbconfig",
    support: "differs",
    note: "Secrets are hidden. A node that does not serve the pool returns status 503.",
  },
  { name: "GET /v2/pools/{name}/metadata", support: "differs", note: "`public` and `aws.elbs` are empty." },
  ...report(TEMPLATES, {
    "/v2/lbtemplate": "GET",
    "/v2/pools/{name}/lbtemplate": "GET PUT DELETE",
    "/v2/pooltemplates": "GET POST",
    "/v2/pooltemplates/{name}": "GET PUT DELETE",
  }),
  ...report(V1, {
    "/v1/ping": "GET",
    // Without the prefix, this path belongs to the agent's own API.
    "/service/edgelb/v1/version": "GET",
    "/v1/all": "GET PUT",
    "/v1/loadbalancers": "GET POST",
    "/v1/loadbalancers/{name}": "GET PUT DELETE",
    "/v1/loadbalancers/{name}/artifacts": "GET",
    "/v1/loadbalancers/{name}/artifacts/{artifactName}": "GET PUT DELETE",
  }),
];

function report(note: string, methodsByPath: Readonly<Record<string, string>>): CompatibilityEntry[] {
  return Object.entries(methodsByPath).flatMap(([path, methods]) =>
    methods.split(" ").map((method) => ({ name: `${method} ${path}`, support: "reported" as const, note })),
  );
}

const NO_TEMPLATES = "There is no such command. dcos-net does not use Edge-LB templates.";

/** The subcommands of `dcos edgelb`. */
export const EDGE_LB_COMMANDS: readonly CompatibilityEntry[] = [
  ...["create", "update", "delete", "list", "show", "status", "endpoints", "lb-config"].map(
    (name): CompatibilityEntry => ({ name, support: "differs", note: `Use \`dcos-net pool ${name}\`.` }),
  ),
  { name: "ping", support: "differs", note: "Use `dcos-net status`." },
  { name: "version", support: "differs", note: "Use `dcos-net version`." },
  { name: "diagnostic", support: "differs", note: "Use `dcos-net report`." },
  { name: "cleanup", support: "not needed", note: "dcos-net does not create cloud load balancers." },
  { name: "ingresslb", support: "reported", note: "There is no such command. Manage cloud load balancers yourself." },
  { name: "template", support: "reported", note: NO_TEMPLATES },
  { name: "pool-template", support: "reported", note: NO_TEMPLATES },
];

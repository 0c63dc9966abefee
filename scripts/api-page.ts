import { DAEMON_PATHS } from "../agent/http/admin-router.ts";
import type { Events } from "../agent/http/events.ts";
import type { MetricsPage } from "../agent/http/metrics.ts";
import type { Route } from "../agent/http/route.ts";
import { routes } from "../agent/http/routes.ts";
import type { ApiState } from "../agent/http/state.ts";
import { FEATURES } from "../cli/features.ts";
import { type JsonSchema, OpenApi, type Operation } from "../test/support/agent/open-api.ts";
import { formatCode, formatDescription, formatTable, GENERATED_NOTICE } from "./markdown.ts";

const INTRODUCTION = `# HTTP API

${GENERATED_NOTICE}

Use the HTTP API to read and change the cluster from your own programs. Every agent serves it on \`127.0.0.1:62080\`
(the settings \`api_address\` and \`api_port\`). \`GET /\` lists the routes, and [openapi.yaml](openapi.yaml) describes
the fields of requests and responses. In a static cluster, other nodes have the status \`unknown\`, only local tasks are
listed, and routes that need a master are unavailable.

## Access control

- **Reads are not authenticated**, so every local process has read access. Keep the API on loopback. Without write
  access, the value of every label is \`(hidden)\`.
- **Writes require root or a user in \`api_users\`**, identified by the client's socket. Writes from a proxy or another
  host also require \`api_remote_changes\`. The agent logs the address, user and status of every write.
- The \`Host\` header must be an IP address, \`localhost\` or a name in \`api_names\`, which prevents DNS rebinding.
  Cross-origin requests and JSONP are not supported.

## Requests and errors

Send bodies as uncompressed JSON with \`Content-Type: application/json\`. Each connection serves one request.
An unknown query parameter is an error. An unknown body field is ignored and named in a \`Warning\` header, unless it
resembles a real field (\`dry_run\`), requests a dry run that the route lacks, or is in a request that prunes all
policies. An error response has an \`error\` object with a \`code\`, the failed operation (\`tried\`), and possibly the
cause (\`said\`) and a suggested fix (\`remedy\`).

| Status | Code | Meaning |
|---|---|---|
| 400 | \`invalid\` | The body or a parameter is invalid. |
| 403 | \`permission\` | The client has no write access, or a proxy may not use the route. |
| 404 | \`not-found\` | The path or object does not exist, or the route requires a master. |
| 405, 415, 501 | \`unsupported\` | The method, content type or operation is not supported. |
| 408 | \`timeout\` | The body did not arrive within 15 seconds. |
| 409 | \`busy\`, \`conflict\`, \`already-exists\` | The request conflicts with the current state. |
| 413 | \`invalid\` | The body exceeds 1 MiB. |
| 421 | \`permission\` | The \`Host\` header is not allowed. |
| 429 | \`busy\` | A client exceeded its request limit. See \`Retry-After\`. |
| 500 | \`internal\`, \`io\`, \`kernel\` | The agent failed. Check its log. |
| 503 | \`unavailable\`, \`exhausted\` | The node cannot serve the request at present. |
| 504 | \`timeout\` | The operation took over 30 seconds but may still complete. Check the result before you retry. |

Each local user or remote address can send 50 requests per second (bursts of 100) and 64 concurrent requests. Status 503
means that the node is not the leader, the store is unreachable, the agent is starting, the feature is off, or an
address range is full.

## Event streams

\`GET /v1/events?watch=PATH\` streams server-sent events for up to four percent-encoded paths whose access is marked
"watch" below. It sends each path's current response, and then each change, normally within two seconds. A slow client
skips intermediate states but always receives the latest one. Each client can open 64 streams, and an idle stream gets a
keepalive comment every 20 seconds.

In the tables below, required parameters are bold. The parameters of POST and PUT routes are fields of the body.
`;

const ADMIN_ROUTER = `## DC/OS Admin Router

Admin Router forwards \`/net/\` and \`/navstar/lashup/key\` to the API. On a migrated host, a proxied request whose
hostname is not in \`api_names\` can by default only read the paths below; anything else returns 403, even with
\`api_remote_changes\`. The proxy must run as a local system user (UID below 1000, or 65534). To reach the web UI and
the other routes, add the cluster's hostname to \`api_names\`.
`;

/** Renders docs/reference/api.md from the declarations of the routes and their descriptions in openapi.yaml. */
export function apiPage(): string {
  const api = new OpenApi();
  const declared = listPublicRoutes();
  const operations = api.operations();
  for (const name of declared.keys()) {
    if (!operations.has(name)) throw new Error(`the route ${name} needs a description in openapi.yaml`);
  }
  const sections = new Map(api.tags().map((tag) => [tag.name, { ...tag, rows: [] as string[][] }]));
  for (const [name, operation] of operations) {
    const route = declared.get(name);
    if (route === undefined) throw new Error(`openapi.yaml describes ${name}, which no feature declares`);
    const section = sections.get(operation.tags?.[0] ?? "");
    if (section === undefined) throw new Error(`the route ${name} needs one of the tags in openapi.yaml`);
    section.rows.push(formatRow(name, route, operation));
  }
  return [
    INTRODUCTION,
    ...[...sections.values()].flatMap(({ name, description, rows }) => [
      `## ${name}\n`,
      ...(description === undefined ? [] : [`${description.trim()}\n`]),
      formatTable(["Route", "Access", "Parameters", "Description"], rows),
    ]),
    ADMIN_ROUTER,
    DAEMON_PATHS.map((path) => `- ${formatCode(path)}\n`).join(""),
  ].join("\n");
}

function listPublicRoutes(): Map<string, Route> {
  // Empty objects suffice, because listing the routes does not use them.
  const all = routes(FEATURES, {} as ApiState, {} as MetricsPage, {} as Events);
  const listed = all.filter(({ path, isPlaceholder, isUnlisted }) => path !== "/" && !isPlaceholder && !isUnlisted);
  return new Map(listed.map((route) => [`${route.method} ${route.path}`, route]));
}

function formatRow(name: string, { method, isWatchable }: Route, operation: Operation): string[] {
  const { summary = "", description = "" } = operation;
  const access = `${method === "GET" ? "read" : "write"}${isWatchable ? ", watch" : ""}`;
  const text = [`${summary}.`, description]
    .filter((part) => part !== "")
    .map((part) => formatDescription(`the route ${name}`, part));
  return [formatCode(name), access, listParameters(operation).join(", "), text.join(" ")];
}

function listParameters({ parameters = [], requestBody }: Operation): string[] {
  const query = parameters.filter((parameter) => parameter.in === "query");
  const body = requestBody?.content["application/json"]?.schema;
  const variants = body?.oneOf ?? (body === undefined ? [] : [body]);
  const fields = new Set(
    variants.flatMap(({ required = [], properties = {} }) => [...required, ...Object.keys(properties)]),
  );
  return [
    ...query.map(({ name, required = false, schema }) => formatParameter(name, required, [schema])),
    ...[...fields].map((name) =>
      formatParameter(
        name,
        variants.every(({ required }) => required?.includes(name)),
        variants.flatMap(({ properties }) => properties?.[name] ?? []),
      ),
    ),
  ];
}

/** `schemas` has one entry for each variant of a body that contains the field. */
function formatParameter(name: string, isRequired: boolean, schemas: readonly JsonSchema[]): string {
  const { minimum, maximum, maxItems, default: fallback } = schemas[0] ?? {};
  const notes = [
    ...schemas.flatMap((schema) => schema.enum ?? schema.const ?? []),
    ...(minimum === undefined || maximum === undefined ? [] : [`${minimum} to ${maximum}`]),
    ...(maxItems === undefined ? [] : [`up to ${maxItems}`]),
    ...(fallback === undefined ? [] : [`default ${fallback}`]),
  ];
  const label = isRequired ? `**${formatCode(name)}**` : formatCode(name);
  return notes.length === 0 ? label : `${label} (${notes.join(", ")})`;
}

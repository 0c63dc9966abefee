import { endpointOf, type Pool, type Server } from "../../pool.ts";
import { parseSlotName } from "../../slots.ts";

// Converts HAProxy's CSV statistics to the form that marathon-lb serves and zdd.py parses.

/** marathon-lb's names for the shared frontends. */
const SHARED_FRONTENDS: Readonly<Record<string, string>> = {
  http: "marathon_http_in",
  https: "marathon_https_in",
  application: "marathon_http_appid_in",
  statistics: "stats",
};

/**
 * Rewrites the output of `show stat`: one row per task instead of one per slot, and marathon-lb's proxy and server
 * names. `hostOf` returns the `host` field of a Marathon task.
 */
export function convertStatistics(csv: string, pool: Pool, hostOf: (task: string) => string | undefined): string {
  const [header = "", ...lines] = csv.split("\n").filter((line) => line !== "");
  const allColumns = header.replace(/^# /, "").split(",");
  // zdd.py uses the column names as Python identifiers. The column `-` separates the stable columns from the others.
  const end = allColumns.findIndex((name) => !/^[a-z]\w*$/i.test(name));
  const columns = end === -1 ? allColumns : allColumns.slice(0, end);
  const frontendNames = mapFrontendNames(pool);
  const servers = indexServers(pool);
  const rows = lines.flatMap((line) => {
    const [proxy = "", name = "", ...values] = splitRow(line).slice(0, columns.length);
    if (name === "FRONTEND") return [[frontendNames.get(proxy.replace(/:frontend$/, "")) ?? proxy, name, ...values]];
    if (!pool.backends.has(proxy)) return [];
    if (parseSlotName(proxy, name) === undefined) return [[proxy, name, ...values]];
    const [address = "", status = ""] = ["addr", "status"].map((column) => values[columns.indexOf(column) - 2]);
    const server = servers.get(`${proxy} ${address}`);
    if (server !== undefined) return [[proxy, formatServerName(server, hostOf(server.task)), ...values]];
    // An enabled slot without a task serves an address from a template label, or a task that is about to be removed.
    return status.startsWith("MAINT") ? [] : [[proxy, address.replace(/[[\]]/g, "").replace(/\W/g, "_"), ...values]];
  });
  return `# ${[columns, ...rows].map((row) => `${row.join(",")},\n`).join("")}`;
}

/** Returns `IP_PORT`, or `HOST_IP_PORT` if the task's host is not its address. */
function formatServerName({ ip, port }: Server, host = ip): string {
  return (host === ip ? `${ip}_${port}` : `${host}_${ip}_${port}`).replace(/[^a-zA-Z0-9-]/g, "_");
}

/** marathon-lb names the frontend of a service port after its backend. */
function mapFrontendNames({ frontends }: Pool): Map<string, string> {
  const servicePorts = frontends.map(({ name, fallback = name }) => [name, fallback] as const);
  return new Map([...servicePorts, ...Object.entries(SHARED_FRONTENDS)]);
}

function indexServers({ backends }: Pool): Map<string, Server> {
  const entries = [...backends.values()].flatMap(({ name, servers }) =>
    servers.map((server) => [`${name} ${endpointOf(server)}`, server] as const),
  );
  return new Map(entries);
}

/**
 * Splits a row. Replaces the commas and quotes within a field, such as a health check's error text, because zdd.py
 * does not understand HAProxy's quoting.
 */
function splitRow(line: string): string[] {
  return Array.from(line.matchAll(/("(?:[^"]|"")*"|[^,]*),/g), ([, field = ""]) =>
    field.replace(/["']/g, "").replaceAll(",", ";"),
  );
}

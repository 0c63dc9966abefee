import { PROBE_SECONDS } from "../../support/wait.ts";
import { type Host, NODES_FILE, SELF, TASK_DIR } from "../host.ts";
import type { Input, Model } from "../model.ts";

// Covers the parts that need the real executable: settings, signals and `dcos-net status`.

const SERVER_PORTS = [8001, 8002, 8003];
const PORTS = [80, 8080, 9091, 9191, 10_001, 10_002];
const HOSTS = ["fixed.example", "web.example", "shop.example"];
const SERVERS = `
for (const port of ${JSON.stringify(SERVER_PORTS)}) {
  const fetch = ({ headers }) => new Response(["server", port, headers.get("x-forwarded-proto")].join(" ").trim());
  Bun.serve({ port, fetch });
}`;

function taskFile(name: string, port: number, labels: Readonly<Record<string, string>>): object {
  const all = { HAPROXY_GROUP: "external,internal", HAPROXY_0_VHOST: `${name}.example`, ...labels };
  return { tasks: [{ name, ports: [{ host: port }], labels: all }] };
}

/** Returns a shell command that sends a command to every running HAProxy. */
function formatRuntimeCommand(command: string): string {
  const script = `const socket = require("net").connect(process.argv[1]); socket.write("${command}\\n"); socket.resume()`;
  return `for socket in /run/dcos-net/l7/*/runtime.sock; do ${process.execPath} -e '${script}' $socket; done`;
}

function sendRequests(host: Host): Promise<string[]> {
  const requests = PORTS.flatMap((port) => HOSTS.map((name) => `request ${port} ${name}`));
  return host.shell(`
    request() {
      echo "$1 $2 $(curl --silent --fail --max-time ${PROBE_SECONDS} --write-out ' %{http_code}' --header "Host: $2" \\
        --header 'X-Forwarded-Proto: https' --header 'X-Marathon-App-Id: /fixed' http://127.0.0.1:$1/ || true)"
    }
    ${requests.join("\n")}`);
}

export const L7_MODEL: Model = {
  name: "layer 7",
  settings: {
    l7: ["on"],
    l7_groups: ["external", "internal", "*"],
    l7_http_port: [80, 8080],
    l7_https_port: [443, 0],
    l7_application_port: [9091, 9191, 0],
    l7_statistics: ["127.0.0.1:9090", "127.0.0.1:9190", ""],
    l7_trusted_proxies: [undefined, "127.0.0.0/8"],
  },
  resources: {
    web: [
      taskFile("web", 8002, { HAPROXY_0_PORT: "10001" }),
      undefined,
      taskFile("web", 8003, { HAPROXY_0_PORT: "10002" }),
      taskFile("web", 8002, { HAPROXY_GROUP: "internal" }),
      taskFile("shop", 8002, { HAPROXY_0_PORT: "10001", HAPROXY_0_BACKEND_NETWORK_ALLOWED_ACL: "192.0.2.0/24" }),
    ],
  },
  disabled: { l7: "off" },
  invalidFiles: [{ path: `${TASK_DIR}/fixed.json`, text: '{"tasks": [' }],
  invalidSettings: [{ l7_statistics: "localhost" }, { l7_trusted_proxies: "10.0.0.0/99" }],
  documents: ({ web }) => ({
    [NODES_FILE]: { nodes: [SELF] },
    [`${TASK_DIR}/fixed.json`]: taskFile("fixed", 8001, {}),
    [`${TASK_DIR}/web.json`]: web as object | undefined,
  }),
  interference: () => [
    'kill $(cat /run/dcos-net/l7/*/haproxy.pid); while [ -n "$(ss -Hlnt "sport = 80 or sport = 8080")" ]; do sleep 0.1; done',
    formatRuntimeCommand("disable frontend http"),
    formatRuntimeCommand("shutdown frontend http"),
    formatRuntimeCommand("disable server file:fixed.0/s1"),
  ],
  async setUp(host) {
    await host.setFile("/run/servers.js", SERVERS);
    await host.shell(`
      ${process.execPath} /run/servers.js >/dev/null 2>&1 &
      until [ -n "$(ss -Hlnt 'sport = ${SERVER_PORTS.at(-1)}')" ]; do sleep 0.1; done`);
  },
  // HAProxy serves requests without the agent, so the responses are part of the state.
  state: async (host) => [
    ...(await host.shell(`ss -Hlntp | awk '/"haproxy"/ { print "listener", $4 }' | sort -u`)),
    ...(await host.shell("ls -d /run/dcos-net/l7/* /var/lib/dcos-net/l7/*/haproxy.cfg 2>/dev/null || true")),
    ...(await sendRequests(host)),
  ],
  traffic: async () => [],
  required({ l7, l7_http_port: port, l7_trusted_proxies: proxies }: Input) {
    if (l7 === "off") return PORTS.map((each) => new RegExp(`^${each} fixed.example 000$`));
    return [new RegExp(`^${port} fixed.example server 8001 ${proxies === undefined ? "" : "https "}200$`)];
  },
};

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { TrafficReport } from "../../../diagnosis/traffic/report.ts";
import { COMPOSE_PROJECT, COMPOSE_SERVICE } from "../../../inventory/identity.ts";
import { TestAuthority } from "../l7lb/certificates.ts";
import type { ClusterLab } from "../lab/cluster.ts";
import { IMAGE, loadImage } from "../lab/docker.ts";
import { eventually } from "../lab/lab.ts";
import { HANG_MS, PROBE_SECONDS } from "../wait.ts";

const HOSTNAME = "shop.example.com";
const POLICIES = [
  {
    name: "shop-db",
    description: "Only the API and the worker use the database",
    tasks: { service: "db.shop" },
    ingress: [{ from: [{ service: "api.shop" }, { service: "worker.shop" }], ports: "tcp/5432" }],
  },
  {
    name: "shop-api",
    mode: "audit",
    tasks: { service: "api.shop" },
    ingress: [{ from: { service: "web.shop" }, ports: "tcp/8080" }],
    egress: [{ to: { service: "*.shop" } }, { to: { addresses: "203.0.113.0/24" }, ports: "tcp/443" }],
  },
];

interface Service {
  readonly hosts: readonly number[];
  readonly port?: number;
  /** The `ADDRESS PORT` of each server that the service calls every second. */
  readonly calls?: readonly string[];
  readonly labels?: Readonly<Record<string, string>>;
}

/**
 * Starts three Docker hosts with two Compose-like projects: an HTTPS route, a policy that denies a client, and an
 * application with an invalid label. n3 has no load balancer. Resolves once the traffic has been counted.
 */
export async function startShop(lab: ClusterLab): Promise<void> {
  await lab.up("--nodes", "3", "--docker", "--l7");
  await lab.restart(3, { l7: "off" });
  const authority = new TestAuthority();
  lab.onClose(() => authority.remove());
  const { certificate, key } = authority.issue([HOSTNAME], { days: 90 });
  writeFileSync(join(lab.labs.root, "lab", "certificates", "shop.pem"), certificate + key);
  await lab.api(1, "/v1/policies", { apply: POLICIES });
  const route = (hostname: string) => ({ HAPROXY_0_VHOST: hostname });
  const db = await run(lab, "shop", "db", { hosts: [2], port: 5432 });
  const cache = await run(lab, "shop", "cache", { hosts: [1], port: 6379 });
  const calls = [...db, ...cache];
  const api = await run(lab, "shop", "api", { hosts: [1, 2], port: 8080, calls, labels: { VIP_0: "/api:8080" } });
  await run(lab, "shop", "web", { hosts: [1, 2], port: 80, calls: api, labels: route(HOSTNAME) });
  await run(lab, "shop", "worker", { hosts: [2], calls });
  await run(lab, "tools", "reports", { hosts: [3], calls: [...db, ...api] });
  await run(lab, "tools", "wiki", { hosts: [3], port: 80, labels: route("wiki.example.com") });
  const invalid = { ...route("admin.example.com"), HAPROXY_0_AUTH: "admin" };
  await run(lab, "tools", "admin", { hosts: [3], port: 80, labels: invalid });
  const visit = async (): Promise<TrafficReport> => {
    await lab.shell(1, `curl -sk --resolve ${HOSTNAME}:443:127.0.0.1 https://${HOSTNAME}/ || true; sleep 0.5`);
    return lab.api(1, "/v1/traffic");
  };
  await eventually(HANG_MS, visit, ({ total }) => total.denied > 0 && total.requests > 0);
}

/** Starts one container on each host, and returns their `ADDRESS PORT`. */
async function run(lab: ClusterLab, project: string, name: string, service: Service): Promise<string[]> {
  const { hosts, port, calls = [], labels: own } = service;
  const names = { [COMPOSE_PROJECT]: project, [COMPOSE_SERVICE]: name };
  const labels = { ...names, ...(hosts.length > 1 && { "dcos.framework": project, "dcos.task": name }), ...own };
  const requests = calls
    .map((server) => `printf 'GET / HTTP/1.0\\r\\n\\r\\n' | nc -w ${PROBE_SECONDS} ${server};`)
    .join(" ");
  const serve = port === undefined ? "" : `echo ${name} >/tmp/index.html; httpd -p ${port} -h /tmp;`;
  return Promise.all(
    hosts.map(async (host, index) => {
      const container = `${project}-${name}-${index + 1}`;
      await loadImage(lab, host);
      await lab.onHost(
        host,
        ...["docker", "run", "--detach", "--name", container, "--network", "dcos"],
        ...(port === undefined ? [] : [`--expose=${port}`]),
        ...Object.entries(labels).map(([label, value]) => `--label=${label}=${value}`),
        ...[IMAGE, "sh", "-c", `${serve} while sleep 1; do ${requests} :; done >/dev/null 2>&1`],
      );
      const format = "{{.NetworkSettings.Networks.dcos.IPAddress}}";
      return `${(await lab.onHost(host, "docker", "inspect", "--format", format, container)).trim()} ${port}`;
    }),
  );
}

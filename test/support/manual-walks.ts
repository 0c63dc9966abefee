import { parseSteps, ROOT, readPage, type Step } from "./manual.ts";
import { WORK_DIR } from "./manual-hosts.ts";
import { PROBE_SECONDS } from "./wait.ts";

/** Additional setup and assertions for a step. Scripts run on the step's host. */
export interface StepOptions {
  /** Creates the situation that the page assumes. */
  readonly before?: string;
  /** The expected exit status; 0 by default. */
  readonly status?: number;
  /** A pattern for the output, used instead of any output on the page. */
  readonly prints?: RegExp;
  /** Checks the step's effect. It is retried until it succeeds. */
  readonly verify?: string;
}

/** Describes how to run one page of the manual on the two test hosts. */
export interface Walk {
  readonly page: string;
  /** The hosts for steps that do not specify one. */
  readonly on: readonly ("a" | "b")[];
  /** Limits the walk to the steps before, or from, this heading line. */
  readonly until?: string;
  readonly from?: string;
  /** Options by command prefix. */
  readonly steps?: Readonly<Record<string, StepOptions>>;
  /** Maps example values on the page to values in the test. */
  readonly replace?: Readonly<Record<string, string>>;
  readonly directory?: string;
  /** Checks that gossip still works each time a step restarts or reloads an agent. */
  readonly staysConnected?: boolean;
}

/** The tutorial creates the cluster with private ranges, and the other pages show the default range. */
const PRIVATE_RANGE = { "9.0.": "10.240." };
const API = "http://127.0.0.1:62080";
const REMOVE_CONTAINERS = `podman rm --force --all --time 0
docker ps --all --quiet | xargs --no-run-if-empty docker rm --force`;
/** ZooKeeper may never answer a connection that it accepts during startup, so each probe has a timeout. */
const START_ZOOKEEPER = `java -Xmx128m -XX:TieredStopAtLevel=1 -Dzookeeper.admin.enableServer=false \\
  -cp /usr/share/java/zookeeper.jar org.apache.zookeeper.server.ZooKeeperServerMain 2181 /run/zookeeper &>/dev/null &
until (exec 3<>/dev/tcp/127.0.0.1/2181; echo srvr >&3; timeout ${PROBE_SECONDS} grep -q Mode <&3) 2>/dev/null; do
  kill -0 $!; sleep 0.3
done`;

const checkNodes = (condition: string): string => `curl -s ${API}/v1/nodes | jq -e '., (${condition})'`;
const CLUSTER_INTACT = checkNodes(
  'all(.status == "alive") and any(.leader) and map(.subnets.dcos[0]) == ["10.240.0.0/24", "10.240.1.0/24"]',
);

/** The walks run in this order and share two hosts: first as a gossip cluster, then as a static cluster. */
export const WALKS: readonly Walk[] = [
  {
    page: "docs/start/getting-started.md",
    on: ["a", "b"],
    until: "### Leave the cluster",
    replace: { "docker compose": "docker-compose", "~/": `${WORK_DIR}/` },
    steps: {
      "cd ~/hello && docker compose down": { verify: "! docker network inspect hello_default" },
      "dcos-net trace l7": { prints: /hello.web/ },
      "rm /etc": {
        before: `test ! -e ${WORK_DIR}/hello/compose.override.yaml`,
        verify: "! dcos-net l7 ls | grep hello",
      },
      "dcos-net init": { verify: "dcos-net status" },
      "dcos-net join": { prints: /node-b-\w{12}.*node-a-\w{12}/s, verify: CLUSTER_INTACT },
    },
  },
  { page: "docs/guides/services/l7.md", on: ["a"], from: "## Disable the load balancer" },
  {
    page: "docs/start/installation.md",
    on: ["b"],
    steps: {
      nft: {
        before: "nft 'add table inet filter; add chain inet filter input { type filter hook input priority 0; }'",
      },
    },
  },
  { page: "docs/guides/networks/docker.md", on: ["b"], replace: PRIVATE_RANGE },
  { page: "docs/troubleshooting/docker-start.md", on: ["b"], steps: { nft: { prints: /tcp \. 8080/ } } },
  {
    page: "docs/troubleshooting/vip-does-not-answer.md",
    on: ["b"],
    steps: { "dcos-net trace": { prints: /10\.240\.0\.\d+:80/ } },
  },
  {
    page: "docs/troubleshooting/name-not-found.md",
    on: ["b"],
    steps: { "dcos-net dns query": { status: 1, prints: /NXDOMAIN/ } },
  },
  { page: "docs/troubleshooting/names-of-others.md", on: ["b"], steps: { dig: { prints: /EDE: 2[02]/ } } },
  { page: "docs/guides/dcos/mesos.md", on: ["b"] },
  { page: "docs/guides/networks/runtimes.md", on: ["a"] },
  { page: "docs/reference/task-files.md", on: ["a"], replace: PRIVATE_RANGE },
  {
    page: "docs/guides/operations/web-ui.md",
    on: ["a"],
    steps: { "dcos-net ui": { prints: /127\.0\.0\.1:62080\/ui\// } },
  },
  {
    page: "docs/guides/services/dns-setup.md",
    on: ["a"],
    steps: {
      "dcos-net dns resolvconf": { prints: /nameserver 198\.51\.100\.1/ },
      "dig +short @127.0.0.1 -p 5300 _http": { prints: /^1 1 8080 shop-/ },
    },
  },
  {
    page: "docs/guides/services/vips.md",
    on: ["a", "b"],
    steps: { "dcos-net vip show": { prints: /^(?=.*10\.240\.0\.\d+:8080)(?=.*10\.240\.1\.\d+:8080)/s } },
  },
  {
    page: "docs/guides/security/policy.md",
    on: ["a"],
    steps: {
      "dcos-net policy apply shop.yaml --dry-run": { prints: /would create policy shop-db/ },
      "docker exec blog-web": { status: 1, prints: /refused/ },
      "dcos-net policy check": { prints: /ingress rule 1 of policy shop-db/ },
    },
  },
  {
    page: "docs/reference/api.md",
    on: ["a"],
    replace: {
      "web.lab": "web.shop",
      "_tcp.lab": "_tcp.shop",
      "name=shop": "name=web",
      "10.77.0.3": "192.168.7.12",
      "forget n2": "forget node-b",
    },
    // The page shows output from a different cluster.
    steps: {
      "curl -s -H 'Host": { prints: /"code":"permission"/ },
      "curl -s -H 'Content-Type": { prints: /"code":"busy"/ },
      [`curl -s '${API}/v1/vips`]: { prints: /"vip":"web\.shop\.l4lb\.thisdcos\.directory:80"/ },
      [`curl -s '${API}/v1/tasks`]: { prints: /"generation".*"name":"web"/s },
      [`curl -s '${API}/v1/facts`]: { prints: /"generation".*"kind":"status"/s },
      [`curl -s ${API}/v1/hosts`]: { prints: /"host".*"ip":"10\.240\.0\./ },
      [`curl -s ${API}/v1/services`]: { prints: /"service":"_web\._tcp\.shop/ },
      "dcos-net node ls": { prints: /192\.168\.7\.11.*192\.168\.7\.12/s },
      "dcos-net node forget n2": { status: 1, prints: /node-b/ },
      "dcos-net task ls": { prints: /web +shop/ },
    },
  },
  {
    page: "docs/guides/services/l7.md",
    on: ["a"],
    until: "## Disable the load balancer",
    // The web server from docs/guides/networks/docker.md acts as the wiki.
    replace: { "10.0.0.7": "10.240.0.130" },
    steps: {
      "dcos-net l7 ls": { prints: /shop\.example\.com/ },
      "dcos-net pool endpoints": { prints: /8000 +192\.168\.7\.11/ },
      "curl --silent --fail": { prints: /^hello$/m },
      "dcos-net pool delete": { verify: "! curl -s http://192.168.7.11:8000/" },
    },
  },
  { page: "docs/guides/services/l7-tls.md", on: ["a"] },
  {
    page: "docs/guides/services/l7.md",
    on: ["a"],
    from: "## Disable the load balancer",
    steps: { systemctl: { verify: "! curl -s http://192.168.7.11/" } },
  },
  {
    page: "docs/guides/security/secret-rotation.md",
    on: ["a", "b"],
    staysConnected: true,
    steps: {
      "cd /etc": { before: "cp /etc/dcos-net/secret /run/old-secret" },
      "rm /etc": { verify: "! grep -rFf /run/old-secret /etc/dcos-net" },
      "dcos-net node ls": { verify: CLUSTER_INTACT },
    },
  },
  { page: "docs/guides/operations/upgrade.md", on: ["b"] },
  {
    page: "docs/guides/networks/add-overlay.md",
    on: ["a"],
    steps: { "dcos-net network inspect": { prints: /10\.238\.22\d\.0\/24 .* ok/ } },
  },
  {
    page: "docs/guides/networks/compose.md",
    on: ["a", "b"],
    replace: { "docker compose": "docker-compose" },
    steps: {
      "dcos-net compose remove": { verify: "test $(ls -A /run/here/shop) = compose.yaml; ! ip link show d-shop_back" },
    },
  },
  {
    page: "docs/guides/operations/backup.md",
    on: ["a"],
    replace: { "/root/": "./" },
    steps: {
      "dcos-net restore": { before: "rm /var/lib/dcos-net/overlay.store" },
      "dcos-net node ls": { verify: CLUSTER_INTACT },
    },
  },
  {
    page: "docs/guides/operations/masters.md",
    on: ["a"],
    replace: { "10.0.0.1:2181,10.0.0.2:2181,10.0.0.3:2181": "192.168.7.11:2181" },
    steps: {
      "dcos-net node promote node-b": { verify: checkNodes('map(select(.leader).hostname) == ["node-b"]') },
      "dcos-net store move zk": { before: START_ZOOKEEPER, verify: `${CLUSTER_INTACT}; dcos-net status` },
      "dcos-net store show": { verify: `${CLUSTER_INTACT}; ${checkNodes('all(.role == "master")')}` },
      "dcos-net store move file": { verify: `${CLUSTER_INTACT}; ${checkNodes('map(.role) == ["master", "agent"]')}` },
    },
  },
  { page: "docs/guides/operations/nodes.md", on: ["a"], until: "## Remove a node" },
  {
    page: "docs/start/getting-started.md",
    on: ["b"],
    from: "### Leave the cluster",
    steps: { "dcos-net leave": { before: REMOVE_CONTAINERS, verify: "! ip link show vtep1024" } },
  },
  {
    page: "docs/guides/operations/nodes.md",
    on: ["a"],
    from: "## Remove a node",
    steps: { "dcos-net node forget": { verify: checkNodes("length == 1") } },
  },
  { page: "docs/guides/operations/uninstall.md", on: ["a"], steps: { systemctl: { before: REMOVE_CONTAINERS } } },
  {
    page: "docs/guides/networks/static-cluster.md",
    on: ["a", "b"],
    steps: { mkdir: { before: "rm -rf /etc/dcos-net /var/lib/dcos-net; dcos-net cni install" } },
  },
  {
    page: "docs/troubleshooting/hosts-do-not-reach.md",
    on: ["b"],
    steps: {
      "dcos-net overlay peers": { prints: /node-a +192\.168\.7\.11/ },
      "dcos-net overlay show": { prints: /64000.*1450/s },
    },
  },
  {
    page: "docs/troubleshooting/host-port.md",
    on: ["a"],
    steps: {
      nft: {
        before: "podman run --detach --name port --network dcos --publish 8080:80 docker.io/library/busybox httpd -f",
        prints: /tcp \. 8080 comment "dcos \w+ eth0" : 9\.0\.0\.\d+ \. 80/,
      },
    },
  },
  {
    page: "docs/troubleshooting/no-address.md",
    on: ["a"],
    steps: { tail: { prints: /"outcome":"ok"/ }, "dcos-net config show": { prints: /\/etc\/cni\/net\.d/ } },
  },
  {
    page: "docs/troubleshooting/pool-exhausted.md",
    on: ["a"],
    steps: {
      "dcos-net ipam show": { prints: /SIZE.*ORPHANED.*dcos/s },
      "dcos-net ipam check": { before: ": >/var/lib/cni/networks/dcos/9.0.0.99", status: 1, prints: /9\.0\.0\.99/ },
      "dcos-net ipam gc --network dcos --leaked": {
        before: "cd /var/lib/cni/networks/dcos; printf 'gone\\r\\neth0' >9.0.0.98; touch -d '1 hour ago' 9.0.0.98",
        prints: /9\.0\.0\.98/,
      },
      "dcos-net ipam gc --network": { prints: /9\.0\.0\.99/ },
      "dcos-net ipam gc --valid": { prints: /9\.0\.0\.\d+/, verify: "dcos-net ipam check" },
    },
  },
  {
    page: "docs/troubleshooting/removed-by-hand.md",
    on: ["b"],
    steps: {
      "dcos-net status": { before: "ip link delete m-dcos", prints: /m-dcos/, verify: "ip link show m-dcos" },
      "dcos-net overlay show": {
        before: "systemctl stop dcos-net-agent; ip route flush dev vtep1024",
        status: 1,
        prints: /9\.0\.0\.0\/24 via 44\.128\.0\.1/,
        verify: "! dcos-net status",
      },
    },
  },
  {
    page: "docs/guides/networks/migration.md",
    on: ["b"],
    steps: {
      "dcos-net cni install": { verify: "test -x /opt/cni/bin/bridge" },
      "dcos-net cni uninstall": { verify: "test ! -e /opt/cni/bin/bridge" },
    },
  },
  {
    page: "docs/internals/development.md",
    on: ["b"],
    directory: ROOT,
    replace: {
      "--mount bash\n": "--mount bash -e <<'WALK'\n",
      "DEL dist/cni/dcos </run/demo.conf": "DEL dist/cni/dcos </run/demo.conf\nWALK",
      // The task takes a moment to reach the other node, and no server listens behind it.
      "on2 dcos-net facts":
        "until on2 dcos-net dns query shop.file.containerip.dcos.thisdcos.directory; do sleep 0.1; done\n on2 dcos-net facts",
      "on2 dcos-net trace": 'fails() { ! "$@"; }; fails on2 dcos-net trace',
    },
  },
  { page: "docs/internals/security.md", on: ["a"] },
];

/** Commands that these hosts cannot run, as "page: command prefix", with the file that exercises the same operation. */
export const TESTED_ELSEWHERE: Readonly<Record<string, string>> = {
  "docs/guides/networks/direct-routing.md: dcos-net status": "test/cluster/direct-routing.test.ts",
  "docs/guides/networks/direct-routing.md: dcos-net overlay explain": "test/cluster/direct-routing.test.ts",
  "docs/guides/networks/nat.md: ": "test/systemd/nat-home.test.ts",
  "README.md: apt-get": "scripts/fresh-root",
  "README.md: dcos-net compose": "test/cluster/manual.test.ts",
  "README.md: dcos-net init": "test/cluster/manual.test.ts",
  "docs/start/demo.md: make demo": "scripts/fresh-root",
  "docs/start/demo.md: dist/dcos-net lab": "test/docker/docker-lab.test.ts",
  "docs/start/getting-started.md: apt": "test/install/packages.test.ts",
  "docs/start/installation.md: install": "test/install/packages.test.ts",
  "docs/guides/operations/unattended.md: (umask": "test/cluster/unattended.test.ts",
  "docs/guides/operations/unattended.md: dcos-net": "test/cluster/unattended.test.ts",
  "docs/guides/operations/upgrade.md: dcos-net rollback": "test/cluster/rollback.test.ts",
  "docs/guides/operations/upgrade.md: apt": "test/install/packages.test.ts",
  "docs/guides/operations/upgrade.md: install": "test/install/packages.test.ts",
  "docs/reference/configuration.md: (umask": "test/support/lab.ts",
  "docs/guides/dcos/migration-dcos.md: mkdir": "test/cluster/migrate.test.ts",
  "docs/guides/dcos/migration-dcos.md: dcos-net": "test/cluster/migrate.test.ts",
  "docs/guides/networks/runtimes.md: mkdir -p /usr/local/lib/netavark": "test/peers/podman5.test.ts",
  "docs/guides/networks/runtimes.md: podman network": "test/peers/podman5.test.ts",
  "docs/guides/networks/runtimes.md: podman run --detach --name web --network dcos": "test/peers/podman5.test.ts",
  "docs/guides/networks/runtimes.md: ctr": "test/peers/containerd.test.ts",
  "docs/reference/api.md: dcos-net node forget n3": "test/cluster/manual.test.ts",
  "docs/reference/api.md: curl -sN": "test/unit/agent/http/events.test.ts",
  "docs/troubleshooting/hosts-do-not-reach.md: dcos-net trace --from": "test/cluster/vips.test.ts",
};

export function isTestedElsewhere({ page, command }: Step): boolean {
  return Object.keys(TESTED_ELSEWHERE).some((prefix) => `${page}: ${command}`.startsWith(prefix));
}

export function walkSteps({ page, from, until }: Walk): Step[] {
  const first = from === undefined ? 0 : findHeading(page, from);
  const last = until === undefined ? Number.POSITIVE_INFINITY : findHeading(page, until);
  return parseSteps(page).filter((step) => step.line > first && step.line < last && !isTestedElsewhere(step));
}

function findHeading(page: string, heading: string): number {
  const index = readPage(page).split("\n").indexOf(heading);
  if (index === -1) throw new Error(`${page} has no heading "${heading}"`);
  return index + 1;
}

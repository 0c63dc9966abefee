import { PROBE_SECONDS } from "../wait.ts";
import { WORK_DIR } from "./hosts.ts";
import { parseSteps, ROOT, readPage, type Step } from "./manual.ts";

/** Additional setup and assertions for a step. Scripts run on the step's host. */
export interface StepOptions {
  /** Creates the situation that the page assumes. */
  readonly before?: string;
  /** The expected exit status; 0 by default. */
  readonly status?: number;
  /** A pattern for the output, used instead of any output on the page. */
  readonly prints?: RegExp;
  /** Repeats a command that is not a query, but fails until the previous step has reached the other node. */
  readonly isRetried?: boolean;
  /** Checks the step's effect. It is retried until it succeeds. */
  readonly verify?: string;
  /** Like `verify`, for an effect that needs the step on all hosts. */
  readonly verifyAll?: string;
  /** A directory that the text tells the reader to copy after the step. */
  readonly copiesToNodeB?: string;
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

const API = "http://127.0.0.1:62080";
const LEASES = "/var/lib/cni/networks/dcos";
const AS_NOBODY = "setpriv --reuid 65534";
/** ZooKeeper may never answer a connection that it accepts during startup, so each probe has a timeout. */
const START_ZOOKEEPER = `java -Xmx128m -XX:TieredStopAtLevel=1 -XX:-UsePerfData \\
  -Dzookeeper.admin.enableServer=false -cp /usr/share/java/zookeeper.jar \\
  org.apache.zookeeper.server.ZooKeeperServerMain 2181 /run/zookeeper &>/dev/null &
until (exec 3<>/dev/tcp/127.0.0.1/2181; echo srvr >&3; timeout ${PROBE_SECONDS} grep -q Mode <&3) 2>/dev/null; do
  kill -0 $!; sleep 0.3
done`;

const checkNodes = (condition: string): string => `curl -s ${API}/v1/nodes | jq -e '., (${condition})'`;
const CLUSTER_INTACT = checkNodes(
  'all(.status == "alive") and any(.leader) and map(.subnets.dcos[0]) == ["10.240.0.0/24", "10.240.1.0/24"]',
);
const MASTER_IS_A = `${CLUSTER_INTACT}; ${checkNodes('map(.role) == ["master", "agent"]')}`;
const REQUEST_HELLO = "curl -sf --header 'Host: hello.example.com' http://192.168.7.11/ | grep 'Hello, visitor [0-9]'";
const GREETING = /^Hello, visitor \d/;
const hasSetting = (key: string, value: string): string => `dcos-net config show | grep -E '^${key} +"?${value}\\b'`;
/** The script fails if `command` succeeds. `set -e` ignores a plain `!` before the last command. */
const not = (command: string): string => `if ${command}; then false; fi`;

export const TUTORIAL = "docs/start/getting-started.md";
export const REPLICAS_GUIDE = "docs/guides/replicas.md";

/** The hosts have Compose 1. */
const COMPOSE_1 = {
  "docker compose": "docker-compose",
  "hello-web-1": "hello_web_1",
  "hello-db-1": "hello_db_1",
};
const ON_TUTORIAL_HOSTS = {
  page: TUTORIAL,
  on: ["a", "b"],
  directory: `${WORK_DIR}/hello`,
  // These hosts have no CA. test/systemd/tutorial.test.ts runs the page with one.
  replace: {
    ...COMPOSE_1,
    "~/": `${WORK_DIR}/`,
    "--email admin@example.com": "--no-acme",
    "https://hello.example.com/": "--header 'Host: hello.example.com' http://192.168.7.11/",
  },
} as const;
const BACKUP = { page: "docs/operations/backup.md", on: ["a"], replace: { "/root/": "./" } } as const;

const SET_UP: Walk = {
  ...ON_TUTORIAL_HOSTS,
  until: "## Clean up",
  steps: {
    "dcos-net init": { verify: "dcos-net status" },
    "dcos-net join": { prints: /node-b-\w{12}.*node-a-\w{12}/s, verify: CLUSTER_INTACT },
    curl: { prints: GREETING, verify: "ip route get 10.240.0.1 | grep dcos-wg" },
    "dcos-net ps": { prints: /db\.hello .* node-a.*web\.hello .* node-b/s },
    "dcos-net trace l7": { prints: /web\.hello/ },
  },
};

const GUIDES: readonly Walk[] = [
  {
    page: "docs/start/install.md",
    on: ["b"],
    steps: {
      nft: {
        before: "nft 'add table inet filter; add chain inet filter input { type filter hook input priority 0; }'",
        verify: "nft list chain inet filter input | grep 62501; nft delete table inet filter",
      },
    },
  },
  {
    page: "docs/guides/compose.md",
    on: ["a", "b"],
    replace: COMPOSE_1,
    steps: {
      "dcos-net compose status": { prints: /db +node-a.*web +node-b/s, verify: "curl -sf http://192.168.7.12:8088/" },
      "dcos-net compose remove": {
        verify: `test $(ls -A ${WORK_DIR}/shop) = compose.yaml; ! ip link show d-shop_back`,
      },
    },
  },
  {
    page: "docs/guides/docker.md",
    on: ["a"],
    steps: { "dcos-net network rm": { isRetried: true, verify: "! dcos-net network ls | grep team" } },
  },
  {
    page: "docs/guides/podman.md",
    on: ["a"],
    from: "## Podman 4",
    steps: {
      "podman run --detach": { verify: "curl -sf http://192.168.7.11:8080/ | grep hello" },
      "podman rm": { verify: "! nft list map ip dcos_host_ports ports | grep 8080" },
      "dcos-net cni config": { prints: /^10\.\d+\.\d+\.\d+\s/m },
    },
  },
  {
    page: "docs/guides/networks.md",
    on: ["a"],
    until: "## Set up a static cluster",
    steps: {
      "dcos-net network inspect": { prints: /node-a.* 10\.\d+\.\d+\.0\/24 .* ok.*node-b.* 10\.\d+\.\d+\.0\/24 .* ok/s },
      "docker run --rm --network payments": { prints: /inet 10\.\d+\.\d+\.\d+\// },
      "docker run --rm --network lan": { prints: /inet 172\.20\.0\.2\// },
      "dcos-net network rm": { isRetried: true, verify: "! dcos-net network ls | grep -wE 'payments|lan'" },
    },
  },
  // This page ends without encryption, which the fast paths need.
  {
    page: "docs/guides/encryption.md",
    on: ["a"],
    steps: {
      "dcos-net encryption set required": {
        before: "dcos-net encryption set off",
        verify: `ip route get 10.240.1.1 | grep dcos-wg; ${REQUEST_HELLO}`,
      },
      "dcos-net encryption status": { prints: /node-b.* encrypted/ },
      "dcos-net encryption rotate": {
        before: "cp /var/lib/dcos-net/wireguard.key /run/old-key",
        verify: `${not("cmp /var/lib/dcos-net/wireguard.key /run/old-key")}; ${REQUEST_HELLO}`,
      },
      "dcos-net encryption set off": { verify: `ip route get 10.240.1.1 | grep vtep1024; ${REQUEST_HELLO}` },
    },
  },
  {
    page: "docs/guides/fast-paths.md",
    on: ["a"],
    steps: {
      "dcos-net config set": { verify: "ip route show table 4171 | grep 10.240.1.0/24" },
      "dcos-net status": { prints: /direct.*node-b/ },
      "dcos-net config unset": { verify: `${not("ip route show table all | grep 'table 4171'")}; ${REQUEST_HELLO}` },
    },
  },
  {
    page: "docs/guides/dns.md",
    on: ["a"],
    steps: {
      getent: { prints: /^127\.0\.0\.1 /, verify: "grep 'nameserver 198.51.100.1' /etc/resolv.conf" },
      "dcos-net config unset": { verify: 'test "$(grep -m 1 ^nameserver /etc/resolv.conf)" = "nameserver 192.0.2.53"' },
    },
  },
  {
    page: "docs/guides/virtual-ips.md",
    on: ["a"],
    steps: { "dcos-net vip show": { prints: /^(?=.*10\.240\.0\.\d+:8080)(?=.*10\.240\.1\.\d+:8080)/s } },
  },
  {
    page: "docs/guides/https.md",
    on: ["a"],
    until: "## Disable the load balancer",
    // These hosts have no CA. test/systemd/l7-publish.test.ts runs the two commands as written.
    replace: {
      "--email admin@example.com": "--no-acme",
      "--silent https://shop.example.com/": "--silent --header 'Host: shop.example.com' http://192.168.7.11/",
      "trace l7 https:": "trace l7 http:",
    },
    steps: {
      "dcos-net l7 ls": { prints: /shop\.example\.com/ },
      "dcos-net trace l7": { prints: /10\.240\.1\.\d+:8080/ },
      "rm shop.crt": { verify: `${not("dcos-net l7 ls | grep shop")}; ${REQUEST_HELLO}` },
    },
  },
  {
    ...ON_TUTORIAL_HOSTS,
    page: REPLICAS_GUIDE,
    steps: {
      "dcos-net ps": { prints: /hello_web_1.*hello_web_2/s },
      "dcos-net l7 ls": { prints: /web\.hello.* 2\/2/ },
      "dcos-net status": { status: 1, prints: /belongs to web\.hello.*binding set hello\.example\.com staging/s },
      curl: { prints: GREETING, verify: "dcos-net status" },
      "docker compose up --detach --scale web=1": { verify: REQUEST_HELLO },
    },
  },
  {
    page: "docs/guides/policy.md",
    on: ["a"],
    steps: {
      "dcos-net policy apply db.yaml --dry-run": { prints: /would create policy hello-db/ },
      "dcos-net policy apply": { verify: REQUEST_HELLO },
      "dcos-net policy check": { prints: /ingress rule 1 of policy hello-db/ },
      "docker run": { status: 1, prints: /refused/ },
      "dcos-net policy denied": { prints: /tcp\/6379/ },
      "dcos-net policy rm": {
        verify: "docker run --rm --network hello_default redis redis-cli -h db ping | grep PONG",
      },
    },
  },
  {
    page: "docs/guides/policy-audit.md",
    on: ["a"],
    steps: {
      curl: { prints: GREETING },
      "dcos-net policy denied": { prints: /^(?=.*tcp\/80\b)(?=.*tcp\/6379)(?=.*hello-audit)/s },
      "dcos-net policy suggest >": { verify: `grep tcp/6379 ${WORK_DIR}/suggested.yaml` },
      "dcos-net policy apply hello.yaml": {
        verify: `${REQUEST_HELLO}
          ! docker run --rm --network hello_default redis redis-cli -h db ping`,
      },
      "dcos-net policy rm": { verify: "! dcos-net policy ls | grep hello" },
    },
  },
  { page: "docs/mesos/tasks.md", on: ["b"] },
];

const REFERENCES: readonly Walk[] = [
  {
    page: "docs/reference/configuration.md",
    on: ["a"],
    staysConnected: true,
    steps: {
      "dcos-net config set dns_workers": { verify: `${hasSetting("dns_workers", "2")}; ${REQUEST_HELLO}` },
      "dcos-net config unset dns_workers": { verify: hasSetting("dns_workers", "0") },
      "dcos-net config set": { verify: hasSetting("log_level", "debug") },
      "dcos-net config unset": { verify: hasSetting("log_level", "info") },
    },
  },
  {
    page: "docs/reference/task-files.md",
    on: ["a"],
    steps: { rm: { verify: "! dcos-net task ls | grep billing" } },
  },
  {
    page: "docs/reference/services.md",
    on: ["a"],
    steps: {
      "dcos-net binding ls": { prints: /\*\.shop\.example\.com +sales/ },
      "dcos-net binding rm": { verify: "! dcos-net binding ls | grep sales" },
    },
  },
  {
    page: "docs/reference/pool-format.md",
    on: ["a"],
    steps: {
      "dcos-net pool endpoints": { prints: /8000 +192\.168\.7\.11/ },
      curl: { prints: GREETING },
      "dcos-net pool delete": { verify: "! curl -s http://192.168.7.11:8000/" },
    },
  },
  {
    page: "docs/reference/cni.md",
    on: ["b"],
    steps: {
      "dcos-net cni install --as": { verify: "test -x /opt/cni/bin/bridge" },
      "dcos-net cni uninstall": { verify: "test ! -e /opt/cni/bin/bridge; test ! -e /opt/cni/bin/dcos" },
      "dcos-net cni install": { verify: "test -x /opt/cni/bin/dcos" },
    },
  },
  {
    page: "docs/internals/security.md",
    on: ["a"],
    steps: {
      "nft add rule": { verify: `curl -s ${API}/v1/nodes; ! ${AS_NOBODY} curl -s ${API}/v1/nodes` },
      "nft delete": { verify: `${AS_NOBODY} curl -s ${API}/v1/nodes` },
    },
  },
];

const TROUBLESHOOTING: readonly Walk[] = [
  {
    page: "docs/troubleshooting/status.md",
    on: ["a"],
    steps: {
      "dcos-net status": { prints: /^healthy/, verify: "dcos-net status --verbose | grep -E '^verified +all paths'" },
      "dcos-net config set": { verify: "! ip link show dcos-net-canary" },
      "dcos-net config unset": { verify: "ip link show dcos-net-canary" },
    },
  },
  {
    page: "docs/troubleshooting/trace.md",
    on: ["a"],
    replace: COMPOSE_1,
    steps: {
      "dcos-net trace --from": { prints: /all hops are ok/ },
      "dcos-net trace l7": { prints: /web\.hello/ },
    },
  },
  {
    page: "docs/troubleshooting/symptoms.md",
    on: ["a"],
    steps: {
      "dcos-net overlay explain": { prints: /node-a/ },
      "dcos-net overlay peers": { prints: /node-a.* 192\.168\.7\.11/ },
      "dcos-net overlay show": { prints: /64000.*1450/s },
      "dig @": { prints: /EDE: 2[02]/ },
      "dcos-net ipam show": { prints: /SIZE.*ORPHANED.*dcos/s },
      "dcos-net ipam check": { before: `: >${LEASES}/10.240.0.99`, status: 1, prints: /10\.240\.0\.99/ },
      "dcos-net ipam gc": {
        before: `cd ${LEASES}; printf 'gone\\r\\neth0' >10.240.0.98; touch -d '1 hour ago' 10.240.0.98`,
        prints: /^(?=.*10\.240\.0\.98)(?=.*10\.240\.0\.99)/s,
        verify: "dcos-net ipam check",
      },
    },
  },
];

const OPERATIONS: readonly Walk[] = [
  {
    page: "docs/operations/monitoring.md",
    on: ["a"],
    steps: {
      "dcos-net ui": { prints: /127\.0\.0\.1:62080\/ui\// },
      "dcos-net traffic --by-node": { prints: /^(?=.*node-a)(?=.*node-b)/s },
      "dcos-net traffic": { before: REQUEST_HELLO, prints: /web.*db/ },
    },
  },
  {
    page: "docs/operations/upgrade.md",
    on: ["b"],
    steps: { "dcos-net rollback": { verify: "dcos-net status" } },
  },
  {
    page: "docs/operations/secrets.md",
    on: ["a", "b"],
    staysConnected: true,
    steps: {
      "dcos-net secret rotate": {
        before: "cp /etc/dcos-net/secret /run/old-secret",
        verify: "! cmp /etc/dcos-net/secret /run/old-secret",
      },
      "dcos-net secret ls": { prints: /^(?=.*node-a)(?=.*node-b)/s },
      "cd /etc": { before: "cp /etc/dcos-net/secret /run/old-secret" },
      "rm /etc": { verify: `${not("grep -rFf /run/old-secret /etc/dcos-net")}; ${CLUSTER_INTACT}` },
    },
  },
  { ...BACKUP, until: "## Rebuild the cluster" },
  {
    ...BACKUP,
    from: "## Restore before the master starts",
    steps: {
      "dcos-net restore": { before: "rm /var/lib/dcos-net/overlay.store" },
      "dcos-net node ls": { verify: CLUSTER_INTACT },
    },
  },
  {
    page: "docs/operations/nodes.md",
    on: ["a"],
    until: "## Remove a node",
    // The database has only one replica.
    replace: { "node-b --wait": "node-b --wait --force" },
    steps: {
      "dcos-net token create": { prints: /dcos-net join 192\.168\.7\.11 --token/ },
      "dcos-net token revoke": { verify: `dcos-net token ls --json | jq -e 'map(.state) | unique == ["revoked"]'` },
      "dcos-net drain node node-b --wait": { before: not("dcos-net drain node node-b"), verify: not(REQUEST_HELLO) },
      "dcos-net drain node node-b --off": { verify: REQUEST_HELLO },
    },
  },
  {
    page: "docs/operations/nodes.md",
    on: ["a"],
    from: "## Replace the master",
    steps: {
      "dcos-net node promote node-b": { verify: checkNodes('map(select(.leader).hostname) == ["node-b"]') },
      "dcos-net node promote node-a": { verify: MASTER_IS_A },
    },
  },
  {
    page: "docs/operations/failover.md",
    on: ["a"],
    // Each ensemble has one member, on the first host.
    replace: {
      ",10.0.0.2:2181,10.0.0.3:2181": "",
      ",10.0.0.2=https://10.0.0.2:2380,10.0.0.3=https://10.0.0.3:2380": "",
      ",10.0.0.2,10.0.0.3": "",
      "10.0.0.1": "192.168.7.11",
    },
    steps: {
      "mkdir -p /etc/etcd": { copiesToNodeB: "/etc/etcd" },
      "dcos-net store move \\": { isRetried: true, verify: `${CLUSTER_INTACT}; dcos-net status` },
      "dcos-net store move zk": { before: START_ZOOKEEPER, verify: `${CLUSTER_INTACT}; dcos-net status` },
      "dcos-net store show": {
        prints: /etcd:.*\n.*node-a, node-b/,
        verify: `${CLUSTER_INTACT}; ${checkNodes('all(.role == "master")')}`,
      },
      "dcos-net node demote": { verify: MASTER_IS_A },
      "dcos-net store move file": { verify: `${MASTER_IS_A}; ! dcos-net store show | grep zk://` },
    },
  },
];

const DISMANTLING: readonly Walk[] = [
  {
    ...ON_TUTORIAL_HOSTS,
    from: "## Clean up",
    until: "### Leave the cluster",
    steps: {
      "docker compose down": { verify: "! docker network inspect hello_default" },
      "dcos-net compose remove": {
        verify: `test ! -e ${WORK_DIR}/hello/compose.override.yaml && ! dcos-net l7 ls | grep hello`,
      },
    },
  },
  {
    page: "docs/guides/https.md",
    on: ["a"],
    from: "## Disable the load balancer",
    steps: { "dcos-net publish": { verify: "! curl -s http://192.168.7.11/" } },
  },
  // The pages have removed all their containers, or `leave` would refuse.
  {
    ...ON_TUTORIAL_HOSTS,
    from: "### Leave the cluster",
    steps: { "dcos-net leave": { verify: "! ip link show vtep1024" } },
  },
  {
    page: "docs/operations/nodes.md",
    on: ["a"],
    from: "## Remove a node",
    until: "## Replace the master",
    steps: { "dcos-net node forget": { verify: checkNodes("length == 1") } },
  },
  // The backup is from the time when the cluster had both nodes and the tutorial's network.
  {
    ...BACKUP,
    from: "## Rebuild the cluster",
    until: "## Restore before the master starts",
    steps: {
      "dcos-net init": {
        before: "dcos-net leave",
        verify: "dcos-net node ls | grep '(restored).*10.240.1.0/24'; dcos-net network ls | grep hello_default",
      },
    },
  },
  {
    page: "docs/operations/uninstall.md",
    on: ["a"],
    steps: { systemctl: { verify: "! ip link show vtep1024" } },
  },
];

/** These examples need hosts that are not in the tutorial's cluster. */
const AFTERWARD: readonly Walk[] = [
  {
    page: "docs/guides/networks.md",
    on: ["a", "b"],
    from: "## Set up a static cluster",
    steps: {
      mkdir: { before: "rm -rf /etc/dcos-net /var/lib/dcos-net; dcos-net cni install" },
      systemctl: { verifyAll: "dcos-net status; dcos-net overlay peers | grep '10.240.[01].0/24'" },
    },
  },
  // The diagnostic commands run again, now with faults to find.
  {
    page: "docs/troubleshooting/status.md",
    on: ["a"],
    until: "## The canary",
    steps: {
      "dcos-net status": {
        before: "ip link delete m-dcos",
        verify: "ip link show m-dcos && dcos-net status --verbose | grep m-dcos",
      },
    },
  },
  {
    page: "docs/troubleshooting/symptoms.md",
    on: ["b"],
    until: "## A cluster name does not resolve",
    steps: {
      "dcos-net overlay peers": {
        prints: /node-a +192\.168\.7\.11/,
        verify: `ping -c 1 -W ${PROBE_SECONDS} 10.240.0.1`,
      },
      "dcos-net overlay show": {
        before: "systemctl stop dcos-net-agent; ip route flush dev vtep1024",
        status: 1,
        prints: /10\.240\.0\.0\/24 via 10\.238\.240\.1/,
        verify: "! dcos-net status",
      },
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
];

/** The walks run in this order and share two hosts. Until the clean-up, each leaves the tutorial's cluster intact. */
export const WALKS: readonly Walk[] = [
  SET_UP,
  ...GUIDES,
  ...REFERENCES,
  ...TROUBLESHOOTING,
  ...OPERATIONS,
  ...DISMANTLING,
  ...AFTERWARD,
];

/** Commands that these hosts cannot run, as "page: command prefix", with the file that runs the same command. */
export const TESTED_ELSEWHERE: Readonly<Record<string, string>> = {
  "README.md: apt-get": "scripts/fresh-root",
  "README.md: curl": "test/systemd/tutorial.test.ts",
  "docs/start/demo.md: make demo": "scripts/fresh-root",
  "docs/start/getting-started.md: curl -fsSL": "test/systemd/tutorial.test.ts",
  "docs/start/install.md: curl": "test/systemd/install-script.test.ts",
  "docs/mesos/load-balancers.md: docker": "test/install/image.test.ts",
  "docs/start/install.md: install": "test/install/contents.test.ts",
  "docs/operations/upgrade.md: apt": "test/install/packages.test.ts",
  "docs/operations/automation.md: ": "test/cluster/unattended.test.ts",
  "docs/guides/nomad.md: ": "test/systemd/nomad.test.ts",
  "docs/guides/nat.md: ": "test/systemd/nat-home.test.ts",
  "docs/guides/podman.md: dcos-net network": "test/systemd/quadlet.test.ts",
  "docs/guides/podman.md: podman network": "test/systemd/quadlet.test.ts",
  "docs/guides/podman.md: mkdir": "test/systemd/quadlet.test.ts",
  "docs/guides/podman.md: systemctl": "test/systemd/quadlet.test.ts",
  "docs/guides/podman.md: podman run --rm --network shop": "test/systemd/quadlet.test.ts",
  "docs/guides/podman.md: podman compose": "test/systemd/quadlet.test.ts",
  "docs/mesos/migration.md: ": "test/cluster/migrate.test.ts",
};

export function isTestedElsewhere({ page, command }: Step): boolean {
  return Object.keys(TESTED_ELSEWHERE).some((prefix) => `${page}: ${command}`.startsWith(prefix));
}

export function walkSteps({ page, from, until }: Walk, includesAll = false): Step[] {
  const first = from === undefined ? 0 : findHeading(page, from);
  const last = until === undefined ? Number.POSITIVE_INFINITY : findHeading(page, until);
  return parseSteps(page).filter(
    (step) => step.line > first && step.line < last && (includesAll || !isTestedElsewhere(step)),
  );
}

function findHeading(page: string, heading: string): number {
  const index = readPage(page).split("\n").indexOf(heading);
  if (index === -1) throw new Error(`${page} has no heading "${heading}"`);
  return index + 1;
}

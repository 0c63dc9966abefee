import { writeFileSync } from "node:fs";
import { expect } from "chai";
import type { TraceOutput } from "../../diagnosis/trace/output.ts";
import {
  OUTSIDE,
  repeatScript,
  runScript,
  startClientCluster,
  startServers,
  stopLoops,
} from "../support/diagnosis/canary-clients.ts";
import { expectVerified } from "../support/diagnosis/canary-lab.ts";
import { listCommands, Remedies } from "../support/diagnosis/remedies.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { PROBE_SECONDS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

const VIP_NAME = "web.lab.l4lb.thisdcos.directory";
const NODE_DNS = "nameserver 198.51.100.1\n";

/** A DNS server on the given address and port that resolves *.site.test, like a wildcard record. */
const WILDCARD = `
import socket, sys
server = socket.socket(2, 2); server.bind((sys.argv[1], int(sys.argv[2])))
while True:
  query, client = server.recvfrom(512)
  if len(query) < 17: continue
  question = query[12:query.index(0, 12) + 5]
  has = question.lower().endswith(b"\\4site\\4test\\0\\0\\1\\0\\1")
  record = b"\\xc0\\x0c\\0\\1\\0\\1\\0\\0\\0\\1\\0\\4" + socket.inet_aton("${OUTSIDE.v4}") if has else b""
  server.sendto(query[:2] + bytes([0x81, 0x80, 0, 1, 0, has, 0, 0, 0, 0]) + question + record, client)
`;

/** Opens connections to port 81 of an address until no port is left, and keeps them. */
const LEAK = `
import socket, sys, time
kept = []
while len(kept) < 100:
  try: kept.append(socket.create_connection((sys.argv[1], 81)))
  except OSError: time.sleep(0.1)
print("full", flush=True); time.sleep(1e6)
`;
const SINK =
  "import socket\ns = socket.create_server(('', 81), backlog=500); kept = []\nwhile 1: kept.append(s.accept())";

restAtFullLevel();

describeLab("faults inside a container", () => {
  const lab = useClusterLab();
  const children: Bun.Subprocess[] = [];
  let netns = "";
  /** Runs a command with the network and the resolv.conf of the container `own`. */
  let inOwn = "";

  const listFindings = () => [1, 2].flatMap((host) => lab.findings(host));
  const works = (request: string) => retry(() => runScript(lab, 1, request));
  const configure = (resolvConf: string) => writeFileSync(lab.path(1, "resolv.conf"), resolvConf);
  const get = (host: string) => `${inOwn} curl --noproxy '*' -fs -m ${PROBE_SECONDS} -o /dev/null http://${host}/`;
  const setRange = (range: string) => runScript(lab, 1, `${inOwn} sysctl -w net.ipv4.ip_local_port_range="${range}"`);
  const trace = async (destination: string): Promise<TraceOutput> =>
    JSON.parse(await runScript(lab, 1, `dcos-net trace --from ${netns} ${destination} --json || true`));
  const apply = (host: number, remedy = "") => runScript(lab, host, listCommands(remedy)[0] ?? "false");
  const awaitFinding = (host: number, cause: RegExp) =>
    retry(() => {
      const found = lab.findings(host).find((each) => cause.test(each.cause));
      if (found === undefined) throw new Error(JSON.stringify(listFindings()));
      return found;
    });
  const awaitNoFindings = () => retry(() => expect(listFindings()).to.deep.equal([]));
  /** The canary's rounds have the same interval as the inspections. */
  const expectSilence = async () => {
    for (let round = 0; round < 4; round++) {
      await expectVerified(lab, 1, ["peer"]);
      expect(listFindings()).to.deep.equal([]);
    }
  };
  const spawnInOwn = (...args: string[]) => {
    const child = Bun.spawn(["nsenter", `--net=${netns}`, "python3", "-c", ...args], { stdout: "pipe" });
    children.push(child);
    return child;
  };

  before(async function () {
    this.timeout(TEST_LIMIT_MS);
    await startClientCluster(lab);
    configure(NODE_DNS);
    const mounted = ["unshare", "--mount", "sh", "-ec"];
    const script = `mount --bind ${lab.path(1, "resolv.conf")} /etc/resolv.conf; exec`;
    await lab.labs.ok("lab", "run", "--node", "1", "--name", "own", "--", ...mounted, `${script} sleep 1d`);
    netns = await lab.netnsOf("own");
    inOwn = `nsenter --net=${netns} ${mounted.join(" ")} '${script} "$@"' -`;
    await works(get(VIP_NAME));
  });
  afterEach(async () => {
    stopLoops(lab);
    for (const child of children.splice(0)) child.kill();
    configure(NODE_DNS);
    await setRange("32768 60999");
  });

  it("reports a resolver on the container's loopback interface, but only if it is used and dead", async () => {
    configure("nameserver 127.0.0.53\n");
    await expectSilence();
    repeatScript(lab, get(VIP_NAME));
    const finding = await awaitFinding(1, /only its own loopback interface \(127\.0\.0\.53\)/);
    expect(finding).to.include({ kind: "container-resolver-dead", area: "application" });
    const { broken } = await trace(`http://${VIP_NAME}/`);
    expect(broken?.text).to.match(
      /127\.0\.0\.53 refuses datagrams: .*loopback interface, where no DNS server listens$/,
    );
    await Remedies.inLab(lab, 1).follow("container-resolver-dead", /the node's DNS server as its name server/, () =>
      configure(`nameserver ${/[\d.]+$/.exec(broken?.remedy ?? "")?.[0]}\n`),
    );
    await works(get(VIP_NAME));
    await awaitNoFindings();
  });

  it("ignores a sidecar resolver behind a NAT rule, although other datagrams are refused", async () => {
    spawnInOwn(WILDCARD, "127.0.0.1", "15053");
    const chain = "type nat hook output priority -100; udp dport 53 redirect to 15053";
    await runScript(lab, 1, `${inOwn} nft 'table ip sidecar { chain c { ${chain}; }; }'`);
    try {
      configure("nameserver 127.0.0.53\n");
      await works(get("a.site.test"));
      repeatScript(lab, `${inOwn} bash -c 'echo x >/dev/udp/127.0.0.1/8125'`);
      await expectSilence();
    } finally {
      await runScript(lab, 1, `${inOwn} nft delete table ip sidecar`);
    }
  });

  it("fails the trace of a name that a wildcard search domain captures", async () => {
    await lab.labs.ok("lab", "run", "--node", "1", "--name", "dns", "--", "python3", "-c", WILDCARD, "", "53");
    // The command refuses an upstream that does not listen yet.
    await retry(async () => lab.command(1, "config", "set", "dns_upstreams", await lab.addressOf("dns")));
    configure(`${NODE_DNS}search site.test\noptions ndots:5\n`);
    await works(`${inOwn} getent ahostsv4 ${VIP_NAME} | grep -q ${OUTSIDE.v4}`);
    for (const destination of [`http://${VIP_NAME}/`, "web.lab:80"]) {
      const { broken } = await trace(destination);
      expect(broken?.text).to.include(`site.test has a wildcard record that captures ${VIP_NAME}, because`);
      expect(broken?.remedy).to.include("ndots:1");
    }
    expect((await trace(`http://no${VIP_NAME}/`)).broken?.text).to.include("which has no address itself");
    for (const name of ["short", "two.labels", `${VIP_NAME}.`])
      expect((await trace(`http://${name}/`)).broken, name).to.equal(undefined);
    configure(`${NODE_DNS}search site.test\noptions ndots:1\n`);
    expect(await trace(`http://${VIP_NAME}/`)).to.include({ verified: true });
  });

  it("reports exhausted source ports", async () => {
    await lab.labs.ok("lab", "run", "--node", "2", "--name", "sink", "--", "python3", "-c", SINK);
    const sink = await lab.addressOf("sink");
    const connect = `${inOwn} bash -c ': </dev/tcp/${sink}/81'`;
    await setRange("40000 40099");
    await spawnInOwn(LEAK, sink).stdout.getReader().read();
    await runScript(lab, 1, `! ${connect}`);
    const cause = /100 connections to [\d.]+:81 use up the source ports 40000 to 40099/;
    const finding = await awaitFinding(1, cause);
    expect(finding).to.include({ kind: "container-ports-exhausted", area: "application" });
    const { broken } = await trace(`${sink}:81`);
    expect(broken?.text).to.match(cause);
    await Remedies.inLab(lab, 1).apply("container-ports-exhausted", "nsenter");
    await works(connect);
    await setRange("40000 40099");
    await apply(1, broken?.remedy);
    await works(connect);
    await awaitNoFindings();
  });

  it("reports a smaller MTU in the container, but only if packets are lost", async () => {
    const echo = `$IN_CLIENT python3 -c "import socket; s = socket.socket(2, 2); s.settimeout(${PROBE_SECONDS})
s.sendto(bytes(1400), ('$WEB', 5300)); s.recv(9)"`;
    await runScript(lab, 2, "$IN_WEB ip link set eth0 mtu 1300");
    await expectSilence();
    repeatScript(lab, echo);
    const finding = await awaitFinding(2, /its MTU is 1300, but the host's end of the link has 1450/);
    expect(finding).to.include({ kind: "container-mtu", area: "application" });
    await Remedies.inLab(lab, 2).apply("container-mtu", "nsenter");
    await works(echo);
    await awaitNoFindings();
  });

  it("traces a filter outside the node that rejects the container's source ports", async () => {
    const filter = (rule: string) =>
      runScript(lab, 1, `$WIRE nft 'table ip acl { chain c { type filter hook output priority 0; ${rule} drop; }; }'`);
    try {
      await filter("tcp sport 80 tcp dport < 32768");
      await setRange("1024 30000");
      const { broken } = await trace(`${OUTSIDE.v4}:80`);
      expect(broken?.text).to.include("fail from the container's source ports 1024 to 30000, but succeed from");
      await apply(1, broken?.remedy);
      await works(get(OUTSIDE.v4));
      await filter("tcp sport 80");
      await setRange("1024 30000");
      expect((await trace(`${OUTSIDE.v4}:80`)).broken?.text).to.match(/last seen on node n1, leaving through eth0$/);
    } finally {
      await runScript(lab, 1, "$WIRE nft delete table ip acl");
    }
  });

  it("completes a trace although the host cannot reach its own agent", async () => {
    // With a default route, the requests to the agent leave the host and are lost instead of rejected.
    await runScript(lab, 1, `ip route add default via ${OUTSIDE.v4} metric 999; ip rule delete pref 0`);
    try {
      const { hops, missing } = await trace(`${OUTSIDE.v4}:80`);
      expect(missing[0]).to.match(/^no cluster state.*the request timed out$/);
      // Forwarded traffic still works while the neighbor entries last, so either result is correct.
      expect(hops.find(({ hop }) => hop === "connect")?.text).to.include(`${OUTSIDE.v4}:80`);
    } finally {
      await runScript(lab, 1, "ip rule add pref 0 lookup local; ip route delete default metric 999");
    }
    await works(get(VIP_NAME));
    await awaitNoFindings();
  });

  it("names the route of a VPN client that takes a published backend's replies", async () => {
    await startServers(lab, "vpn", "--vip", "/vpn:80", "--publish", "8080:80");
    const request = get(VIP_NAME.replace("web", "vpn"));
    await works(request);
    repeatScript(lab, request);
    for (let round = 0; round < 2; round++) await expectVerified(lab, 1, ["backend"]);
    const vpn = `ip tuntap add tun0 mode tun; ip address add 10.8.0.6/24 dev tun0; ip link set tun0 up
      ip route add 0.0.0.0/1 via 10.8.0.1; ip route add 128.0.0.0/1 via 10.8.0.1`;
    await runScript(lab, 2, `nsenter --net=${await lab.netnsOf("vpn")} sh -ec '${vpn}'`);
    const cause = /route `0\.0\.0\.0\/1 via 10\.8\.0\.1 dev tun0` in container/;
    const finding = await awaitFinding(1, cause);
    // The canary and the real client report independently.
    for (let round = 0; round < 2; round++) await expectVerified(lab, 1, ["peer"]);
    for (const each of listFindings()) {
      expect(each.cause).to.match(cause);
      expect(each.area).to.equal("application");
    }
    // Deleting a VPN's route would release its other traffic.
    expect(finding.remedy).to.include("VPN client").and.not.include("`");
    await runScript(lab, 2, `nsenter --net=${await lab.netnsOf("vpn")} ip route delete 0.0.0.0/1`);
    await works(request);
    await awaitNoFindings();
  });
});

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import type { Hop } from "../../diagnosis/trace/hop.ts";
import type { TraceOutput } from "../../diagnosis/trace/output.ts";
import { MIN_ATTEMPTS } from "../../diagnosis/trace/repeat.ts";
import { buildRuleRemoval } from "../support/diagnosis/rule-removal.ts";
import { TRACE_FAULTS } from "../support/diagnosis/trace-faults.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab, eventually } from "../support/lab/lab.ts";
import { byLevel, casesByLevel, IS_FULL, restAtFullLevel } from "../support/level.ts";
import { enforcePolicies } from "../support/policy/lab.ts";
import { HANG_MS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

const VIP_NAME = "web.lab.l4lb.thisdcos.directory";

/** An HTTP server that has only the paths `/` and `/NAME`. */
const SERVER = `
import http.server, socket, sys
class Page(http.server.BaseHTTPRequestHandler):
  def do_GET(self): self.send_response(200 if self.path in ("/", "/" + sys.argv[1]) else 404); self.end_headers()
  def log_message(self, *_): pass
class Server(http.server.ThreadingHTTPServer): address_family, request_queue_size = socket.AF_INET6, 64
Server(("::", 80), Page).serve_forever()
`;

/**
 * A DNS server that resolves *.site.test to an address. It truncates UDP responses for big.site.test, and the first
 * word in the file `mood` selects a fault.
 */
const RESOLVER = `
import socket, sys, threading
def respond(query, is_udp):
  question = query[12:query.index(0, 12) + 5]
  known = question[:-4].lower().endswith(b"\\4site\\4test\\0")
  cut = is_udp and question.lower().startswith(b"\\3big")
  code = 2 if "servfail" in open(sys.argv[1]).read() else 0 if known or len(question) == 5 else 3
  has = known and code == 0 and not cut and question[-3] == 1
  record = b"\\xc0\\x0c\\0\\1\\0\\1\\0\\0\\0\\1\\0\\4" + socket.inet_aton(sys.argv[2]) if has else b""
  return query[:2] + bytes([0x83 if cut else 0x81, 0x80 | code, 0, 1, 0, has, 0, 0, 0, 0]) + question + record
def serve_tcp(server):
  while True:
    client, _ = server.accept()
    query = client.recv(512)[2:]
    if not query: continue
    response = respond(query, False)
    client.sendall(len(response).to_bytes(2, "big") + response); client.close()
threading.Thread(target=serve_tcp, args=[socket.create_server(("", 53))], daemon=True).start()
server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM); server.bind(("", 53))
while True:
  query, client = server.recvfrom(512)
  if b"\\4dead" in query.lower() and "drop" in open(sys.argv[1]).read(): continue
  server.sendto(respond(query, True), client)
`;

/** Echoes datagrams on port 5300, and ignores them on port 5301. */
const UDP_SERVER = `
import socket
echo, sink = [socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) for _ in range(2)]
echo.bind(("::", 5300)); sink.bind(("::", 5301))
while True: echo.sendto(*echo.recvfrom(99))
`;

describeLab("trace", () => {
  const lab = useClusterLab();
  /** The variables for {@link shell}. */
  const scene: Record<string, string> = {};

  const shell = (host: number, script: string) => {
    const variables = Object.entries(scene).map(([name, value]) => `${name}=${value}`);
    return lab.labs.exec({ node: String(host) }, "env", ...variables, "bash", "-ec", script);
  };
  const run = async (host: number, script: string): Promise<string> => {
    const { status, stdout, stderr } = await shell(host, script);
    expect(status, `${script}: ${stdout}${stderr}`).to.equal(0);
    return stdout;
  };
  const works = (script: string) =>
    eventually(
      HANG_MS,
      () => shell(1, script),
      ({ status }) => status === 0,
    );
  const trace = async (host: number, words: string, prefix = ""): Promise<TraceOutput> => {
    const { status, stdout, stderr } = await shell(host, `${prefix} dcos-net trace ${words} --json`);
    expect(stdout, stderr).to.match(/^\{/);
    const output = JSON.parse(stdout) as TraceOutput;
    expect(status).to.equal(output.broken === undefined ? 0 : 1);
    expect(output.hops.map(({ remedy }) => remedy).join()).not.to.include("dcos-net trace");
    return output;
  };
  const summarize = ({ hops }: TraceOutput): string => hops.map(({ hop, text }) => `${hop}: ${text}`).join("\n");
  const expectVerified = async (host: number, words: string): Promise<string> => {
    const output = await trace(host, words);
    expect(output, summarize(output)).to.deep.include({ verified: true, missing: [] });
    expect(output.hops.filter(({ warning }) => warning)).to.deep.equal([]);
    return summarize(output);
  };
  const start = (node: number, name: string, ...rest: string[]) =>
    lab.labs.ok("lab", "run", "--node", String(node), "--name", name, ...rest);
  /** Writes the resolver files of the container `own`. */
  const configure = (resolvConf: string, hosts = ""): void => {
    writeFileSync(lab.path(1, "resolv.conf"), resolvConf);
    writeFileSync(lab.path(1, "hosts"), hosts);
  };

  /** Runs the command of a suggested fix as printed, on the host that the fix names. */
  const applyRemedy = async (remedy: string | undefined, host: number): Promise<void> => {
    const [, prose = "", command] = /^([^`]*)`([^`]+)`/.exec(remedy ?? "") ?? [];
    expect(command, `the command in "${remedy}"`).to.be.a("string");
    await lab.onHost(Number(/\bon (?:node )?n(\d)/.exec(prose)?.[1] ?? host), "bash", "-ec", command ?? "");
  };

  /** Runs the printed command, or else removes the rule that the hop names. */
  const followRemedy = async (hop: Hop, host: number, isOptional: boolean): Promise<void> => {
    const removal = hop.explanation?.command === undefined ? buildRuleRemoval(hop) : undefined;
    if (removal !== undefined) await run(Number(hop.explanation?.node?.slice(1)), removal);
    // A fix that is not a command can still quote a command that shows the responsible state.
    else if (!isOptional || hop.remedy?.includes("`")) await applyRemedy(hop.remedy, host);
  };

  before(async function () {
    this.timeout(TEST_LIMIT_MS);
    await lab.up("--nodes", "2", ...byLevel([], ["--l7"]));
    configure("");
    const mounts = ["resolv.conf", "hosts"].map((name) => `mount --bind ${lab.path(1, name)} /etc/${name}`).join("; ");
    await start(1, "client", "--", "sleep", "1d");
    await start(1, "own", "--", "unshare", "--mount", "sh", "-ec", `${mounts}; exec sleep 1d`);
    const labels = ["--label", "HAPROXY_GROUP=external", "--label", "HAPROXY_0_VHOST=web.test"];
    await start(2, "web", "--vip", "/web:80", ...labels, "--", "python3", "-c", SERVER, "web");
    const { containers } = await lab.status();
    const find = (name: string) => containers.find((each) => each.name === name);
    Object.assign(scene, {
      CLIENT: find("client")?.netns,
      OWN: find("own")?.netns,
      WEB_NS: find("web")?.netns,
      WEB: find("web")?.addresses[0],
      WEB6: find("web")?.addresses[1],
      CLIENT_IP: find("client")?.addresses[0],
      WEB_NET: find("web")?.addresses[0]?.replace(/\.\d+$/, ""),
      UNDERLAY: join(lab.labs.root, "lab", "underlay"),
      MOOD: lab.path(1, "mood"),
    });
    writeFileSync(lab.path(1, "mood"), "");
    await start(1, "resolver", "--", "python3", "-c", RESOLVER, lab.path(1, "mood"), scene["WEB"] ?? "");
    scene["RESOLVER"] = await lab.addressOf("resolver");
    if (IS_FULL) {
      await start(2, "shop", "--vip", "/shop:80", "--publish", "8080:80", "--", "python3", "-c", SERVER, "shop");
      scene["SHOP"] = await lab.addressOf("shop");
      scene["SHOP_NS"] = await lab.netnsOf("shop");
      await start(2, "udp", "--publish", "5300:5300/udp", "--", "python3", "-c", UDP_SERVER);
      scene["ECHO"] = await lab.addressOf("udp");
      const ports = [
        { protocol: "udp", container: 5300, vips: ["/echo:5300", "192.0.2.53:5300"] },
        { protocol: "udp", container: 5301, vips: ["/sink:5301"] },
      ];
      lab.setTask(2, "datagrams", { mode: "container", addresses: [scene["ECHO"]], ports });
      await lab.reload(1, { dns_upstreams: scene["RESOLVER"] });
    }
    scene["VIP"] = (await works(`dig +short @198.51.100.1 ${VIP_NAME} | grep '^[0-9]'`)).stdout.trim();
    await works("curl -fsS -m 2 --noproxy '*' http://$VIP/ && dig +short +tcp @$RESOLVER a.site.test");
  });

  it("recognizes a virtual IP in a URL, although the host uses another resolver", async () => {
    const text = await expectVerified(1, `--from $CLIENT http://${VIP_NAME}/`);
    expect(text).to.match(/^name: .* using 198\.51\.100\.1.*\nlabel: [\s\S]*\nanswer: http:\S+ returned 200/);
    expect(text).not.to.include("outside the cluster");
  });

  it("uses the container's search list, and falls back to TCP", async () => {
    configure(`nameserver ${scene["RESOLVER"]}\nsearch none.test site.test\n`);
    const text = await expectVerified(1, "--from $OWN big:80");
    expect(text).to.include(`name: big.site.test resolves to ${scene["WEB"]} using ${scene["RESOLVER"]} over TCP`);
  });

  for (const fault of casesByLevel(TRACE_FAULTS, ({ isQuick }) => isQuick === true)) {
    it(`explains the failure${fault.hasNoCommand ? "" : " and names the rule or command that fixes it"}: ${fault.name}`, async () => {
      const { on, tracedOn = 1 } = fault;
      await works(fault.traffic);
      try {
        await run(on, fault.breaks);
        if (IS_FULL) expect((await shell(1, fault.traffic)).status, "the traffic's status").not.to.equal(0);
        const output = await trace(tracedOn, fault.trace);
        const { broken } = output;
        expect(`${broken?.hop}: ${broken?.text}`, summarize(output)).to.match(fault.cause);
        expect(broken?.remedy, "the next step").to.match(fault.remedy ?? /./);
        await followRemedy(broken as Hop, tracedOn, fault.hasNoCommand === true);
        if (!fault.hasNoCommand) await works(fault.traffic);
      } finally {
        if (fault.after !== undefined) await run(on, fault.after);
      }
      await works(fault.traffic);
    });
  }

  restAtFullLevel();

  it("warns about a proxy variable of the container that has the given address", async () => {
    await start(1, "proxied", "--", "env", "http_proxy=http://me:secret@192.0.2.9:3128", "sleep", "1d");
    const { hops } = await trace(1, `--from ${await lab.addressOf("proxied")} http://${VIP_NAME}/`);
    expect(hops[0]).to.include({ hop: "proxy", warning: true });
    expect(hops[0]?.text).to.include("proxy 192.0.2.9:3128").and.not.include("secret");
    await lab.labs.ok("lab", "stop", "--name", "proxied");
  });

  it("sends a request through the layer 7 load balancer", async () => {
    const { stdout } = await works("dcos-net trace l7 http://web.test/");
    expect(stdout).to.match(/answer +http:\/\/web\.test\/ returned 200.*\nall hops are ok\n$/);
  });

  it("warns if the host's firewall closes the layer 7 load balancer's port to external clients", async () => {
    const chain = "add chain ip site in { type filter hook input priority 0; }";
    await run(1, `nft 'add table ip site; ${chain}; add rule ip site in iifname != lo tcp dport 80 drop'`);
    try {
      await retry(async () => {
        const { hops, broken } = await trace(1, "l7 http://web.test/");
        expect(broken).to.equal(undefined);
        expect(hops[0]).to.include({ hop: "filter", warning: true });
        expect(hops[0]?.remedy).to.match(/nft insert rule ip site in handle \d+ tcp dport 80 accept/);
      });
    } finally {
      await run(1, "nft delete table ip site");
    }
    await retry(async () => expect(await run(1, "dcos-net trace l7 http://web.test/")).to.match(/all hops are ok\n$/));
  });

  it("names the policy that refuses the layer 7 load balancer", async () => {
    await enforcePolicies(lab, [{ name: "closed", tasks: { name: "web" }, ingress: [] }]);
    try {
      expect((await trace(1, "l7 http://web.test/")).broken).to.deep.include({ hop: "policy", policies: ["closed"] });
    } finally {
      await enforcePolicies(lab, []);
    }
    await works("dcos-net trace l7 http://web.test/");
  });

  it("tests a local destination from another node", async () => {
    expect(await expectVerified(2, "10.77.0.2:8080")).to.match(/^ingress: .*host port of task shop.* from n1/m);
    expect(await run(2, "dcos-net trace vip web.lab")).to.match(/ingress .*\nall hops are ok\n$/);
    await expectVerified(2, "shop.lab");
    for (const host of [1, 2]) expect(await run(host, "nft list tables")).not.to.match(/trace|capture/);
  });

  it("reports a container that cannot resolve a virtual IP, or resolves it wrongly", async () => {
    configure(`nameserver ${scene["RESOLVER"]}\n`);
    const { broken } = await trace(1, "--from $OWN web.lab");
    expect(broken?.text).to.include("returned NXDOMAIN: the node's DNS server has this name");
    configure(`nameserver ${/[\d.]+$/.exec(broken?.remedy ?? "")?.[0]}\n`);
    await expectVerified(1, "--from $OWN web.lab");
    configure("nameserver 198.51.100.1\n", `${scene["SHOP"]} ${VIP_NAME} web\n`);
    expect((await trace(1, "--from $OWN web.lab")).broken?.text).to.include("in the hosts file: the virtual IP is");
    expect(await expectVerified(1, "--from $OWN web:80")).to.include("is task shop");
  });

  it("traces the TCP query that follows a truncated response", async () => {
    configure(`nameserver ${scene["RESOLVER"]}\n`);
    const rule = "table inet site { chain c { type filter hook input priority 0; tcp dport 53 drop; }; }";
    await lab.inContainer("resolver", "nft", rule);
    const { broken } = await trace(1, "--from $OWN big.site.test:80");
    expect(broken?.text).to.match(/UDP response is truncated, .* over TCP does not respond: .*inet site/);
    await followRemedy(broken as Hop, 1, false);
    await expectVerified(1, "--from $OWN big.site.test:80");
  });

  it("reports a full accept queue", async () => {
    const script = "import socket,time\ns=socket.create_server(('',81),backlog=0)\ntime.sleep(1e6)";
    await start(2, "stuck", "--", "python3", "-c", script);
    const address = await lab.addressOf("stuck");
    await works(`echo >/dev/tcp/${address}/81`);
    expect((await trace(1, `${address}:81`)).broken?.text).to.include("accept queue");
  });

  for (const rule of [
    "icmp type echo-request limit rate over 1/second drop",
    "ip protocol icmp meta length gt 1000 drop",
  ]) {
    it(`raises no alarm if TCP works despite the rule: ${rule}`, async () => {
      await run(2, `nft 'table inet site { chain c { type filter hook forward priority 0; ${rule}; }; }'`);
      try {
        expect(await expectVerified(1, "--from $CLIENT $WEB:80")).to.match(/^ping: .*, but .*TCP/m);
        await expectVerified(1, "--from $CLIENT web.lab");
      } finally {
        await run(2, "nft delete table inet site");
      }
    });
  }

  it("verifies UDP destinations by their answer", async () => {
    for (const to of ["$ECHO:5300/udp", "10.77.0.2:5300", "udp:5300/udp", "echo.lab", "$RESOLVER:53/udp"])
      expect(await expectVerified(1, `--from $CLIENT ${to}`), to).to.include("answered a datagram from container");
  });

  it("verifies a silent UDP destination by the kernel's evidence, but not its return path", async () => {
    for (const to of ["$ECHO:5301/udp", "sink.lab"]) {
      const output = await trace(1, `--from $CLIENT ${to}`);
      expect(output.verified, summarize(output)).to.equal(true);
      expect(summarize(output)).to.match(/from container .* was delivered in container 9\.\S+ on node n2/);
      expect(output.missing.join("\n")).to.include("the return path was not tested");
    }
  });

  it("reports a closed UDP port, and a datagram that is lost between the nodes", async () => {
    expect((await trace(2, "$ECHO:5302/udp")).broken?.text).to.include("listens on port 5300, 5301, not on 5302");
    // The offset selects the destination port of the inner datagram.
    const rule = "chain c { type filter hook forward priority 0; udp dport 64000 @th,416,16 5301 drop; }";
    await run(1, `nsenter --net=$UNDERLAY nft 'table bridge site { ${rule}; }'`);
    try {
      const { broken } = await trace(1, "--from $CLIENT $ECHO:5301/udp");
      expect(broken?.text).to.match(/does not respond: .*last seen on node n1.*not seen on node n2/);
    } finally {
      await run(1, "nsenter --net=$UNDERLAY nft delete table bridge site");
    }
  });

  it("warns of a backend that listens only on IPv4, and lets its program see few connections", async () => {
    const log = lab.path(2, "accepted");
    const script = `import socket\ns=socket.create_server(('',82))\nwhile 1: s.accept()[0].close(); open('${log}','a').write('x')`;
    await start(2, "old", "--vip", "/old:82", "--", "python3", "-c", script);
    await works(
      `echo >/dev/tcp/${await lab.addressOf("old")}/82 && dig +short @198.51.100.1 ${VIP_NAME.replace("web", "old")} AAAA | grep -q :`,
    );
    const output = await run(1, "dcos-net trace --from $CLIENT old.lab");
    expect(output).to.match(/^first warning: backend: backend \[fd\S+ \(old\) refuses connections: .*; IPv4 works$/m);
    expect(output).to.match(/ok +backend +tcp [\d.]+:82 accepted/);
    expect(readFileSync(log, "utf8").length).to.be.below(MIN_ATTEMPTS);
  });

  it("names the rule that sends a DNS query to another server", async () => {
    configure("nameserver 10.77.0.2\n");
    const nat = (hook: string, rule: string) =>
      `chain ${hook} { type nat hook ${hook} priority 0; udp dport 53 ${rule}; }`;
    await run(
      1,
      `nft "table ip old { ${nat("prerouting", "dnat to $RESOLVER")}; ${nat("postrouting", "masquerade")}; }"`,
    );
    try {
      expect((await trace(1, "--from $OWN db.example:80")).broken?.text).to.match(/returned NXDOMAIN: .*ip old/);
    } finally {
      await run(1, "nft delete table ip old");
    }
  });

  it("lets a peer connect only to the addresses of the requesting node", async () => {
    const nodes = JSON.parse(await run(1, "curl -sS --noproxy '*' 127.0.0.1:62080/v1/nodes")) as {
      id: string;
      self?: true;
    }[];
    const node = nodes.find(({ self }) => !self)?.id;
    const probe = (body: object) =>
      run(1, `curl -sS --noproxy '*' --json '${JSON.stringify({ node, ...body })}' 127.0.0.1:62080/v1/probes`);
    expect(await probe({ address: scene["RESOLVER"], port: 9 })).to.include("ECONNREFUSED");
    for (const address of ["127.0.0.1", scene["WEB"]])
      expect(await probe({ address, port: 80 })).to.include("does not belong to the requesting node");
    expect(await probe({ address: scene["RESOLVER"], port: 9, sourcePort: 53 })).to.include('"invalid"');
  });

  it("lists the evidence that is missing without root", async () => {
    const nobody = "env -u DCOS_NET_CONFIG setpriv --reuid 65534 --regid 65534 --clear-groups";
    const { broken, missing } = await trace(1, "$WEB:81", nobody);
    expect(broken?.text).to.match(/:81 refuses connections$/);
    expect(missing.join("\n")).to.match(/^no kernel evidence: .*run the trace as root\n.*only root can send the pings/);
  });

  it("lists the evidence that is missing without an agent", async () => {
    await lab.signal(2, "SIGTERM");
    const output = await run(2, "dcos-net trace $WEB:80");
    expect(output).to.match(/missing evidence: no cluster state.*\nthe probes succeeded, but the trace is incomplete/);
  });
});

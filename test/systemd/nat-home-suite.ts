import { expect } from "chai";
import type { NetworkDetails } from "../../overlay/api/networks.ts";
import type { NatRouter } from "../hosts/nat-router.ts";
import { parseSteps } from "../support/manual/manual.ts";
import { PROBE_SECONDS, REPLY_SECONDS, retry } from "../support/wait.ts";
import { AGENT_UNIT } from "./cluster.ts";
import {
  expectConnected,
  expectNoFindings,
  formatGet,
  MARKER,
  type NatHost,
  readPaths,
  startServer,
  useNatLab,
  type WireguardKind,
} from "./nat-lab.ts";

const FAILURE = /unreachable|not confirm|FAIL|broken/;
const JOIN_TOKEN = /dcosnet-[0-9a-f]+/;
/** Longer than the router's timeout, and than the three minutes for which WireGuard keeps a session. */
const OUTAGE_MS = 200_000;
const LIST_FILES = "find /etc/dcos-net /var/lib/dcos-net -type f 2>/dev/null || true; ip -brief link | cut -d ' ' -f 1";

export function describeHomeServer(kind: WireguardKind): void {
  const lab = useNatLab(kind);
  let server: NatHost;
  let home: NatHost;
  let router: NatRouter;
  let listPlaintext: () => Promise<string[]>;
  const expectTraffic = () => expectConnected([server, "front"], [home, "back"]);

  before("boot the hosts", async () => {
    router = await lab().addRouter({ number: 2, kind: "masquerade" });
    [server, home] = await lab().addPair(kind, router);
    listPlaintext = await lab().capture();
  });

  it("is refused by a cluster without encryption, and stays unchanged", async () => {
    const token = JOIN_TOKEN.exec(await server.must("dcos-net init --uses 1"))?.[0];
    const before = await home.must(LIST_FILES);
    const { code, stderr } = await home.run(`dcos-net join ${server.address} --token ${token}`);
    expect(code).to.not.equal(0);
    expect(stderr).to.include("behind NAT").and.include(home.address).and.include(router.publicAddress);
    expect(stderr).to.include("dcos-net encryption set required");
    expect(await home.must(LIST_FILES)).to.equal(before);
    expect(await server.json("dcos-net token ls --json")).to.have.nested.property("[0].left", 1);
    await server.must("dcos-net leave");
  });

  it("publishes an application as the guide describes", async () => {
    let token = "";
    for (const step of parseSteps("docs/guides/nat.md")) {
      const host = step.host === "home" ? home : server;
      const command = step.command.replaceAll("203.0.113.10", server.address).replace(JOIN_TOKEN, token);
      if (step.output !== "") await retry(async () => expect(await host.must(command)).to.equal(step.output.trim()));
      else token = JOIN_TOKEN.exec(await host.must(command))?.[0] ?? token;
    }
    const visit = `curl -sSk --resolve shop.example.com:443:${server.address} https://shop.example.com/`;
    expect(await lab().lan.gateway.script(visit)).to.equal("shop\n");
    for (const target of [server.name, "external.dcos-net:80"]) await home.retry(`dcos-net trace ${target}`);
  });

  it("serves names and virtual IPs in both directions", async () => {
    await Promise.all([startServer(server, "front"), startServer(home, "back")]);
    await expectTraffic();
    await expectNoFindings(server, home);
    expect(await readPaths(server)).to.deep.equal({ [home.name]: `masqueraded ${router.publicAddress} encrypted` });
  });

  it("can repeat the join command", async () => {
    const token = JOIN_TOKEN.exec(await server.must("dcos-net token create"))?.[0];
    await home.must(`dcos-net join ${server.address} --token ${token}`);
    await expectTraffic();
  });

  it("lets the server's host processes reach its private address", async () => {
    await home.must(
      `docker run --detach --name published --publish 8081:80 busybox sh -c 'echo ${MARKER} >index.html; exec httpd -f'`,
    );
    expect(await server.retry(`curl -fsS --max-time ${PROBE_SECONDS} ${home.address}:8081`)).to.equal(MARKER);
    await home.must("docker rm --force published");
  });

  it("runs cluster commands, policies and traces from both sides", async () => {
    // A virtual machine is too slow for the time limits of these commands.
    const isEmulated = kind === "kernel";
    const wait = isEmulated ? `--wait ${REPLY_SECONDS}` : "";
    for (const [host, name, peer] of [
      [server, "front", "back"],
      [home, "back", "front"],
    ] as const) {
      const created = await host.must(`dcos-net network create ${name} 2>&1`);
      if (!isEmulated) expect(created).to.not.match(FAILURE);
      await retry(async () => {
        const { nodes } = await host.json<NetworkDetails>(`dcos-net network inspect ${name} --json`);
        expect(nodes.map(({ state }) => state)).to.deep.equal(["ok", "ok"]);
      });
      for (const target of [peer, `${peer}.lab.l4lb.thisdcos.directory`]) {
        const trace = `dcos-net trace --from ${name} ${target}:80 2>&1`;
        expect(await (isEmulated ? host.retry(trace) : host.must(trace))).to.not.match(FAILURE);
      }
      await host.write("/root/policy.yaml", `{ name: closed, tasks: { framework: lab, name: ${peer} }, ingress: [] }`);
      await host.must(`dcos-net policy apply /root/policy.yaml ${wait}`);
      expect((await host.run(formatGet(name, peer))).code).to.not.equal(0);
      await host.must(`dcos-net policy rm closed ${wait}`);
      await expectTraffic();
    }
  });

  it("keeps the cluster from turning encryption off, and from rolling back", async () => {
    expect((await server.run("dcos-net encryption set off")).stderr).to.include(`behind NAT: ${home.name}`);
    for (const host of [server, home]) {
      const { code, stdout, stderr } = await host.run("dcos-net rollback 0.3.0 --yes");
      expect(stdout + stderr).to.include("behind NAT");
      expect(code).to.not.equal(0);
    }
  });

  it("opens only the documented ports on the server's public address", async () => {
    const sockets = await server.must("ss -Hlntu | awk '{ print $1, $5 }'");
    const exposed = new RegExp(`^(\\w+) (?:\\*|0\\.0\\.0\\.0|\\[::\\]|${server.address}):(\\d+)$`, "gm");
    const open = new Set([...sockets.matchAll(exposed)].map(([, protocol, port]) => `${protocol} ${port}`));
    // systemd-resolved has this port.
    const ours = [...open].filter((each) => !each.endsWith(" 5355"));
    expect(ours).to.have.members(["tcp 80", "tcp 443", "tcp 62501", "udp 62501", "udp 64001"]);
    const { gateway } = lab().lan;
    const address = await server.must("docker inspect --format '{{.NetworkSettings.Networks.dcos.IPAddress}}' front");
    await gateway.script(`ip route add ${address} via ${server.address}`);
    const urls = [
      address,
      ...[80, 9090, 62_080, 62_501].flatMap((port) =>
        ["v1/nodes", "haproxy?stats"].map((path) => `${server.address}:${port}/${path}`),
      ),
    ];
    const attempts = [
      ...urls.map((url) => `curl -fsS --max-time ${PROBE_SECONDS} '${url}'`),
      `timeout ${PROBE_SECONDS} busybox nslookup gateway.example ${server.address}`,
    ];
    for (const attempt of attempts) expect((await gateway.run(["sh", "-c", attempt])).code, attempt).to.not.equal(0);
  });

  const pauseUplink = async (ms: number): Promise<void> => {
    await router.setUplink(false);
    await Bun.sleep(ms);
    await router.setUplink(true);
  };
  const loseKey = (host: NatHost) => host.must(`rm /var/lib/dcos-net/wireguard.key; systemctl restart ${AGENT_UNIT}`);
  const EVENTS: Record<string, () => Promise<unknown>> = {
    "a new public address": () => router.renumber(),
    "a router restart": () => pauseUplink(8000),
    "a reboot at home": () => home.reboot(),
    "a reboot of the server": () => server.reboot(),
    "a rotation of all tunnel keys": () => server.must("dcos-net encryption rotate --all"),
    "a rotation of the cluster secret": () => server.must("dcos-net secret rotate"),
    "the loss of the server's key": () => loseKey(server),
    "the loss of the key at home": () => loseKey(home),
    "a new public address with strict reverse-path filters": async () => {
      for (const host of [server, home])
        await host.must("for filter in /proc/sys/net/ipv4/conf/*/rp_filter; do echo 1 >$filter; done");
      await router.renumber();
    },
    "a long outage": () => pauseUplink(OUTAGE_MS),
  };
  for (const [title, cause] of Object.entries(EVENTS)) {
    it(`resumes traffic after ${title}`, async () => {
      await cause();
      const start = performance.now();
      await expectTraffic();
      console.log(`      traffic resumed after ${((performance.now() - start) / 1000).toFixed(1)} s`);
      await expectNoFindings(server, home);
    });
  }

  it("follows a new public address while both agents are stopped", async () => {
    for (const host of [server, home]) await host.must(`systemctl stop ${AGENT_UNIT}`);
    await router.renumber();
    // Only a keepalive can open the path, because the server sends first.
    expect(await server.retry(formatGet("front", "back"))).to.equal(`back ${MARKER}`);
    for (const host of [server, home]) await host.must(`systemctl start ${AGENT_UNIT}`);
    await expectNoFindings(server, home);
  });

  it("has sent no payload in plaintext, although the capture sees plaintext", async () => {
    expect(await listPlaintext()).to.deep.equal([]);
    await home.must(`echo ${MARKER} >/dev/udp/${server.address}/9`);
    await retry(async () => expect(await listPlaintext()).to.not.deep.equal([]));
  });

  it("lets the cluster turn encryption off once it has left", async () => {
    await home.must("docker rm --force back shop; dcos-net leave");
    await server.must("dcos-net encryption set off");
    await retry(async () => expect(await server.must("ip route")).to.not.include(home.address));
  });
}

import { dirname, join } from "node:path";
import { expect } from "chai";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab, EXECUTABLE } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { releasedExecutable, requireRelease } from "../support/released.ts";
import { PROBE_SECONDS, REPLY_SECONDS, retry, until } from "../support/wait.ts";

const RELEASE = "a5a9f4e";
const OVERLAYS = ["open=9.0.0.0/9", "red=9.128.0.0/9,isolated"];
/** The lab's switch has these addresses. Each overlay range contains one of the external ones. */
const EXTERNAL = ["9.9.9.9", "9.200.0.1"];
const GATEWAY = "10.77.0.250";
const NEIGHBOR = "10.77.0.251";
const UNUSED = "10.77.0.200";
const ISOLATED_VIP = "11.9.0.1";

restAtFullLevel();

describeLab(`addresses and isolation after an upgrade from ${RELEASE}`, function () {
  this.bail(true);
  const lab = useClusterLab();
  const namespaces = new Map<string, string>();
  const addresses = new Map<string, string>();
  let outside: Bun.Subprocess | undefined;

  async function run(place: string, script: string): Promise<string> {
    const { stdout, stderr } = await Bun.$`nsenter --net=${namespaces.get(place)} sh -ec ${script}`.quiet().nothrow();
    return `${stdout}${stderr}`;
  }
  const get = (place: string, address: string, seconds = REPLY_SECONDS) =>
    run(place, `curl -vs --noproxy '*' -m ${seconds} http://${address}/`);
  const reaches = (place: string, address: string, server: string) =>
    retry(async () => expect(await get(place, address, PROBE_SECONDS)).to.include(`I-am-${server}`));
  const declare = (name: string, vips: readonly string[], port = {}) =>
    lab.setTask(1, `${name}-service`, {
      addresses: [addresses.get(name)],
      ports: [{ container: 80, vips: vips.map((vip) => `${vip}:80`), ...port }],
    });
  const reports = (expected: number, ...texts: string[]) =>
    retry(async () => {
      const { status, stdout } = await lab.tryCommand(1, "status", "--verbose");
      for (const text of texts) expect(stdout).to.include(text);
      expect(status, stdout).to.equal(expected);
    });

  before(async function () {
    requireRelease(this, RELEASE);
    const released = dirname(await releasedExecutable(RELEASE));
    await lab.up("--nodes", "2", ...OVERLAYS.flatMap((overlay) => ["--overlay", overlay]));
    const serve = (name: string) => [EXECUTABLE, "lab", "serve", "--text", `I-am-${name}`];
    for (const name of ["open", "red"])
      await lab.labs.ok("lab", "run", "--node", "1", "--name", name, "--overlay", name, "--", ...serve(name));
    for (const container of (await lab.status()).containers) {
      namespaces.set(container.name, container.netns);
      addresses.set(container.name, container.addresses[0] ?? "");
    }
    namespaces.set("switch", join(lab.labs.root, "lab", "underlay")).set("host", lab.path(1, "netns"));
    for (const address of [`${GATEWAY}/24`, NEIGHBOR, ...EXTERNAL])
      expect(await run("switch", `ip address add ${address} dev underlay`)).to.equal("");
    outside = Bun.spawn(["nsenter", `--net=${namespaces.get("switch")}`, ...serve("outside")], { stdout: "ignore" });
    // This stands in for a default route, with which the agent would expect external names to resolve.
    expect(await run("host", `ip route add 8.0.0.0/7 via ${GATEWAY}`)).to.equal("");
    await lab.signal(1, "SIGTERM");
    await lab.start(1, `PATH=${released}`);
    declare("open", [UNUSED, NEIGHBOR, GATEWAY]);
    declare("red", [ISOLATED_VIP]);
    await reaches("host", UNUSED, "open");
    await reaches("host", NEIGHBOR, "open");
    await reaches("open", ISOLATED_VIP, "red");
  });
  lab.onClose(async () => {
    outside?.kill();
    await outside?.exited;
  });

  it("name the affected objects first, and lose no request to an unused LAN address", async () => {
    await run("red", "ip address add 9.128.0.99/32 dev eth0");
    const route = `192.168.50.0/24 via ${addresses.get("red")}`;
    const addBridge = "ip link add custom0 type bridge; ip address add 9.128.0.129/25 dev custom0";
    expect(await run("host", `ip route add ${route}; ${addBridge}`)).to.equal("");
    const preflight = async () => {
      const { status, stdout } = await lab.tryCommand(1, "preflight");
      expect(stdout)
        .to.include(`${NEIGHBOR} is in use`)
        .and.include(`${GATEWAY} is a gateway`)
        .and.include(`${ISOLATED_VIP}:80 of task red-service on overlay red`)
        .and.match(/STOPS +additional addresses.*\n.*9\.128\.0\.99/)
        .and.match(/STOPS +gateways.*\n.*on overlay red/)
        .and.match(/STOPS +custom bridges.*\n.*custom0 on overlay red/);
      expect(stdout).to.not.include(UNUSED);
      expect(status).to.equal(1);
    };
    await preflight();
    const replies: string[] = [];
    let isDone = false;
    const traffic = (async () => {
      for (; !isDone; await Bun.sleep(100)) replies.push(await get("host", UNUSED));
    })();
    try {
      await lab.signal(1, "SIGTERM");
      await preflight();
      await lab.start(1);
      await reaches("host", NEIGHBOR, "outside");
      await reports(1, `! ${NEIGHBOR}:80`, `! ${GATEWAY}:80`, "allows only leased addresses");
      await reports(1, "! gateway container behind", "! bridge custom0");
    } finally {
      isDone = true;
      await traffic;
    }
    expect(replies.filter((reply) => !reply.includes("I-am-open"))).to.deep.equal([]);
    declare("open", [UNUSED]);
    await run("red", "ip address delete 9.128.0.99/32 dev eth0");
    await run("host", `ip route delete ${route}; ip link delete custom0`);
    await lab.signal(1, "SIGHUP");
  });

  it("fail the status from the first refused client until the isolated service is shared", async () => {
    await reports(0);
    expect(await get("open", ISOLATED_VIP)).to.include("No route to host");
    await reports(1, `virtual IP tcp ip ${ISOLATED_VIP}:80`);
    declare("red", [ISOLATED_VIP], { shared: true });
    await reaches("open", ISOLATED_VIP, "red");
    await reports(0);
  });

  it("serve new labels on free addresses, and yield to a host that appears", async () => {
    await run("host", "ip link add local0 up type bridge; ip address add 192.0.2.1/24 dev local0");
    declare("open", [UNUSED, "10.77.0.201", "192.0.2.9"]);
    await run("switch", `ip address add ${UNUSED} dev underlay`);
    for (const address of ["10.77.0.201", "192.0.2.9"]) await reaches("host", address, "open");
    await reaches("host", UNUSED, "outside");
  });

  it("reach external addresses in the overlay ranges, except from an isolated overlay", async () => {
    await run("host", "nft flush table inet dcos_egress");
    for (const address of EXTERNAL) {
      for (const place of ["host", "open"]) await reaches(place, address, "outside");
      expect(await get("red", address)).to.include("No route to host");
    }
  });

  it("reject the subnet of a forgotten node, also after the kernel has lost the routes", async () => {
    const peer = addresses.get("open")?.startsWith("9.0.0.") ? "9.0.1.5" : "9.0.0.5";
    const isRejected = async () => (await run("host", `ip route get ${peer}`)).includes("No route to host");
    await lab.signal(2, "SIGKILL");
    await retry(() => lab.command(1, "node", "forget", "n2", "--force"));
    await until(isRejected, "the rejection of the subnet");
    await lab.signal(1, "SIGTERM");
    await run("host", "ip route flush type unreachable");
    await lab.start(1);
    await until(isRejected, "the restored route");
  });
});

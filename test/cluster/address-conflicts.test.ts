import { join } from "node:path";
import { expect } from "chai";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab, EXECUTABLE } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { PROBE_SECONDS, REPLY_SECONDS, retry, until } from "../support/wait.ts";

const OVERLAYS = ["open=9.0.0.0/9", "red=9.128.0.0/9,isolated"];
/** The lab's switch has these addresses. Each overlay range contains one of the external ones. */
const EXTERNAL = ["9.9.9.9", "9.200.0.1"];
const GATEWAY = "10.77.0.250";
const NEIGHBOR = "10.77.0.251";
const UNUSED = "10.77.0.200";
const ISOLATED_VIP = "11.9.0.1";

restAtFullLevel();

describeLab("addresses that the LAN or an isolated overlay also uses", function () {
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

  before(async () => {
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
    declare("open", [UNUSED]);
    declare("red", [ISOLATED_VIP]);
    await reaches("host", UNUSED, "open");
  });
  lab.onClose(async () => {
    outside?.kill();
    await outside?.exited;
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

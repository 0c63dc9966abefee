import { dirname } from "node:path";
import { expect } from "chai";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { findVipAddress, writeTasks } from "../support/l4lb/vip-lab.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { describeLab, eventually } from "../support/lab/lab.ts";
import { restAtFullLevel } from "../support/level.ts";
import { RELEASES_BEFORE_0_3, releasedExecutable, requireRelease } from "../support/released.ts";
import { HANG_MS, TEST_LIMIT_MS } from "../support/wait.ts";

const POOL = "12.0.0.0-12.0.255.255";

restAtFullLevel();

for (const release of RELEASES_BEFORE_0_3) {
  describeLab(`cluster-wide settings during an upgrade from ${release}`, function () {
    this.timeout(TEST_LIMIT_MS);
    const lab = useClusterLab();
    const run = (host: number, line: string) => lab.onHost(host, "dcos-net", ...line.split(" ")).catch(String);
    const prints = (host: number, line: string, text: string) =>
      eventually(
        HANG_MS,
        () => run(host, line),
        (output) => output.includes(text),
      );
    const remedies = Remedies.inLab(lab, 1);
    let released = "";

    before(async function () {
      requireRelease(this, release);
      released = dirname(await releasedExecutable(release));
      await lab.upAndAgree(2);
      for (const host of lab.hosts) {
        await lab.signal(host, "SIGKILL");
        lab.wipe(host);
      }
      lab.configure(1, { ...lab.config(1), vxlan_port: "4789", l4lb_pool: POOL });
      for (const host of lab.hosts) await lab.start(host, `PATH=${released}`);
      await eventually(
        HANG_MS,
        () => lab.agentStatus(2),
        ({ lastSuccess }) => lastSuccess !== undefined,
      );
      const ports = [{ host: 8080, vips: ["/web:80"] }];
      writeTasks(lab, 2, "web", [{ name: "web", ports }]);
    });

    it("reports an older node's pool, and allows only the changes that the node can follow", async () => {
      await lab.restart(1);
      await prints(1, "status", "l4lb_pool on node n2");
      await prints(1, "config get vxlan_port --json", '"origin": "cluster"');
      expect(await run(1, "config set overlay_mtu 1400")).to.include("older release: n2");
      expect(await run(1, "network create red --open")).to.match(/^created network red/);
      await eventually(
        HANG_MS,
        () => lab.agentStatus(2),
        ({ overlays }) => overlays.includes("red"),
      );
      expect(await run(1, "network rm red")).to.match(/^removed network red/);
    });

    it("reports that the older node cannot use a closed network", async () => {
      expect(await run(1, "network create blue")).to.include("cannot use the network until you upgrade them: n2");
      await run(1, "network create kept");
      await prints(1, "status", "cannot use closed networks: n2");
      expect(await run(1, "network inspect blue")).to.match(/^n2 .* unsupported/m);
      expect(await lab.onHost(2, "sh", "-c", "ip link; ip route show table all")).not.to.match(/blue|10\.255\./);
      expect(await run(1, "network rm blue")).to.match(/^removed network blue/);
    });

    it("accepts the older node's pool once the node has the suggested setting", async () => {
      const original = lab.config(2);
      const restartWith = async (config: typeof original): Promise<void> => {
        await lab.signal(2, "SIGTERM");
        lab.configure(2, config);
        await lab.start(2, `PATH=${released}`);
      };
      const advice = /set (\w+) to "(.*)" there and restart its agent/;
      await remedies.follow("setting-mismatch", advice, async ({ remedy }) => {
        const [, key = "", value = ""] = advice.exec(remedy) ?? [];
        await restartWith({ ...original, [key]: value });
        await prints(2, "vip ls", "12.0.");
        await prints(1, "status", "cannot use closed networks: n2");
      });
      await restartWith(original);
    });

    it("gives an upgraded node the values that were in effect", async () => {
      await remedies.follow("setting-mismatch", /^upgrade n2/, () =>
        remedies.follow("network-unsupported", /^upgrade the nodes$/, async () => {
          await lab.restart(2);
          await eventually(
            HANG_MS,
            () => run(1, "network inspect kept"),
            (output) => /^n2 .* ok$/m.test(output),
          );
        }),
      );
      await prints(2, "config get l4lb_pool", POOL);
      await prints(2, "config get vxlan_port", "4789");
      await eventually(
        HANG_MS,
        () => findVipAddress(lab, 2, "web"),
        (address) => address?.startsWith("12.0.") === true,
      );
    });
  });
}

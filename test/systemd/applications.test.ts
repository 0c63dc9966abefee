import { expect } from "chai";
import { MAX_UPTIME_MS } from "../hosts/host.ts";
import type { SystemdHost } from "../hosts/systemd-host.ts";
import { printsLogsOfFailures } from "../support/failure-logs.ts";
import { restAtFullLevel } from "../support/level.ts";
import { NEWER_DOCKER, newerDockerMissing } from "../support/machine/docker-engines.ts";
import { describePeer } from "../support/machine/needs.ts";
import { Applications } from "./applications/project.ts";
import { expectHealthy, formCluster, usePair } from "./cluster.ts";

const NEEDS = {
  programs: ["dpkg-deb", "debootstrap", "zstd", "mvn", "wireguard-go"],
  unavailable: newerDockerMissing(),
};

restAtFullLevel();

describePeer(`clustered applications on three hosts (${NEWER_DOCKER.name})`, NEEDS, function () {
  this.timeout(MAX_UPTIME_MS);
  const pair = usePair(["applications"], NEWER_DOCKER);
  let applications: Applications;
  let logs: Record<string, string> = {};

  before("form the cluster and start the applications", async () => {
    await pair().addHost();
    for (const host of pair().lan.hosts) {
      await host.must(`dpkg --install ${pair().deb}`);
    }
    await formCluster(pair());
    applications = await Applications.start(pair().lan);
  });
  afterEach("read the containers' logs", async function () {
    if (this.currentTest?.state === "failed") logs = await applications.logs();
  });
  printsLogsOfFailures(() => logs);

  /** Checks each application after `event`, which must restart exactly the containers of the second host, or none. */
  function describeEvent(title: string, isRestart: boolean, event: (host: SystemdHost) => Promise<unknown>): void {
    describe(title, () => {
      let previous: Record<string, string>;

      before(async () => {
        previous = await applications.readStartTimes();
        await event(pair().worker);
      });

      it("Erlang nodes named by `hostname -i` form one cluster", () => applications.expectErlang());
      it("MariaDB grants access by hostname", () => applications.expectMariadb());
      it("JGroups members discover each other by multicast", () => applications.expectJgroups());
      it("Cassandra reads and writes on all replicas", () => applications.expectCassandra());

      it("the nodes are healthy, and no other container has restarted", async () => {
        await expectHealthy(pair());
        for (const [name, time] of Object.entries(await applications.readStartTimes()))
          expect(time !== previous[name], `${name} restarted`).to.equal(isRestart && name.endsWith(pair().worker.name));
      });
    });
  }

  for (const mode of ["off", "required"]) {
    describeEvent(`with encryption ${mode}`, false, (host) => host.must(`dcos-net encryption set ${mode}`));
    describeEvent(`after a container restart, with encryption ${mode}`, true, (host) =>
      applications.restartContainers(host),
    );
    describeEvent(`after a reboot, with encryption ${mode}`, true, (host) => host.reboot());
  }
});

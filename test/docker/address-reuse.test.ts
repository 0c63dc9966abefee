import { expect } from "chai";
import { atFullLevel } from "../support/level.ts";
import { type BareHost, type BareHosts, bareHosts } from "../support/machine/bare-hosts.ts";
import { describeDockers } from "../support/machine/docker-engines.ts";
import { nameServer } from "../support/machine/image.ts";
import { prepareHost } from "../support/manual/hosts.ts";
import { PROBE_SECONDS, retry } from "../support/wait.ts";

const TASK_NAME = "api.billing.containerip.dcos.thisdcos.directory";
const POLICY = { name: "db", tasks: { name: "db" }, ingress: [{ from: [{ framework: "billing" }] }] };

atFullLevel(() => {
  describeDockers("the address of a Docker container that a task file describes", [], function (engine) {
    this.bail(true);
    let hosts: BareHosts;
    let a: BareHost;
    let b: BareHost;
    let address = "";
    let db = "";

    const run = async (host: BareHost, name: string, options = ""): Promise<string> => {
      const command = nameServer(name).map((word) => Bun.$.escape(word));
      await host.must(
        `docker run -d --name ${name} --stop-signal KILL --network dcos ${options} busybox ${command.join(" ")}`,
      );
      return (await host.must(`docker inspect -f '{{.NetworkSettings.Networks.dcos.IPAddress}}' ${name}`)).trim();
    };
    const fetchDb = `busybox timeout ${PROBE_SECONDS} wget -qO-`;
    const awaitAccess = () =>
      retry(async () => expect(await a.must(`docker exec api ${fetchDb} ${db}`)).to.include("db"));
    const resolve = async (): Promise<string> => (await b.must(`dig +short @198.51.100.1 ${TASK_NAME}`)).trim();

    before(async () => {
      hosts = await bareHosts(engine.directories);
      ({ a, b } = hosts);
      await Promise.all([a, b].map(prepareHost));
      const token = /dcosnet-[0-9a-f]+/.exec(await a.must("dcos-net init"))?.[0];
      await b.must(`dcos-net join ${a.address} --token ${token}`);
      for (const host of [a, b]) await retry(() => host.must("docker network inspect dcos"));
      db = await run(b, "db", "--expose 80");
      address = await run(a, "api");
      const tasks = { framework: "billing", tasks: [{ name: "api", addresses: [address] }] };
      await a.machine.write("/etc/dcos-net/tasks/billing.json", JSON.stringify(tasks));
      await a.machine.write("/run/policy.json", JSON.stringify(POLICY));
      await retry(() => a.must("dcos-net policy apply /run/policy.json"));
      await awaitAccess();
      await retry(() => a.must('grep -q \'"container":"api"\' /var/lib/dcos-net/task-links.json'));
    });
    after(() => hosts?.stop());

    it("keeps the task's rights when that container restarts", async () => {
      await a.must("docker stop api");
      await retry(async () => expect(await resolve()).to.equal(""));
      await a.must("docker start api");
      await awaitAccess();
      expect(await resolve()).to.equal(address);
    });

    it("gives another container none of them, from its first packet on", async () => {
      const stranger = `docker run --rm --network dcos --ip ${address} busybox`;
      const output = await a.must(`docker rm -f api >/dev/null; ${stranger} sh -c '${fetchDb} ${db} || echo refused'`);
      expect(output.trim()).to.equal("refused");
      expect(await run(a, "other", `--ip ${address}`)).to.equal(address);
      expect(await resolve()).to.equal("");
      await retry(async () => expect(await a.must("dcos-net status")).to.include("task api.billing"));
    });
  });
});

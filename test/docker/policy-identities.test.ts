import { writeFileSync } from "node:fs";
import { expect } from "chai";
import type { Finding } from "../../agent/health/finding.ts";
import type { HostPorts } from "../../inventory/record.ts";
import type { DenialsBody } from "../../policy/api/policy-audit.ts";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { atFullLevel } from "../support/level.ts";
import { imageScript, nameServer } from "../support/machine/image.ts";
import { describePeer } from "../support/machine/needs.ts";
import { PROBE_SECONDS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

const IMAGE = "busybox:test";
const COMPOSE = { "com.docker.compose.project": "shop", "com.docker.compose.service": "web" };
const CLIENTS: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  bare: {},
  "shop-web-1": { ...COMPOSE, "com.docker.compose.container-number": "1", team: "shop" },
  registered: { "dcos.framework": "ops", "dcos.task": "backup", role: "backup" },
  verbose: Object.fromEntries(Array.from({ length: 70 }, (_, n) => [`label${n}`, "x"])),
};

atFullLevel(() => {
  describePeer(
    "the identities of Docker containers",
    { programs: ["dockerd", "docker", "runc", "busybox"] },
    function () {
      this.timeout(TEST_LIMIT_MS);
      const lab = useClusterLab();
      let server = "";

      before(async () => {
        await lab.up("--nodes", "2", "--docker");
        const tar = lab.path(1, "rootfs.tar");
        await Bun.$`sh -ec ${imageScript(lab.path(1, "rootfs"), tar)}`.quiet();
        for (const host of [1, 2]) await docker(host, "import", tar, IMAGE);
        await run(2, "db", { role: "db" });
        for (const [name, labels] of Object.entries(CLIENTS)) await run(1, name, labels);
        server = await docker(2, "inspect", "--format", "{{.NetworkSettings.Networks.dcos.IPAddress}}", "db");
      });

      const docker = async (host: number, ...args: string[]) => (await lab.onHost(host, "docker", ...args)).trim();

      function run(host: number, name: string, labels: Readonly<Record<string, string>>): Promise<string> {
        const options = Object.entries(labels).map(([key, value]) => `--label=${key}=${value}`);
        return docker(
          host,
          "run",
          "--detach",
          "--name",
          name,
          "--network",
          "dcos",
          ...options,
          IMAGE,
          ...nameServer(name),
        );
      }

      function fetchFrom(client: string, address: string, port: number): Promise<string> {
        const script = `printf 'GET / HTTP/1.0\\r\\n\\r\\n' | busybox nc -w ${PROBE_SECONDS} ${address} ${port} || true`;
        return docker(1, "exec", client, "sh", "-c", script);
      }

      const connects = async (client: string) => (await fetchFrom(client, server, 80)).includes("db");

      async function apply(policy: object): Promise<void> {
        writeFileSync(
          lab.path(1, "policy.json"),
          JSON.stringify({ name: "db", tasks: { labels: { role: "db" } }, ...policy }),
        );
        await lab.command(1, "policy", "apply", lab.path(1, "policy.json"));
      }

      it("reach another node for containers with and without dcos-net labels", async () => {
        await apply({ mode: "audit", ingress: [] });
        for (const name of ["bare", "shop-web-1", "registered"])
          await retry(async () => expect(await connects(name), name).to.equal(true));
        const { denials }: DenialsBody = JSON.parse(await lab.command(2, "policy", "denied", "--json"));
        const container = { kind: "container", framework: "docker", network: "dcos", groups: [] };
        expect(denials.map(({ client }) => client)).to.have.deep.members([
          { ...container, name: "bare", service: "bare", serviceGroup: "docker", labels: {} },
          {
            ...container,
            name: "shop-web-1",
            service: "web",
            serviceGroup: "shop",
            labels: { ...COMPOSE, team: "shop" },
          },
          {
            ...container,
            kind: "task",
            framework: "ops",
            name: "backup",
            service: "backup",
            serviceGroup: "ops",
            labels: CLIENTS["registered"],
            origin: { runtime: "docker", name: "registered" },
          },
        ]);
      });

      it("give trace the names that status prints, as the destination and as the origin", async () => {
        const trace = (host: number, ...words: string[]) => lab.tryCommand(host, "trace", ...words);
        await retry(async () => {
          const { status, stdout } = await trace(1, "--from", "bare.docker", "db.docker:80");
          expect(stdout).to.include("db.docker is a container in this cluster");
          expect(stdout).to.include(`${server}:80 accepted a connection from container bare.docker`);
          expect(status, stdout).to.equal(0);
        });
        expect((await trace(1, "db.docker:80")).stdout).to.include(`${server}:80 accepted a connection from this node`);
        expect((await trace(1, "--from", "backup.ops", `${server}:80`)).stdout).to.include("from container backup.ops");
        expect((await trace(2, "--from", "bare.docker", server)).stderr).to.include(
          "no container on this node has this name",
        );
      });

      it("give trace and ping the names that ps prints", async () => {
        const id = (await docker(2, "inspect", "--format", "{{.Id}}", "db")).slice(0, 12);
        for (const destination of ["db:80", `${id}:80`])
          expect(await lab.command(1, "trace", "--from", "web", destination)).to.include(
            `${server}:80 accepted a connection from container web`,
          );
        // The container has an address in each family.
        expect(await lab.command(1, "ping", "--from", "web.shop", "db:80", "--count", "1")).to.include("2 of 2");
        expect((await lab.tryCommand(2, "trace", "--from", "web", server)).stderr).to.include("on its node, n1");
      });

      it("let inspect list the policies that select a container", async () => {
        const listPolicies = async (name: string) =>
          JSON.parse(await lab.command(1, "inspect", name, "--json")).workloads[0].policies;
        expect(await listPolicies("db")).to.deep.equal([{ name: "db", mode: "audit", directions: ["ingress"] }]);
        expect(await listPolicies("web.shop")).to.deep.equal([]);
      });

      it("are reported if their labels exceed the limit", async () => {
        await retry(async () => {
          expect((await lab.tryCommand(1, "status")).stdout).to.match(/verbose\.docker[\s\S]*exceed the limits/);
        });
      });

      it("select a new replica of a Compose service, and no other container", async () => {
        await apply({ ingress: [{ from: [{ service: "web.shop", framework: "docker", labels: COMPOSE }] }] });
        await run(1, "shop-web-2", COMPOSE);
        await retry(async () => expect(await connects("shop-web-2")).to.equal(true));
        expect(await connects("bare")).to.equal(false);
      });

      it("cannot escape a policy unnoticed through another network", async () => {
        const closed = { ingress: [] };
        const tryApply = (...options: string[]) =>
          lab.tryCommand(1, "policy", "apply", lab.path(1, "policy.json"), ...options);
        const listFailures = async (host: number): Promise<string[]> => {
          const { findings }: { findings: Finding[] } = JSON.parse(
            (await lab.tryCommand(host, "status", "--json")).stdout,
          );
          return findings.flatMap(({ kind, severity }) => (severity === "failing" ? kind : []));
        };
        await apply(closed);
        await docker(2, "network", "connect", "bridge", "db");
        for (const host of [1, 2]) {
          await retry(async () => expect(await listFailures(host)).to.deep.equal(["policy-escaped"]));
          expect((await lab.tryCommand(host, "status")).status).to.equal(1);
        }
        for (const { status, stdout } of [await tryApply("--dry-run"), await tryApply()]) {
          expect(stdout).to.match(/db\.docker on bridge\n.*add 'network'.*\nnothing was changed/);
          expect(status).to.equal(1);
        }
        await new Remedies((script) => lab.onHost(1, "bash", "-c", script)).follow(
          "policy-escaped",
          /add 'network'/,
          () => apply({ ...closed, tasks: { labels: { role: "db" }, network: "dcos" } }),
        );
        expect(await connects("bare")).to.equal(false);
        await docker(2, "network", "disconnect", "bridge", "db");
        await retry(() => apply(closed));
      });

      it("include the ports that the driver publishes", async () => {
        const start = (name: string, ...options: string[]) =>
          docker(2, "run", "--detach", "--name", name, "--network=dcos", ...options, IMAGE, ...nameServer(name));
        const restrict = (rule: object) => apply({ tasks: { name: "bare" }, egress: [rule] });
        await start("fixed", "--label=dcos.task=fixed", "--publish=8090:80");
        await restrict({ to: [{ name: ["fixed", "range", "chosen"] }], ports: ["tcp/80"] });
        await start("range", "--publish=8100-8102:79-81");
        await start("chosen", "--publish=80");
        const { address } = await lab.node(2);
        const chosen = await retry(async () => {
          const facts: { body: Pick<HostPorts, "ranges"> }[] = JSON.parse(
            await lab.command(1, "facts", "--kind", "host-ports", "--json"),
          );
          const ranges = facts.flatMap(({ body }) => body.ranges);
          return ranges.find(({ host }) => host !== 8090 && host !== 8100)?.host ?? expect.fail("no chosen port");
        });
        const ports = Object.entries({ fixed: 8090, range: 8101, chosen });
        const request = (port: number) => fetchFrom("bare", address, port);
        const check = async (port: number) =>
          (await lab.tryCommand(1, "policy", "check", "bare", "n2", `${port}`)).stdout;
        for (const [name, port] of ports) {
          await retry(async () => expect(await request(port)).to.contain(name));
          expect(await check(port)).to.match(new RegExp(`^allowed .*-> ${name}.* tcp/80\\n`));
        }
        await restrict({ to: ["nodes"] });
        for (const [name, port] of ports) expect(await request(port)).not.to.contain(name);
        expect(await check(8090)).to.match(/^REFUSED /);
        const { denials }: DenialsBody = JSON.parse(await lab.command(1, "policy", "denied", "--json"));
        const servers = denials.map(({ server, port }) => `${"name" in server ? server.name : ""} ${port}`);
        expect(servers).to.include.members(["fixed 80", "range 80", "chosen 80"]);
      });
    },
  );
});

import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import type { Finding } from "../../agent/health/finding.ts";
import type { ShortNameEntry } from "../../dns/api/short-names.ts";
import type { NodeBody } from "../../facts/kinds/node.ts";
import { cgroupName } from "../../lab/cgroup.ts";
import { labLayout } from "../../lab/layout.ts";
import type { LabStatus } from "../../lab/status.ts";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { waitForDnsProcess } from "../support/dns/lab-dns-process.ts";
import { useClusterLab } from "../support/lab/cluster.ts";
import { eventually, mountsWith } from "../support/lab/lab.ts";
import { atFullLevel, itAtFullLevel } from "../support/level.ts";
import { describeDockers } from "../support/machine/docker-engines.ts";
import { imageScript, nameServer } from "../support/machine/image.ts";
import { HANG_MS, PROBE_SECONDS, REPLY_SECONDS, retry, TEST_LIMIT_MS } from "../support/wait.ts";

const IMAGE = "busybox:test";
const ADDRESSES = '{{with index .NetworkSettings.Networks "dcos"}}{{.IPAddress}} {{.GlobalIPv6Address}}{{end}}';
const CGROUPS = "/sys/fs/cgroup";

/** A lab container. The name encodes its runtime and host. */
interface Member {
  readonly name: string;
  readonly host: number;
  readonly addresses: readonly string[];
}

describeDockers("two hosts with a Docker engine each", ["ping", "bridge"], function (engine) {
  this.timeout(TEST_LIMIT_MS);
  const lab = useClusterLab();
  const { labs } = lab;
  const directory = mkdtempSync(join(tmpdir(), "docker-lab-"));
  const machineBefore = machinesOwn();
  const path = process.env["PATH"];
  let members: readonly Member[] = [];

  before(async () => {
    // The lab finds Docker on PATH.
    process.env["PATH"] = [...engine.directories, path].join(":");
    await labs.ok("lab", "up", "--nodes", "2", "--docker");
    const tar = join(directory, "rootfs.tar");
    await Bun.$`sh -ec ${imageScript(join(directory, "rootfs"), tar)}`.quiet();
    for (const host of [1, 2]) await docker(host, "import", tar, IMAGE);
    members = await Promise.all([dockerContainer(1), dockerContainer(2), cniContainer(1), cniContainer(2)]);
    for (const member of members) await serves(member);
  });

  after(() => {
    process.env["PATH"] = path;
    rmSync(directory, { recursive: true });
    expect(mountsWith(labs.root), "mounts").to.deep.equal([]);
    expect(controlGroups(cgroupName(labLayout(labs.root, "lab"), "")), "control groups").to.deep.equal([]);
  });

  const onHost = (host: number, ...command: string[]) => labs.execOk({ node: String(host) }, ...command);
  const docker = async (host: number, ...args: string[]) => (await onHost(host, "docker", ...args)).trim();

  async function dockerContainer(host: number): Promise<Member> {
    const name = `docker${host}`;
    const ports = ["--publish", "8080:80"];
    await docker(host, "run", "--detach", "--name", name, "--network", "dcos", ...ports, IMAGE, ...nameServer(name));
    const addresses = (await docker(host, "inspect", "--format", ADDRESSES, name)).split(" ");
    return { name, host, addresses };
  }

  async function cniContainer(host: number): Promise<Member> {
    const name = `cni${host}`;
    const serve = ["dcos-net", "lab", "serve", "--port", "80", "--text", name];
    await labs.ok("lab", "run", "--node", String(host), "--name", name, "--", ...serve);
    const { containers } = await labs.json<LabStatus>("lab", "status");
    return { name, host, addresses: containers.find((each) => each.name === name)?.addresses ?? [] };
  }

  /** Runs a command in a container and returns its output. */
  const within = ({ name, host }: Member, ...command: string[]) =>
    name.startsWith("docker") ? docker(host, "exec", name, ...command) : labs.execOk({ name }, ...command);

  /** Sends an HTTP request from a container and returns the response. */
  async function fetchFrom(member: Member, address: string): Promise<string> {
    const script = `printf 'GET / HTTP/1.0\\r\\nHost: peer\\r\\n\\r\\n' | busybox nc -w ${REPLY_SECONDS} ${address} 80`;
    return within(member, "sh", "-c", script);
  }

  /** Waits until a container's server listens. */
  async function serves(member: Member): Promise<void> {
    const request = () => fetchFrom(member, addressOf(member, 4)).catch(String);
    await eventually(HANG_MS, request, (answer) => answer.includes(member.name));
  }

  it("allocate the upper half of each host's subnet to Docker and the lower half to CNI", () => {
    const subnets = members.map(({ addresses }) => {
      const [, subnet, last] = /^(9\.0\.\d+)\.(\d+)$/.exec(addresses[0] ?? "") ?? [];
      return { subnet, half: Number(last) < 128 ? "lower" : "upper", v6: addresses[1]?.includes(":8000:0:") };
    });
    const [one, two] = subnets.map(({ subnet }) => subnet);
    expect(one).not.to.equal(two);
    expect(subnets).to.deep.equal([
      { subnet: one, half: "upper", v6: true },
      { subnet: two, half: "upper", v6: true },
      { subnet: one, half: "lower", v6: false },
      { subnet: two, half: "lower", v6: false },
    ]);
  });

  it("list the short name of a container on the other host", async () => {
    const lookUp = () => onHost(1, "dcos-net", "dns", "names", "DOCKER2.dcos", "--json").catch(() => "[]");
    await eventually(HANG_MS, lookUp, (text) => text.includes("docker2"));
    const found: readonly ShortNameEntry[] = JSON.parse(await lookUp());
    expect(found).to.have.length(1);
    expect(found[0]).to.include({ network: "dcos", container: "docker2", nodeName: "n2" });
    expect(found[0]?.addresses).to.deep.equal(members[1]?.addresses);
    expect(await onHost(1, "dcos-net", "dns", "names")).to.match(/^dcos +docker2 +n2 +9\.0\./m);
    expect(await onHost(1, "sh", "-c", "dcos-net dns names absent; echo $?")).to.match(
      /no container named absent.*\n1/,
    );
  });

  it("reach a static address in a flat network on the other host, also by its short name", async () => {
    await onHost(1, ..."dcos-net network create flat --subnet 172.21.0.0/24 --static 172.21.0.2".split(" "));
    const options = ["--detach", "--network", "flat"];
    await docker(1, "run", ...options, "--name", "db", "--ip", "172.21.0.2", IMAGE, ...nameServer("static"));
    await docker(2, "run", ...options, "--name", "docker-app", IMAGE, ...nameServer("app"));
    for (const target of ["172.21.0.2", "db"]) {
      const request = () => fetchFrom({ name: "docker-app", host: 2, addresses: [] }, target).catch(String);
      await eventually(HANG_MS, request, (answer) => answer.includes("static"));
    }
    await Promise.all([docker(1, "rm", "--force", "db"), docker(2, "rm", "--force", "docker-app")]);
    await onHost(1, "dcos-net", "network", "rm", "flat");
  });

  const runTask = (host: number, name: string, network: string, ...options: string[]) => {
    const labels = ["--label", `dcos.task=${name}`, "--label", `VIP_0=/${name}:80`, "--expose", "80"];
    return docker(
      host,
      "run",
      "--detach",
      "--name",
      name,
      "--network",
      network,
      ...labels,
      ...options,
      IMAGE,
      ...nameServer(name),
    );
  };
  const expectAnswer = (host: number, client: string, target: string, name: string) => {
    const request = () =>
      docker(
        host,
        "exec",
        client,
        "busybox",
        "timeout",
        String(PROBE_SECONDS),
        "busybox",
        "wget",
        "-qO-",
        `http://${target}`,
      );
    return eventually(
      HANG_MS,
      () => request().catch(String),
      (answer) => answer === name,
    );
  };
  const findFindings = async (host: number, kind: string): Promise<Finding[]> => {
    const { findings } = JSON.parse(await onHost(host, "dcos-net", "status", "--json")) as { findings: Finding[] };
    return findings.filter((finding) => finding.kind === kind);
  };

  it("keep the addresses of a local network from the other host, and report the network", async () => {
    for (const host of [1, 2]) {
      // The node's fact must precede that of the network's first container, so this check must not wait.
      const script = "docker network create --driver dcos solo >/dev/null; dcos-net facts --kind node --json";
      const facts: { body: NodeBody }[] = JSON.parse(await onHost(host, "sh", "-ec", script));
      const own = facts.find(({ body }) => body.name === `n${host}`);
      expect(own?.body.reserved?.localSubnets).to.have.length(1);
    }
    const listing = await onHost(1, "dcos-net", "network", "ls");
    expect(listing).to.match(/^solo +\S+ +- +local /m);
    expect(await onHost(1, "dcos-net", "network", "ls", "--json")).not.to.include("solo");
    const [finding] = await eventually(
      HANG_MS,
      () => findFindings(1, "docker-network-local"),
      (found) => found.length > 0,
    );
    expect(finding).to.include({ severity: "notice", object: "Docker network solo" });

    await Promise.all([runTask(1, "near", "solo"), runTask(2, "far", "solo", "--publish", "80")]);
    await expectAnswer(1, "docker1", "far.docker.l4lb.thisdcos.directory", "far");
    await expectAnswer(2, "docker2", "far.docker.l4lb.thisdcos.directory", "far");
    const lookUp = async (host: number, name: string): Promise<string[]> => {
      const query = ["busybox", "nslookup", "-type=a", `${name}.dcos.thisdcos.directory.`];
      const output = await docker(host, "exec", `docker${host}`, ...query).catch(String);
      return [...output.matchAll(/^Address: (\S+)$/gm)].map(([, address]) => address ?? "");
    };
    const own = await docker(2, "inspect", "--format", "{{.NetworkSettings.Networks.solo.IPAddress}}", "far");
    expect(await lookUp(2, "far.docker.containerip")).to.deep.equal([own]);
    expect(await lookUp(1, "far.docker.autoip")).to.deep.equal(["10.77.0.2"]);
    expect(await lookUp(1, "far.docker.containerip")).to.deep.equal([]);
    await eventually(
      HANG_MS,
      () => lookUp(2, "near.docker.agentip"),
      (found) => found.length > 0,
    );
    for (const kind of ["containerip", "autoip"])
      expect(await lookUp(2, `near.docker.${kind}`), kind).to.deep.equal([]);

    await Promise.all([docker(1, "rm", "--force", "near"), docker(2, "rm", "--force", "far")]);
    await docker(2, "network", "rm", "solo");
    const command = /`(.*)`/.exec(finding?.remedy ?? "")?.[1] ?? "";
    expect(listing).to.include(command);
    await Remedies.inLab(lab, 1).apply("docker-network-local", "docker network rm");
    await eventually(
      HANG_MS,
      () => docker(2, "network", "ls"),
      (text) => text.includes("solo"),
    );
    await Promise.all([runTask(1, "near", "solo"), runTask(2, "far", "solo")]);
    await expectAnswer(1, "near", "far", "far");
    await Promise.all([docker(1, "rm", "--force", "near"), docker(2, "rm", "--force", "far")]);
    await docker(1, "network", "rm", "solo");
    await onHost(1, "dcos-net", "network", "rm", "solo");
  });

  it("show the range and the containers of the Docker half", async () => {
    const output = await onHost(1, "dcos-net", "ipam", "show", "--network", "dcos.docker");
    expect(output).to.match(/^dcos\.docker +9\.0\.\d+\.129-9\.0\.\d+\.254 +125 +1 +0 +124 .*: docker1$/m);
  });

  atFullLevel(() => {
    it("report networks that share a subnet", async () => {
      const create = ["network", "create", "--driver", "dcos", "--ipam-driver", "dcos", "--ipam-opt", "overlay=dcos"];
      await docker(1, ...create, "outer");
      await docker(1, ...create, "vault");
      await Promise.all([runTask(1, "outer", "outer"), runTask(1, "vault", "vault")]);
      const address = await docker(1, "inspect", "--format", "{{.NetworkSettings.Networks.vault.IPAddress}}", "vault");
      await expectAnswer(1, "outer", address, "vault");
      const list = () => findFindings(1, "docker-network-shared");
      const found = await eventually(HANG_MS, list, ({ length }) => length === 2);
      expect(found.map(({ severity, object }) => `${severity} ${object}`)).to.deep.equal([
        "notice Docker network outer",
        "notice Docker network vault",
      ]);
      await Remedies.inLab(lab, 1).follow("docker-network-shared", /remove the network's containers/, async () => {
        await docker(1, "rm", "--force", "outer", "vault");
        for (const { remedy } of found) await onHost(1, "sh", "-ec", /`(.*)`/.exec(remedy)?.[1] ?? "false");
      });
      const listing = await onHost(1, "dcos-net", "network", "ls");
      expect(listing)
        .to.match(/^outer .* closed /m)
        .and.match(/^vault .* closed /m);
      await docker(1, "network", "rm", "outer", "vault");
      for (const name of ["outer", "vault"]) await onHost(1, "dcos-net", "network", "rm", name);
    });

    it("connect an IPv6-only overlay by address, name and virtual IP", async () => {
      await onHost(1, ..."dcos-net network create six --open --no-ipv4 --ipv6".split(" "));
      await Promise.all([runTask(1, "six1", "six"), runTask(2, "six2", "six")]);
      const address = await docker(
        2,
        "inspect",
        "--format",
        "{{.NetworkSettings.Networks.six.GlobalIPv6Address}}",
        "six2",
      );
      const names = ["six2.docker.containerip.dcos.thisdcos.directory", "six2.docker.l4lb.thisdcos.directory"];
      for (const target of [`[${address}]`, "six2", ...names]) await expectAnswer(1, "six1", target, "six2");
      await expectAnswer(2, "six2", "six2.docker.l4lb.thisdcos.directory", "six2");
      await expectAnswer(1, "docker1", `[${address}]`, "six2");
      await Promise.all([docker(1, "rm", "--force", "six1"), docker(2, "rm", "--force", "six2")]);
      await onHost(1, "dcos-net", "network", "rm", "six");
    });

    it("follow the creation and removal of a cluster-wide network", async () => {
      await onHost(2, "dcos-net", "network", "create", "red");
      await docker(2, "run", "--detach", "--name", "red", "--network", "red", IMAGE, ...nameServer("red"));
      expect(await onHost(1, "dcos-net", "network", "rm", "red").catch(String)).to.include("n2 has 1 container");
      await docker(2, "rm", "--force", "red");
      await onHost(1, "dcos-net", "network", "rm", "red");
      for (const host of [1, 2]) {
        const list = () =>
          onHost(host, "sh", "-ec", "docker network ls; ip link; nft list ruleset | grep -v ' expires '");
        await eventually(HANG_MS, list, (text) => !/\bred\b|10\.255\./.test(text));
      }
    });
  });

  for (const family of [4, 6] as const) {
    it(`connect all Docker and CNI containers on both hosts over IPv${family}`, async () => {
      const pairs = members.flatMap((from) => members.filter((to) => to !== from).map((to) => [from, to] as const));
      expect(pairs).to.have.length(12);
      for (const [from, to] of pairs) {
        const answer = await fetchFrom(from, addressOf(to, family));
        expect(answer, `${from.name} asks ${to.name}`).to.match(new RegExp(`^${to.name}$`, "m"));
        // The servers in CNI containers echo the client address.
        const client = to.name.startsWith("cni") ? /^client (.*)$/m.exec(answer)?.[1] : addressOf(from, family);
        expect(client, `${to.name} is asked by ${from.name}`).to.equal(addressOf(from, family));
      }
    });
  }

  it("forward a published port to its container from the other host", async () => {
    for (const [from, address] of [
      [1, "10.77.0.2"],
      [2, "10.77.0.1"],
      [1, "[fd77::2]"],
      [2, "[fd77::1]"],
    ] as const) {
      const answer = await onHost(from, "dcos-net", "lab", "fetch", `http://${address}:8080/`);
      expect(answer).to.include(`docker${3 - from}`);
    }
  });

  it("register a labeled container as a task whose name resolves on both hosts", async () => {
    const labels = ["--label", "dcos.task=shop", "--network", "dcos"];
    await docker(1, "run", "--detach", "--name", "labelled", ...labels, IMAGE, "sleep", "1000");
    const addresses = (await docker(1, "inspect", "--format", ADDRESSES, "labelled")).split(" ");
    const config = join(labs.root, "lab", "n2", "config.json");
    const show = ["dcos-net", "--config", config, "task", "ls", "--json"];
    const hasAll = (text: string) => addresses.every((address) => text.includes(address));
    await eventually(
      HANG_MS,
      () => onHost(2, ...show),
      (tasks) => tasks.includes('"shop"') && hasAll(tasks),
    );
    const client = ["busybox", "nslookup", "shop.docker.containerip.dcos.thisdcos.directory", "127.0.0.11"];
    for (const host of [1, 2]) {
      await eventually(HANG_MS, () => docker(host, "exec", `docker${host}`, ...client).catch(String), hasAll);
    }
    await docker(1, "rm", "--force", "labelled");
  });

  it("confine the names and virtual IPs of an internal network, unless a container has another network", async () => {
    await onHost(1, "dcos-net", "network", "create", "sealed", "--internal");
    const start = async (host: number, name: string, networks: readonly string[], ...labels: string[]) => {
      const [first = "", ...others] = networks;
      await retry(() => docker(host, "network", "inspect", first));
      const options = ["--name", name, "--network", first, "--expose", "80", ...labels.flatMap((each) => ["-l", each])];
      await docker(host, "create", ...options, IMAGE, ...nameServer(name));
      lab.defer(() => docker(host, "rm", "--force", name));
      for (const other of others) await docker(host, "network", "connect", other, name);
      await docker(host, "start", name);
    };
    await Promise.all([
      start(1, "inside", ["sealed"]),
      start(1, "both", ["sealed", "bridge"]),
      start(2, "peer", ["sealed"], "VIP_0=/peer:80"),
      start(2, "foreign", ["dcos"], "VIP_0=/foreign:80"),
      start(2, "offered", ["dcos"], "VIP_0=/offered:80", "L4LB_SHARED=true"),
    ]);
    const vip = (name: string) => `${name}.docker.l4lb.thisdcos.directory`;
    const run = (name: string, ...words: string[]) => docker(1, "exec", name, "busybox", ...words).catch(String);
    // The static BusyBox cannot resolve names in wget.
    const resolve = async (client: string, name: string) =>
      /^Name:.*\nAddress: (\S+)/m.exec(await run(client, "nslookup", "-type=a", name))?.[1] ?? expect.fail(name);
    const get = (client: string, address: string) =>
      run(client, "timeout", String(REPLY_SECONDS), "busybox", "wget", "-qO-", `http://${address}/`);
    for (const [client, server] of [
      ["inside", "peer"],
      ["inside", "offered"],
      ["both", "foreign"],
    ] as const)
      await retry(async () =>
        expect(await get(client, await resolve(client, vip(server))), `${client} to ${server}`).to.equal(server),
      );
    expect(await get("inside", await resolve("inside", "peer"))).to.equal("peer");
    // The lab has no upstream server, so a forwarded query fails instead of being denied.
    for (const server of ["127.0.0.11", "198.51.100.1"]) {
      const lookUp = (client: string, name: string) => run(client, "nslookup", "-type=a", name, server);
      for (const name of ["data.example.org", vip("foreign"), "foreign.docker.containerip.dcos.thisdcos.directory"])
        expect(await lookUp("inside", name), `${name} at ${server}`).to.include("NXDOMAIN");
      expect(await lookUp("inside", "peer.docker.containerip.dcos.thisdcos.directory")).not.to.include("NXDOMAIN");
    }
    expect(await run("both", "nslookup", "-type=a", "data.example.org", "198.51.100.1")).not.to.include("NXDOMAIN");
    const address = await resolve("both", vip("foreign"));
    expect(await get("inside", address)).to.include("No route to host");
    const trace = await lab.tryCommand(1, "trace", "--from", "inside", `${address}:80`);
    // Without the working hops, a truncated failure message still shows the cause.
    expect((trace.stdout + trace.stderr).replace(/^ +ok .*\n/gm, "")).to.include("L4LB_SHARED=true");
  });

  // A lab's engine has its own mount namespace, so the agent cannot open the sandbox at the path that Docker reports.
  itAtFullLevel(
    "keep a container's DNS and virtual IP routes if one of its two internal networks is disconnected",
    async () => {
      for (const name of ["first", "second"]) await onHost(1, "dcos-net", "network", "create", name, "--internal");
      await docker(1, "run", "--detach", "--name", "inner", "--network", "first", IMAGE, ...nameServer("inner"));
      await docker(1, "network", "connect", "second", "inner");
      await docker(1, "network", "disconnect", "first", "inner");
      const routes = await docker(1, "exec", "inner", "busybox", "ip", "route");
      await docker(1, "rm", "--force", "inner");
      expect(routes).to.match(/^198\.51\.100\.\S+ via \S+ dev eth1/m);
      expect(routes).to.match(/^11\.0\.0\.\S+ via \S+ dev eth1/m);
    },
  );

  describe("short names", () => {
    const lookUp = (name: string) => docker(1, "exec", "docker1", "busybox", "nslookup", `${name}.`).catch(String);
    const dockerAddress = (host: number) => members.find(({ name }) => name === `docker${host}`)?.addresses[0] ?? "";
    const resolvesRemote = () => eventually(HANG_MS, () => lookUp("docker2"), includes(dockerAddress(2)));
    const includes = (address: string) => (text: string) => text.split("\n").includes(`Address: ${address}`);
    const LOOKUPS = 20;
    const MARKER = ["sleep", "86399"];
    before(() => docker(1, "exec", "--detach", "docker1", ...MARKER));

    const listTables = async () => {
      // The engine has its own mounts and PIDs, so find a process of the container by its command line.
      const pid = (await onHost(1, "pgrep", "--full", `^${MARKER.join(" ")}$`)).trim();
      const path = `/proc/${pid}/ns/net`;
      return (await onHost(1, "nsenter", `--net=${path}`, "nft", "list", "tables")).match(/dcos_\w+/g) ?? [];
    };

    it("resolve across hosts in a new container, despite a search domain", async () => {
      await resolvesRemote();
      const options = ["--rm", "--network", "dcos", "--dns-search", "lan.test"];
      const output = await docker(1, "run", ...options, IMAGE, "busybox", "wget", "-qO-", "http://docker2");
      expect(output).to.equal("docker2");
    });

    it("come from a worker thread, like existing and missing cluster names, and follow changes", async () => {
      const task = "quick.docker.containerip.dcos.thisdcos.directory";
      const countFastAnswers = async (): Promise<number> => {
        const metrics = await onHost(1, "curl", "-sSf", "http://127.0.0.1:62080/metrics");
        return Number(/^dcos_net_dns_fast_answers_total (\d+)/m.exec(metrics)?.[1]);
      };
      const expectFast = (name: string, line: string) =>
        retry(async () => {
          const before = await countFastAnswers();
          const script = `for i in $(busybox seq ${LOOKUPS}); do busybox nslookup -type=a ${name}.; done; true`;
          const output = await onHost(1, "docker", "exec", "docker1", "sh", "-c", script);
          expect(output.split(line)).to.have.length(LOOKUPS + 1);
          expect((await countFastAnswers()) - before, name).to.be.at.least(LOOKUPS);
        });
      await expectFast(task, "NXDOMAIN");
      const options = ["--name", "quick", "--label", "dcos.task=quick", "--network", "dcos"];
      await docker(2, "run", "--detach", ...options, IMAGE, "sleep", "1000");
      const [address = ""] = (await docker(2, "inspect", "--format", ADDRESSES, "quick")).split(" ");
      for (const name of [task, "quick"]) await expectFast(name, `Address: ${address}\n`);
      await docker(2, "rm", "--force", "quick");
      await expectFast(task, "NXDOMAIN");
      await retry(async () => expect(await lookUp("quick")).to.not.satisfy(includes(address)));
    });

    itAtFullLevel("resolve without the agent, and do not reach Docker's resolver without the DNS process", async () => {
      for (const signal of ["SIGTERM", "SIGKILL"] as const) {
        await lab.signal(1, signal);
        expect(await lookUp("docker2")).to.satisfy(includes(dockerAddress(2)));
        await lab.start(1);
        await resolvesRemote();
        expect(await listTables()).to.deep.equal(["dcos_names_a"]);
      }
      const { supervised } = await waitForDnsProcess(lab, 1);
      await lab.signal(1, "SIGKILL");
      process.kill(-(supervised?.supervisor.pid ?? expect.fail("no supervisor")), "SIGKILL");
      const script = "busybox nslookup -type=a docker2. 2>&1; true";
      const ask = () => onHost(1, "docker", "exec", "docker1", "sh", "-c", script);
      const failure = await eventually(HANG_MS, ask, (output) => !output.includes(dockerAddress(2)));
      expect(failure).to.include("no servers could be reached");
      expect(await listTables()).to.deep.equal(["dcos_names_a"]);
      await lab.start(1);
      await resolvesRemote();
    });

    atFullLevel(() => {
      for (const setting of ["DCOS_NET_SHORT_NAMES=off", "DCOS_NET_DNS=off"]) {
        it(`leave nothing in a container with ${setting}`, async () => {
          await lab.signal(1, "SIGTERM");
          await lab.start(1, setting);
          await eventually(HANG_MS, listTables, (tables) => tables.length === 0);
          expect(await lookUp("docker1")).to.satisfy(includes(dockerAddress(1)));
          await lab.restart(1);
          await resolvesRemote();
        });
      }
    });
  });

  it("leave the machine's own Docker installation unchanged", async () => {
    const groups = controlGroups(cgroupName(labLayout(labs.root, "lab"), ""));
    expect(new Set(groups).size, "control groups of the hosts").to.equal(2);
    expect(await docker(1, "info", "--format", "{{.DockerRootDir}}")).to.equal("/run/host/data");
    expect(machinesOwn()).to.equal(machineBefore);
  });
});

/** Lists the names and timestamps of Docker and containerd files outside the lab. */
function machinesOwn(): string {
  const paths = ["/run", "/etc", "/opt", "/var/lib"].flatMap((path) => [`${path}/docker`, `${path}/containerd`]);
  return Bun.spawnSync([
    "ls",
    "-lA",
    "--full-time",
    "-d",
    ...paths,
    "/etc/docker/",
    "/run/docker.sock",
  ]).stdout.toString();
}

function addressOf({ addresses }: Member, family: 4 | 6): string {
  return addresses[family === 4 ? 0 : 1] ?? "none";
}

/** Lists the cgroups with this prefix in all hierarchies. */
function controlGroups(prefix: string): string[] {
  const directories = [CGROUPS, ...readdirSync(CGROUPS).map((name) => join(CGROUPS, name))];
  return directories.flatMap((path) => {
    try {
      return readdirSync(path).filter((name) => name.startsWith(prefix));
    } catch {
      return [];
    }
  });
}

import { dirname } from "node:path";
import { expect } from "chai";
import type { Finding } from "../../agent/health/finding.ts";
import { SHORT_NAME_DOMAIN } from "../../lib/host/container-records.ts";
import { Remedies } from "../support/diagnosis/remedies.ts";
import { EXECUTABLE, eventually } from "../support/lab/lab.ts";
import { itAtFullLevel } from "../support/level.ts";
import { nameServer, ROOTFS_TAR, writeImage } from "../support/machine/image.ts";
import { Machine } from "../support/machine/machine.ts";
import { describePeer, PLUGINS } from "../support/machine/needs.ts";
import { configurePodman5, PODMAN5, whyNoPodman5 } from "../support/machine/podman.ts";
import { type Container, NETWORK, PORTS, type Runtime, runtimeCases } from "../support/machine/runtime.ts";
import { HANG_MS, TEST_LIMIT_MS } from "../support/wait.ts";

const IMAGE = "localhost/peer:1";

const NEEDS = {
  programs: ["runc", "busybox", "curl"],
  unavailable: whyNoPodman5(),
  beyondReference: "are no plugins of netavark",
};

async function start(): Promise<Machine> {
  const machine = await Machine.start(PLUGINS, [dirname(EXECUTABLE)]);
  await configurePodman5(machine, PODMAN5, `${PLUGINS}/dcos`);
  await writeImage(machine);
  await machine.must(["podman", "import", "--quiet", ROOTFS_TAR, IMAGE]);
  return machine;
}

async function run(machine: Machine, name: string, ...options: string[]): Promise<Container> {
  const placing = ["--cgroup-parent", `/${machine.cgroup}`, "--cap-add", "NET_RAW"];
  await machine.must(["podman", "run", "--detach", "--name", name, ...placing, ...options, IMAGE, ...nameServer(name)]);
  return inspect(machine, name);
}

async function inspect(machine: Machine, name: string): Promise<Container> {
  const output = await machine.must(["podman", "inspect", name, "--format", "{{.Id}} {{.State.Pid}}"]);
  const [id = "", pid = ""] = output.split(" ");
  return { name, id, pid: Number(pid) };
}

async function openPodman(): Promise<Runtime> {
  const machine = await start();
  const subnets = ["--subnet", NETWORK.v4, "--subnet", NETWORK.v6];
  await machine.must([
    ...["podman", "network", "create", "--driver", "dcos", "--interface-name", NETWORK.bridge],
    ...[...subnets, "peer"],
  ]);
  const ports = ["-p", `${PORTS.tcp}:${PORTS.containerTcp}`, "-p", `${PORTS.udp}:${PORTS.containerUdp}/udp`];
  return {
    machine,
    run: (name, published) => run(machine, name, "--network", "peer", ...(published ? ports : [])),
    exec: (container, argv) => machine.must(["podman", "exec", container.name, ...argv]),
    restart: async (container) => {
      await machine.must(["podman", "restart", "--time", "0", container.name]);
      return inspect(machine, container.name);
    },
    remove: async (container) => {
      await machine.must(["podman", "rm", "--force", "--time", "0", container.name]);
    },
    stop: () => machine.stop(),
  };
}

describePeer("podman 5 with the dcos-net driver", NEEDS, () => {
  runtimeCases({ restarts: true, lateDel: false }, openPodman);
});

describePeer("podman 5 networks", NEEDS, () => {
  let machine: Machine;
  const podman = (...words: string[]) => machine.must(["podman", ...words]);

  before(async () => {
    machine = await start();
  });

  after(async () => {
    await machine.stop();
  });

  it("get addresses that are unused on the host, and give a container one address per network", async () => {
    await podman("network", "create", "--driver", "dcos", "shop");
    await podman("network", "create", "--driver", "dcos", "--ipv6", "bank");
    const subnetsOf = async (name: string) => {
      const [network] = JSON.parse(await podman("network", "inspect", name)) as { subnets: { subnet: string }[] }[];
      return network?.subnets.map(({ subnet }) => subnet) ?? [];
    };
    const [shop, bank] = [await subnetsOf("shop"), await subnetsOf("bank")];
    expect(shop).to.have.length(1);
    expect(bank).to.have.length(2);
    expect(shop[0]).not.to.equal(bank[0]);
    const address = shop[0]?.replace("0/24", "50") ?? "";
    await run(machine, "both", "--network", `shop:ip=${address}`, "--network", "bank", "-p", "8080:80");
    const addresses = await podman("exec", "both", "busybox", "ip", "address");
    expect(addresses).to.contain(`inet ${address}/24`).and.contain(bank[0]?.replace("0/24", ""));
    expect((await machine.must(["curl", "--silent", "http://127.0.0.1:8080/"])).trim()).to.equal("both");
  });

  it("are restored by `podman network reload`", async () => {
    await machine.must(["nft", "flush", "ruleset"]);
    await podman("network", "reload", "both");
    expect((await machine.must(["curl", "--silent", "http://127.0.0.1:8080/"])).trim()).to.equal("both");
    await podman("rm", "--force", "--time", "0", "both");
  });

  itAtFullLevel("lose their bridge with the last container, which frees the subnet", async () => {
    const hasBridge = async () => (await machine.run(["ip", "link", "show", "p-loc2"])).code === 0;
    await podman("network", "create", "--driver", "dcos", "--subnet", "10.77.0.0/24", "loc2");
    for (const name of ["first", "last"]) await run(machine, name, "--network", "loc2");
    await podman("rm", "--force", "--time", "0", "first");
    expect(await hasBridge()).to.equal(true);
    await podman("rm", "--force", "--time", "0", "last");
    expect(await hasBridge()).to.equal(false);
    await podman("network", "rm", "loc2");
    await podman("network", "create", "--subnet", "10.77.0.0/24", "plain");
    await podman("network", "rm", "plain");
    await machine.must(["ip", "link", "add", "p-loc2", "type", "bridge"]);
    expect(await machine.must(["dcos-net", "cleanup", "--dry-run"])).to.contain("link p-loc2");
  });

  it("are rejected with an error that names the unsupported setting", async () => {
    const refusal = async (...words: string[]) => {
      const { code, stderr } = await machine.run(["podman", "network", "create", "--driver", "dcos", ...words]);
      expect(code).not.to.equal(0);
      return stderr;
    };
    expect(await refusal("--opt", "colour=red", "odd"))
      .to.contain("unknown option colour")
      .and.contain("isolate");
    expect(await refusal("--opt", "overlay=nowhere", "odd")).to.contain("this host has no such overlay");
    expect(await refusal("--subnet", "198.51.100.0/25", "odd")).to.contain("198.51.100.0/25 is also used by a route");
  });
});

describePeer("podman 5 on an overlay", NEEDS, function () {
  this.timeout(TEST_LIMIT_MS);
  const ENVIRONMENT = ["env", "DCOS_NET_CONFIG=/run/dcos-net/lab/lab/n1/config.json"];
  const DOMAIN = "podman.containerip.dcos.thisdcos.directory";
  let machine: Machine;
  const podman = (...words: string[]) =>
    machine.must(["dcos-net", "lab", "exec", "--node", "1", "--", ...ENVIRONMENT, "podman", ...words]);
  const request = async (name: string) => {
    const fetching = ["dcos-net", "lab", "fetch", "--resolver", "198.51.100.1", `http://${name}.${DOMAIN}/`];
    return (await machine.run(["dcos-net", "lab", "exec", "--name", "far", "--", ...fetching])).code;
  };

  before(async () => {
    machine = await start();
    await machine.must(["dcos-net", "lab", "up", "--nodes", "2"], { timeoutMs: TEST_LIMIT_MS });
    await machine.must(["dcos-net", "lab", "run", "--node", "2", "--name", "far", "--", "sleep", "1d"]);
  });

  after(async () => {
    await machine.run(["dcos-net", "lab", "down"]);
    await machine.stop();
  });

  it("gives its containers cluster-wide addresses and DNS names", async () => {
    await podman("network", "create", "--driver", "dcos", "dcos");
    const placing = ["--cgroup-parent", `/${machine.cgroup}`, "--network", "dcos", "--network-alias", "shop"];
    await podman("run", "--detach", "--name", "web", ...placing, IMAGE, ...nameServer("web"));
    for (const name of ["web", "shop"])
      await eventually(
        HANG_MS,
        () => request(name),
        (status) => status === 0,
      );
    const resolving = await podman("exec", "web", "cat", "/etc/resolv.conf");
    expect(resolving.trim().split("\n")).to.deep.equal([`search ${SHORT_NAME_DOMAIN}`, "nameserver 198.51.100.1"]);
  });

  it("resolves short names only within a single-host network, even an internal one", async () => {
    const placing = ["--cgroup-parent", `/${machine.cgroup}`, "--network-alias", "db"];
    for (const network of ["shop", "blog"]) {
      await podman("network", "create", "--driver", "dcos", "--internal", network);
      const name = `${network}-db`;
      await podman("run", "--detach", "--name", name, "--network", network, ...placing, IMAGE, ...nameServer(name));
    }
    const lookUp = (name: string) =>
      podman("exec", "shop-db", "sh", "-c", `busybox nslookup -type=a ${name}.${SHORT_NAME_DOMAIN} || true`);
    const own = await podman("inspect", "--format", "{{.NetworkSettings.Networks.shop.IPAddress}}", "shop-db");
    const found = await eventually(
      HANG_MS,
      () => lookUp("db"),
      (text) => text.includes(own.trim()),
    );
    expect(found.match(/^Address: 10\./gm)).to.have.length(1);
    expect(await lookUp("blog-db")).to.contain("NXDOMAIN");
    await podman("rm", "--force", "--time", "0", "shop-db", "blog-db");
    await podman("network", "rm", "shop", "blog");
  });

  itAtFullLevel("joins the overlay of a Quadlet network, and shares its addresses between networks", async () => {
    await podman("network", "create", "--driver", "dcos", "systemd-dcos");
    const placing = ["--cgroup-parent", `/${machine.cgroup}`, "--network", "systemd-dcos"];
    await podman("run", "--detach", "--name", "unit", ...placing, IMAGE, ...nameServer("unit"));
    await eventually(
      HANG_MS,
      () => request("unit"),
      (status) => status === 0,
    );
    await podman("rm", "--force", "--time", "0", "unit");
  });

  itAtFullLevel("reaches other hosts without a default route", async () => {
    await podman("network", "create", "--driver", "dcos", "-o", "overlay=dcos", "-o", "no_default_route=1", "side");
    const placing = ["--cgroup-parent", `/${machine.cgroup}`, "--network", "side"];
    await podman("run", "--detach", "--name", "aside", ...placing, IMAGE, ...nameServer("aside"));
    expect(await podman("exec", "aside", "busybox", "ip", "route")).not.to.contain("default");
    await eventually(
      HANG_MS,
      () => request("aside"),
      (status) => status === 0,
    );
    await podman("rm", "--force", "--time", "0", "aside");
  });

  itAtFullLevel("reports a local network, and suggests a command that makes it a cluster network", async () => {
    const onHost = (script: string) =>
      machine.must(["dcos-net", "lab", "exec", "--node", "1", "--", ...ENVIRONMENT, "sh", "-c", script]);
    const remedies = new Remedies(onHost);
    const waitForFindings = (count: number) =>
      eventually(
        HANG_MS,
        async () => {
          const { findings } = JSON.parse(await onHost("dcos-net status --json || true")) as { findings: Finding[] };
          return findings.filter(({ object }) => object === "Podman network app_default");
        },
        (found) => found.length === count,
      );
    const printed = await onHost("podman network create --driver dcos --opt isolate=true app_default 2>&1");
    expect(printed).to.contain("is local to this host").and.contain("isolate=true blocks");
    expect(await onHost("dcos-net network ls")).to.match(/^app_default +\S+ +- +local /m);
    const found = await waitForFindings(2);
    expect(found.map(({ kind }) => kind)).to.have.members(["podman-network-local", "podman-network-option"]);
    await remedies.follow("podman-network-option", /create it again without this option/, () =>
      onHost("podman network rm app_default && podman network create --driver dcos app_default"),
    );
    await remedies.apply("podman-network-local", "dcos-net network inspect");
    const overlay = await podman("network", "inspect", "--format", "{{.Options.overlay}}", "app_default");
    expect(overlay.trim()).to.equal("app_default");
    await waitForFindings(0);
  });

  it("removes the DNS names of removed containers", async () => {
    await podman("rm", "--force", "--time", "0", "web");
    await eventually(
      HANG_MS,
      () => request("web"),
      (status) => status !== 0,
    );
  });

  it("leaks no link if a container's name cannot be registered or unregistered", async () => {
    const onHost = (script: string) =>
      machine.must(["dcos-net", "lab", "exec", "--node", "1", "--", "sh", "-ec", script]);
    const links = () => onHost("ip -o link show type veth | wc -l");
    const tasks = "/run/dcos-net/lab/lab/n1/tasks";
    const placing = ["--cgroup-parent", `/${machine.cgroup}`, "--network", "dcos"];
    const before = await links();
    await podman("run", "--detach", "--name", "named", ...placing, IMAGE, ...nameServer("named"));
    await onHost(`mv ${tasks} ${tasks}.aside && touch ${tasks}`);
    const refused = ["podman", "run", "--name", "nameless", ...placing, IMAGE, "busybox", "true"];
    const output = await machine.run(["dcos-net", "lab", "exec", "--node", "1", "--", ...ENVIRONMENT, ...refused]);
    expect(output.code).not.to.equal(0);
    await machine.run([
      ...["dcos-net", "lab", "exec", "--node", "1", "--", ...ENVIRONMENT],
      ...["podman", "rm", "--force", "--time", "0", "named"],
    ]);
    expect(await links()).to.equal(before);
    await onHost(`rm ${tasks} && mv ${tasks}.aside ${tasks}`);
  });
});

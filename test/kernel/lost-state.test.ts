import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { attachmentAlias } from "../../cni/container-link.ts";
import { findLostLeases } from "../../cni/lost-leases.ts";
import { hostVethName } from "../../cnm-driver/endpoint-link.ts";
import { AttachedInterfaces } from "../../diagnosis/agent/attached-interfaces.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { openLinux } from "../../kernel/linux.ts";
import { formatIp, parsePrefix } from "../../lib/address.ts";
import { FakeDisk } from "../fake-kernel/files.ts";
import { type Namespace, Namespaces } from "../support/kernel/namespaces.ts";
import { needsRoot } from "../support/needs-root.ts";

describe("the addresses of containers without any saved state", () => {
  let resources: DisposableStack;
  let namespaces: Namespaces;
  let host: Kernel;
  before(needsRoot);
  beforeEach(() => {
    resources = new DisposableStack();
    const directory = mkdtempSync(join(tmpdir(), "lost-state-"));
    resources.defer(() => rmSync(directory, { recursive: true }));
    namespaces = new Namespaces(resources.use(openLinux()), directory);
    resources.defer(() => namespaces.close());
    host = namespaces.open("host").kernel;
    host.apply([{ do: "link.add", link: { kind: "bridge", name: "br0" } }]);
  });
  afterEach(() => resources.dispose());

  function attach(name: string, alias: string, ...addresses: string[]): Namespace {
    const container = namespaces.open(name);
    host.apply([
      { do: "link.add", link: { kind: "veth", name, peer: { name: "eth0", netns: container.netns } } },
      { do: "link.set", dev: name, set: { alias, master: "br0", up: true } },
    ]);
    container.kernel.apply([
      ...addresses.map(
        (text) => ({ do: "address.add", address: { dev: "eth0", address: parsePrefix(text) } }) as const,
      ),
      { do: "link.set", dev: "eth0", set: { up: true } },
    ]);
    return container;
  }
  const aliasOf = (network: string, containerId: string) => attachmentAlias({ network, containerId, ifname: "eth0" });

  it("give a CNI network its leases back, in both families", () => {
    attach("veth1", aliasOf("web", "a"), "10.1.0.2/24", "fd01::2/64");
    attach("veth2", aliasOf("other", "b"), "10.2.0.2/24");
    const machine = { kernel: () => host, files: new FakeDisk().files() };
    const lost = findLostLeases(machine, { dataDir: "/leases", network: "web" }, []);
    expect(lost.map(({ ip, holder }) => `${formatIp(ip)} ${holder.id}`)).to.have.members(["10.1.0.2 a", "fd01::2 a"]);
  });

  it("are read for the duplicate check, from Docker's and single-host bridges", async () => {
    const endpoint = "ab".repeat(32);
    const containers = [
      attach("veth1", aliasOf("web", "a"), "10.1.0.2/24"),
      attach(hostVethName(endpoint), `dcos-net-docker ${endpoint}`, "10.1.0.2/24"),
    ];
    const pids = containers.map(({ kernel }) => {
      const child = kernel.enter(() => Bun.spawn(["sleep", "600"]));
      resources.defer(() => child.kill());
      return child.pid;
    });
    const interfaces = new AttachedInterfaces(host);
    const found = await interfaces.list([], false);
    expect(found.map(({ pid, addresses }) => [pid, addresses[0]?.ip])).to.deep.equal(
      pids.map((pid) => [pid, "10.1.0.2"]),
    );
    expect(await interfaces.list(["br0"], false)).to.deep.equal([]);
  });
});

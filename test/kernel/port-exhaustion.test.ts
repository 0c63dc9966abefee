import { expect } from "chai";
import { ContainerFaults } from "../../diagnosis/agent/container-faults.ts";
import { inspectContainers } from "../../diagnosis/agent/containers.ts";
import type { Kernel, Netns } from "../../kernel/kernel.ts";
import { needsRoot } from "../support/needs-root.ts";
import { type Fixture, openRealFixture } from "./fixture.ts";

const PORT_RANGE = "net/ipv4/ip_local_port_range";
const LEAK = `
import socket, time
server = socket.create_server(("127.0.0.1", 81), backlog=200)
kept = [socket.create_connection(("127.0.0.1", 81)) for _ in range(100)]
print("full", flush=True); time.sleep(1e6)
`;

describe("a container without free source ports", () => {
  let fixture: Fixture;
  let child: Bun.Subprocess<"ignore", "pipe">;

  before(needsRoot);
  after(async () => {
    child?.kill();
    await child?.exited;
    fixture?.close();
  });

  it("stays reported although its sockets are rarely listed, until ports are free", async () => {
    fixture = openRealFixture();
    const { kernel } = fixture;
    const container = fixture.another();
    kernel.apply([
      { do: "link.add", link: { kind: "bridge", name: "br" } },
      { do: "link.add", link: { kind: "veth", name: "port", peer: { name: "eth0", netns: container.netns } } },
      { do: "link.set", dev: "port", set: { master: "br" } },
    ]);
    container.kernel.apply([{ do: "link.set", dev: "lo", set: { up: true } }]);
    container.kernel.setSysctl(PORT_RANGE, "40000 40099");
    child = container.kernel.enter(() => Bun.spawn(["python3", "-c", LEAK]));
    await child.stdout.getReader().read();

    let listings = 0;
    const within = (netns: Netns): Kernel => {
      const inside = kernel.within(netns);
      const sysctl = inside.sysctl.bind(inside);
      inside.sysctl = (path) => {
        // Only a listing needs this sysctl.
        if (path.endsWith("tcp_tw_reuse")) listings++;
        return sysctl(path);
      };
      return inside;
    };
    const host: Kernel = Object.assign(Object.create(kernel), { within });
    const inspections = [...inspectContainers(kernel, ["br"])].flat();
    const faults = new ContainerFaults();
    const sample = async () => (await faults.update(host, inspections)).map(({ problem }) => problem.type);

    expect(await sample()).to.deep.equal([]);
    for (let count = 0; count < 20; count++) expect(await sample()).to.deep.equal(["ports"]);
    expect(listings).to.equal(3);
    container.kernel.setSysctl(PORT_RANGE, "40000 50000");
    expect(await sample()).to.deep.equal([]);
  });
});

import { expect } from "chai";
import { listEndpoints } from "../../../../diagnosis/cli/ping.ts";
import { useSampleWorkloads } from "../../../support/agent/sample-workloads.ts";
import { sampleTask, taskFact } from "../../../support/cluster/facts.ts";
import { API_ON_BOTH, CLOSED_NETWORKS, FRONT_ORIGIN } from "../../../support/diagnosis/closed-networks.ts";

describe("dcos-net ping", () => {
  const { sample, run } = useSampleWorkloads();
  let server: Bun.TCPSocketListener;
  beforeEach(() => {
    server = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data() {} } });
  });
  afterEach(() => server.stop(true));

  /** `PORT` in the label stands for the server's port. */
  function ping(label: string, name = "front.sales") {
    const vips = [label.replace("PORT", String(server.port))];
    const ports = [{ protocol: "tcp", container: server.port, vips }] as const;
    const names = { id: "front.1", name: "front", framework: { id: "F-1", name: "sales" } };
    sample().learn(taskFact("m1", sampleTask({ ...names, addresses: [{ address: "127.0.0.1" }], ports })));
    return run("ping", `${name}:${server.port}`, "--count", "1");
  }

  for (const label of ["frontend:PORT", "192.0.2.4:PORT", "/front:1"])
    it(`connects to the containers of a service that has the unrelated virtual IP ${label}`, async () => {
      const { status, output } = await ping(label);
      expect(output).to.include(`127.0.0.1 port ${server.port}: connected`);
      expect(status).to.equal(0);
    });

  for (const [label, name] of [
    ["/front:PORT", "front.sales"],
    ["/front:PORT", "front"],
    ["/front", "front.sales"],
  ] as const)
    it(`does not hide that ${name} lacks the virtual IP of the label ${label}`, async () => {
      const { status, output, notes } = await ping(label, name);
      expect([status, output]).to.deep.equal([1, ""]);
      expect(notes).to.include("l4lb is off");
    });
});

describe("the endpoints of a ping to a container on two closed networks", () => {
  const list = (destination: string) => listEndpoints(CLOSED_NETWORKS, FRONT_ORIGIN, destination, [API_ON_BOTH]);

  it("are on the network that the origin shares", () => {
    expect(list("api.shop:80")).to.deep.equal([{ ip: "9.2.0.3", port: 80 }]);
  });

  it("include a closed address that the user specifies", () => {
    expect(list("9.1.0.3")).to.deep.equal([{ ip: "9.1.0.3", port: 80 }]);
  });
});

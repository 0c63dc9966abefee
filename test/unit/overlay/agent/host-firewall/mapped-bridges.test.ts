import { expect } from "chai";
import { listPortMapperBridges } from "../../../../../overlay/agent/host-firewall/mapped-bridges.ts";
import { FakeDisk } from "../../../../fake-kernel/files.ts";

const mapper = (bridge: unknown) =>
  JSON.stringify({ type: "mesos-cni-port-mapper", delegate: { type: "bridge", bridge } });

describe("Mesos port mapper bridges", () => {
  it("are read from port mapper configurations, ignoring other files", () => {
    const files = new FakeDisk().files();
    files.makeDirectory("/cni");
    expect(listPortMapperBridges(files, "/cni")).to.deep.equal([]);
    files.write("/cni/ucr-default-bridge.conf", mapper("ucr-br0"));
    files.write("/cni/other.conf", JSON.stringify({ type: "bridge", bridge: "cni0" }));
    files.write("/cni/odd.conf", mapper('x" accept; drop'));
    files.write("/cni/none.conf", mapper(undefined));
    files.write("/cni/broken.conf", "{");
    expect(listPortMapperBridges(files, "/cni")).to.deep.equal(["ucr-br0"]);
    expect(listPortMapperBridges(files, "/nowhere")).to.deep.equal([]);
  });
});

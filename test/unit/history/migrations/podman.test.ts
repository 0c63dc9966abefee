import { expect } from "chai";
import { attachmentAlias } from "../../../../cni/container-link.ts";
import { adoptContainers } from "../../../../history/migrations/podman.ts";
import { FakeDisk } from "../../../fake-kernel/files.ts";
import { addHostEnd, cniMachine } from "../../../support/cni/host.ts";

describe("the containers that an earlier release attached to a single-host Podman network", () => {
  it("get a record once, unless they are on another network or have no registered name", () => {
    const [kernel, files] = [cniMachine(), new FakeDisk().files()];
    for (const [digit, network] of Object.entries({ a: "shop", b: "blog", c: "shop" }))
      addHostEnd(kernel, `veth${digit}`, attachmentAlias({ network, containerId: digit.repeat(64), ifname: "eth0" }));
    for (const address of ["10.91.0.2", "10.91.0.3"]) {
      const find = (id: string) => ({ names: id.startsWith("c") ? [] : ["shop_db", "db"], addresses: [address] });
      adoptContainers({ kernel, files }, { run_dir: "/run" }, { name: "shop" }, { find });
    }
    const read = (name: string) => JSON.parse(new TextDecoder().decode(files.read(`/run/containers/${name}`)));
    const id = "a".repeat(12);
    expect(files.list("/run/containers").map(read)).to.deep.equal([
      {
        id,
        name: "shop_db",
        runtime: "podman",
        network: "shop",
        addresses: ["10.91.0.2"],
        aliases: [id, "db"],
        link: "vetha",
      },
    ]);
  });
});

import { expect } from "chai";
import { parseDaemonOptions } from "../../../../agent/host/docker-daemon.ts";
import { readDefaultBinding } from "../../../../cnm-driver/bridge-defaults.ts";
import { HOST_BINDING } from "../../../../cnm-driver/network-options.ts";

function readBinding(flags: string, content: object | string = "", path = "/etc/docker/daemon.json") {
  const text = typeof content === "string" ? content : JSON.stringify(content);
  const { bridgeDefaults } = parseDaemonOptions(flags.split(" "), (name) => (name === path ? text : undefined));
  return readDefaultBinding(bridgeDefaults);
}

describe("Docker's default address for published ports", () => {
  const defaults = (address: string, driver = "bridge") => ({
    "default-network-opts": { [driver]: { [HOST_BINDING]: address } },
  });

  it("comes from the file or from the flags", () => {
    expect(readBinding("dockerd")).to.equal(undefined);
    expect(readBinding("dockerd", { ip: "127.0.0.1" })).to.equal("127.0.0.1");
    expect(readBinding("dockerd --config-file=/d.json", defaults("::1"), "/d.json")).to.equal("::1");
    expect(readBinding("dockerd --ip-forward=false --ip 10.0.0.1")).to.equal("10.0.0.1");
    expect(readBinding(`dockerd --default-network-opt=bridge=${HOST_BINDING}=10.0.0.2`)).to.equal("10.0.0.2");
  });

  it("prefers the default of bridge networks, and ignores that of other drivers", () => {
    expect(readBinding("dockerd", { ip: "127.0.0.1", ...defaults("0.0.0.0") })).to.equal(undefined);
    expect(readBinding("dockerd", defaults("127.0.0.1", "overlay"))).to.equal(undefined);
  });

  it("is an error instead of all addresses if it cannot be read", () => {
    expect(() => readBinding("dockerd", '{"ip": ')).to.throw("/etc/docker/daemon.json");
    expect(() => readBinding("dockerd", { ip: "localhost" })).to.throw("not an IP address");
  });
});

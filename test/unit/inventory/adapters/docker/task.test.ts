import { expect } from "chai";
import type { ContainerInspection } from "../../../../../inventory/adapters/docker/container.ts";
import { containerToTask } from "../../../../../inventory/adapters/docker/task.ts";
import { isSharedPort } from "../../../../../inventory/task.ts";
import { ShapeError } from "../../../../../lib/formats/shape.ts";
import { FakeOverlays } from "../../../../support/cluster/endpoints.ts";

const OVERLAYS = new FakeOverlays({ "9.": "dcos", "fd01:": "dcos6", "10.1.": "closed-a", "10.2.": "closed-b" });
const AGENT = { id: "node-a", addresses: ["10.0.0.1"] };

type Changes = Partial<Omit<ContainerInspection, "Config">> & { readonly labels?: Record<string, string> };

function inspection({ labels = { "dcos.task": "web" }, ...rest }: Changes = {}): ContainerInspection {
  return {
    Id: "c1",
    Name: "/web-1",
    State: { Status: "running" },
    Config: { Labels: labels, ExposedPorts: { "80/tcp": {} } },
    HostConfig: { NetworkMode: "default" },
    NetworkSettings: { Ports: {}, Networks: {} },
    ...rest,
  };
}

const taskOf = (changes?: Changes, stopping = false) => containerToTask(inspection(changes), AGENT, stopping, OVERLAYS);

describe("taskOfContainer", () => {
  it("keeps clients on the overlay if Docker reports the ports of a project network", () => {
    const Ports = { "80/tcp": [{ HostIp: "0.0.0.0", HostPort: "8080" }] };
    const describe = (IPAddress: string) => {
      const task = taskOf({
        HostConfig: { NetworkMode: "net" },
        NetworkSettings: { Ports, Networks: { net: { IPAddress } } },
      });
      return [task?.mode, task?.ports.map(({ host }) => host)];
    };
    expect(describe("10.1.0.2")).to.deep.equal(["container", [undefined]]);
    expect(describe("172.18.0.2")).to.deep.equal(["bridge", [8080]]);
  });

  it("shares a published port that Docker does not report", () => {
    const isShared = (published: ContainerInspection["HostConfig"]) => {
      const base = inspection({ labels: { VIP_0: "/web:80" } });
      const container = {
        ...base,
        Config: { ...base.Config, ExposedPorts: { "80/tcp": {} } },
        HostConfig: { NetworkMode: "dcos", ...published },
      };
      return containerToTask(container, AGENT, false, OVERLAYS)?.ports.some(isSharedPort);
    };
    expect(isShared({ PortBindings: { "80/tcp": [{ HostIp: "", HostPort: "8083" }] } })).to.equal(true);
    expect(isShared({ PortBindings: { "80/tcp": [{ HostIp: "", HostPort: "" }] } })).to.equal(true);
    expect(isShared({ PublishAllPorts: true })).to.equal(true);
    expect(isShared({ PortBindings: { "80/tcp": [{ HostIp: "127.0.0.1", HostPort: "8083" }] } })).to.equal(false);
    expect(isShared({ PortBindings: { "81/tcp": [{ HostPort: "8083" }] } })).to.equal(false);
    expect(isShared({})).to.equal(false);
  });

  it("ignores unlabeled, Mesos and stopped containers", () => {
    expect(taskOf({ labels: {} })).to.equal(undefined);
    expect(taskOf({ labels: { "dcos.task": "web", MESOS_TASK_ID: "web.1" } })).to.equal(undefined);
    for (const Status of ["created", "exited", "dead", "removing"])
      expect(taskOf({ State: { Status } })).to.equal(undefined);
  });

  it("maps restarting to preparing and stopping to killing", () => {
    expect(taskOf({ State: { Status: "restarting" } })?.state).to.equal("preparing");
    expect(taskOf({}, true)?.state).to.equal("killing");
  });

  it("defaults to the container name", () => {
    expect(taskOf({ labels: { VIP_0: "/web:80" } })).to.deep.include({ name: "web-1" });
  });

  it("reports unhealthy until a check passes, and unknown without a check", () => {
    const health = (Status: string) => taskOf({ State: { Status: "running", Health: { Status } } })?.health;
    expect(["healthy", "unhealthy", "starting", "none"].map(health)).to.deep.equal([
      "healthy",
      "unhealthy",
      "unhealthy",
      "unknown",
    ]);
  });

  it("returns canonical addresses sorted by network", () => {
    const Networks = {
      second: { IPAddress: "10.77.0.9", GlobalIPv6Address: "FD77:0::9" },
      first: { IPAddress: "172.17.0.2", GlobalIPv6Address: "" },
      none: { IPAddress: "" },
      gone: undefined,
    };
    expect(taskOf({ NetworkSettings: { Networks } })?.addresses).to.deep.equal([
      { address: "172.17.0.2", network: "first" },
      { address: "10.77.0.9", network: "second" },
      { address: "fd77::9", network: "second" },
    ]);
  });

  it("registers a container that has only a framework label", () => {
    const task = taskOf({ labels: { "dcos.framework": "shop" } });
    expect([task?.name, task?.framework.name]).to.deep.equal(["web-1", "shop"]);
  });

  for (const [title, given, published] of [
    ["omits a host-only address beside an overlay", ["172.30.0.2", "9.0.1.2"], ["9.0.1.2"]],
    ["omits a host-only address beside an IPv6 overlay", ["172.30.0.2", "fd01::2"], ["fd01::2"]],
    ["prefers an open overlay to a closed one", ["10.1.0.2", "9.0.1.2", "fd01::2"], ["9.0.1.2", "fd01::2"]],
    ["uses only one of two closed networks", ["172.30.0.2", "10.2.0.2", "10.1.0.2"], ["10.2.0.2"]],
    ["uses a closed network for a family that no open overlay has", ["10.1.0.2", "fd01::2"], ["10.1.0.2", "fd01::2"]],
  ] as const) {
    it(title, () => {
      const Networks = Object.fromEntries(
        given.map((ip, index) => [`net${index}`, ip.includes(":") ? { GlobalIPv6Address: ip } : { IPAddress: ip }]),
      );
      expect(taskOf({ NetworkSettings: { Networks } })?.addresses.map(({ address }) => address)).to.deep.equal(
        published,
      );
    });
  }

  it("puts a Compose service with a hostname in the default group only on a closed network", () => {
    const labels = { "com.docker.compose.project": "shop", HAPROXY_0_VHOST: "shop.example" };
    const groupOf = (IPAddress: string, given: Record<string, string>) =>
      taskOf({ labels: given, NetworkSettings: { Networks: { net: { IPAddress } } } })?.l7?.values["HAPROXY_GROUP"];
    expect(groupOf("10.1.0.2", labels)).to.equal("external");
    expect(groupOf("10.1.0.2", { ...labels, HAPROXY_GROUP: "" })).to.equal("");
    expect(groupOf("10.1.0.2", { ...labels, HAPROXY_0_GROUP: "internal" })).to.equal(undefined);
    expect(groupOf("10.1.0.2", { HAPROXY_0_VHOST: "shop.example" })).to.equal(undefined);
    expect(groupOf("10.1.0.2", { "com.docker.compose.project": "shop", HAPROXY_0_PORT: "81" })).to.equal(undefined);
    for (const address of ["9.0.1.2", "172.30.0.2"]) expect(groupOf(address, labels)).to.equal(undefined);
  });

  it("is in bridge mode on the default bridge or behind host ports, otherwise in container mode", () => {
    const modeOn = (NetworkMode: string, Ports = {}) =>
      taskOf({ HostConfig: { NetworkMode }, NetworkSettings: { Ports } })?.mode;
    expect(modeOn("default")).to.equal("bridge");
    expect(modeOn("dcos")).to.equal("container");
    expect(modeOn("dcos", { "80/tcp": [{ HostIp: "", HostPort: "31000" }] })).to.equal("bridge");
    expect(modeOn("host")).to.equal("host");
  });

  it("includes a host port bound to a node address", () => {
    const Ports = {
      "80/tcp": [{ HostIp: "10.0.0.1", HostPort: "31000" }],
      "81/tcp": [{ HostIp: "10.9.9.9", HostPort: "31001" }],
    };
    expect(taskOf({ NetworkSettings: { Ports } })?.ports.map(({ host }) => host)).to.deep.equal([31_000, undefined]);
  });

  it("rejects labels that would make the fact invalid", () => {
    expect(() => taskOf({ labels: { "dcos.task": "a\nb" } })).to.throw(
      ShapeError,
      /name: contains a control character/,
    );
  });
});

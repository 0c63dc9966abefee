import { expect } from "chai";
import { attachmentAlias } from "../../../../cni/container-link.ts";
import { hostVethName } from "../../../../cnm-driver/endpoint-link.ts";
import { type HostLink, LocalContainers } from "../../../../containers/attachments/local-containers.ts";
import { NetworkDirectory } from "../../../../ipam/directory.ts";
import { parseIp, parsePrefix } from "../../../../lib/address.ts";
import { createJsonLog } from "../../../../lib/log.ts";
import { FakeDisk } from "../../../fake-kernel/files.ts";

const DATA_DIR = "/var/lib/cni/networks";
const ENDPOINT = "ab".repeat(32);

function start() {
  const files = new FakeDisk().files();
  const links: HostLink[] = [];
  const endpoints: { endpointId: string; addresses: string[] }[] = [];
  const watches = new Map<string, () => void>();
  const containers = new LocalContainers({
    files,
    log: createJsonLog("test", "warn", () => new Date(), expect.fail),
    dataDir: DATA_DIR,
    listLinks: () => links,
    listDockerEndpoints: () => endpoints,
    watch(path, onChange) {
      watches.set(path, onChange);
      return () => void watches.delete(path);
    },
  });
  /** Without `netnsId`, the lease has no link of this product. */
  const lease = (network: string, id: string, address: string, netnsId?: number): void => {
    const path = `${DATA_DIR}/${network}`;
    files.makeDirectory(path);
    new NetworkDirectory(files, path).create(parseIp(address), { id, ifname: "eth0" });
    watches.get(path)?.();
    const alias = attachmentAlias({ network, containerId: id, ifname: "eth0" });
    if (netnsId !== undefined)
      links.push({ index: links.length, name: `veth${links.length}`, alias, peerNetnsId: netnsId });
  };
  const list = () => containers.list(["dcos", "back"], [parsePrefix("9.0.0.0/8"), parsePrefix("10.255.0.0/16")]);
  const loseLease = (network: string, address: string): void => {
    files.remove(`${DATA_DIR}/${network}/${address}`);
    watches.get(`${DATA_DIR}/${network}`)?.();
  };
  return { links, endpoints, lease, loseLease, list };
}

describe("the containers of a node", () => {
  it("keep their addresses while their lease is lost, until their link disappears", () => {
    const { links, lease, loseLease, list } = start();
    lease("dcos", "web", "9.0.1.2", 1);
    const before = list();
    loseLease("dcos", "9.0.1.2");
    expect(list()).to.deep.equal(before).and.to.have.length(1);
    links.pop();
    expect(list()).to.deep.equal([]);
  });

  it("have all addresses of their namespace, under the ID of the first interface", () => {
    const { links, endpoints, lease, list } = start();
    lease("dcos", "web", "9.0.1.2", 1);
    expect(list()).to.have.length(1);
    lease("back", "cnitool-1", "10.255.0.2", 1);
    endpoints.push({ endpointId: ENDPOINT, addresses: ["9.0.1.130"] });
    links.push({ index: links.length, name: hostVethName(ENDPOINT), alias: undefined, peerNetnsId: 2 });
    lease("dcos", "cnitool-2", "9.0.1.3", 2);
    expect(list().map(({ links, ...rest }) => rest)).to.deep.equal([
      { id: "web", runtime: "cni", addresses: ["10.255.0.2", "9.0.1.2"], local: [] },
      { id: ENDPOINT, runtime: "docker", addresses: ["9.0.1.130", "9.0.1.3"], local: [] },
    ]);
    expect(list().map(({ links = [] }) => Object.fromEntries(links))).to.deep.equal([
      { "9.0.1.2": "veth0", "10.255.0.2": "veth1" },
      { "9.0.1.130": hostVethName(ENDPOINT), "9.0.1.3": "veth3" },
    ]);
  });

  it("include single-host networks, but not other plugins' networks or the DNS link", () => {
    const { lease, list } = start();
    lease("web", "ours", "10.88.0.2", 1);
    lease("spartan", "ours", "198.51.100.10", 1);
    lease("podman", "foreign", "10.89.0.2");
    const local = [{ network: "web", address: "10.88.0.2" }];
    expect(list()).to.deep.equal([{ id: "ours", runtime: "cni", addresses: [], links: new Map(), local }]);
  });

  it("end with their link, even if the lease remains", () => {
    const { links, lease, list } = start();
    lease("dcos", "web", "9.0.1.2", 1);
    lease("dcos", "migrated", "9.0.1.3");
    expect(list().map(({ id }) => id)).to.deep.equal(["web", "migrated"]);
    links.pop();
    for (const ids of [list(), list()]) expect(ids.map(({ id }) => id)).to.deep.equal(["migrated"]);
  });
});

import { expect } from "chai";
import { createBridgePlugin } from "../../../cni/bridge.ts";
import { hostLinkName } from "../../../cni/container-link.ts";
import type { Plugin } from "../../../cni/protocol.ts";
import type { ReleaseHost } from "../../../cni/release.ts";
import { SHARED_TABLES } from "../../../firewall/tables.ts";
import { formatIp, parseIp, tryParseIp } from "../../../lib/address.ts";
import { FakeDisk } from "../../fake-kernel/files.ts";
import { openFake } from "../../fake-kernel/kernel.ts";
import { callPlugin, type Outcome } from "./host.ts";

const BRIDGE = createBridgePlugin("dcos", "", true);
export const DATA_DIR = "/leases";
export const NAMES = "/run/dcos-net/containers";

/** Returns the configuration keys that publish a TCP port. */
export function publish(hostPort: number): object {
  return { runtimeConfig: { portMappings: [{ hostPort, containerPort: 80, protocol: "tcp" }] } };
}

/** A fake host with the network `web`, whose pool has the two addresses 10.1.0.2 and 10.1.0.3. */
export class AttachmentHost {
  readonly kernel = openFake();
  readonly files = new FakeDisk().files();
  readonly host: ReleaseHost = { kernel: () => this.kernel, files: this.files };
  arguments = (id: string): string => `IgnoreUnknown=1;K8S_POD_NAME=${id}`;
  #calls = 0;
  #lastNetns = "";

  constructor() {
    this.boot("11111111-2222-3333-4444-555555555555");
  }

  boot(id: string): void {
    this.write("/proc/sys/kernel/random/boot_id", `${id}\n`);
  }

  write(path: string, text: string): void {
    this.files.makeDirectory(path.slice(0, path.lastIndexOf("/")));
    this.files.write(path, text);
  }

  /** Each ADD gets a new namespace, CHECK gets that of the last ADD, and the other verbs get none. */
  call(verb: string, id: string, changes: object = {}, plugin: Plugin = BRIDGE): Outcome {
    const netns = verb === "CHECK" ? this.#lastNetns : `/run/netns/${this.#calls++}`;
    if (verb === "ADD") {
      this.kernel.createNetns(netns);
      this.#lastNetns = netns;
    }
    const ipam = { type: "host-local", subnet: "10.1.0.0/24", rangeEnd: "10.1.0.3", dataDir: DATA_DIR };
    const stdin = { cniVersion: "1.1.0", name: "web", type: "dcos", isGateway: true, ipMasq: true, ipam, ...changes };
    const env = {
      CNI_COMMAND: verb,
      CNI_CONTAINERID: id,
      CNI_NETNS: netns,
      CNI_ARGS: this.arguments(id),
    };
    const { append: _, ...files } = this.files;
    return callPlugin(plugin, { kernel: this.kernel, stdin, files, env });
  }

  succeed(...words: Parameters<AttachmentHost["call"]>): void {
    const { exitCode, stdout } = this.call(...words);
    expect(exitCode, stdout).to.equal(0);
  }

  linkOf(containerId: string): string {
    return hostLinkName({ network: "web", containerId, ifname: "eth0" });
  }

  /** Ends a container without DEL. */
  lose(id: string): void {
    this.kernel.apply([{ do: "link.delete", dev: this.linkOf(id) }]);
  }

  /** Returns the container IDs by address. */
  leases(): Record<string, string | undefined> {
    const addresses = this.files.list(`${DATA_DIR}/web`).filter((name) => tryParseIp(name) !== undefined);
    return Object.fromEntries(addresses.map((name) => [name, this.read(`${DATA_DIR}/web/${name}`).split("\r")[0]]));
  }

  read(path: string): string {
    return new TextDecoder().decode(this.files.read(path));
  }

  /** Lists the containers that have an element in any table. */
  firewallOwners(): string[] {
    const elements = SHARED_TABLES.flatMap(({ family, name, sets }) =>
      sets.flatMap((set) => this.kernel.nftables.elements(family, name, set.name) ?? []),
    );
    return [...new Set(elements.map(({ comment }) => comment?.split(" ")[1] ?? ""))].sort();
  }

  /** Adds a TCP connection that a host port has translated to `address`. */
  addFlowTo(address: string): void {
    const ends = { source: parseIp("192.0.2.9"), destination: parseIp("192.0.2.1"), replySource: parseIp(address) };
    this.kernel.addFlow({ protocol: 6, ...ends, sourcePort: 40_000, destinationPort: 8080, replySourcePort: 80 });
  }

  flowTargets(): string[] {
    return this.kernel.conntrack.list(4).map(({ replySource }) => formatIp(replySource));
  }
}

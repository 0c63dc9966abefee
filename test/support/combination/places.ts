import { join } from "node:path";
import { expect } from "chai";
import type { ClusterLab } from "../lab/cluster.ts";
import { OUTSIDER } from "../traffic/encrypted-lab.ts";
import { type FlowTarget, MarkedPeer, type PeerReport } from "../traffic/marked-peer.ts";
import { getSandbox } from "./cluster.ts";
import { startContainer, type TaskContainer, waitForTasks } from "./containers.ts";
import type { Combination, Path } from "./draw.ts";
import {
  CONTAINER_NAMES,
  type ContainerName,
  findNode,
  getNodeAddress,
  NODES,
  type Place,
  PORTS,
  SECOND_ADDRESS,
  VIPS,
} from "./topology.ts";

export type Reports = ReadonlyMap<Place, PeerReport>;

/** The containers of one combination, and a traffic process in each container, each node and the outside machine. */
export class Places {
  readonly #lab: ClusterLab;
  readonly #combination: Combination;
  readonly #containers = new Map<ContainerName, TaskContainer>();
  readonly #peers = new Map<Place, { readonly peer: MarkedPeer; readonly addresses: readonly string[] }>();
  #gapSeconds = 1;

  constructor(lab: ClusterLab, combination: Combination) {
    this.#lab = lab;
    this.#combination = combination;
  }

  async start(): Promise<void> {
    const lab = this.#lab;
    this.#startPeer("outside", join(lab.labs.root, "lab", "underlay"), Object.values(OUTSIDER)).tap();
    for (const node of NODES) {
      const second = node === 2 && this.#combination.hasSecondAddress ? Object.values(SECOND_ADDRESS) : [];
      const addresses = [getNodeAddress(node, 4), getNodeAddress(node, 6), ...second];
      this.#startPeer(`n${node}`, lab.path(node, "netns"), addresses);
    }
    const startOn = async (node: number) => {
      for (const name of CONTAINER_NAMES) if (findNode(name) === node) await this.#startContainer(name);
    };
    await Promise.all(NODES.map(startOn));
    await waitForTasks(lab, [...this.#containers.values()]);
  }

  /** Replaces containers with new ones of the same names. The addresses rotate, so a single one keeps its own. */
  async replace(...names: readonly ContainerName[]): Promise<void> {
    const previous = names.map((name) => this.#containers.get(name));
    for (const name of names) await this.getPeer(name).stop();
    for (const container of previous) await container?.remove();
    for (const [index, name] of names.entries()) {
      const wanted = previous[(index + 1) % names.length]?.addresses;
      expect((await this.#startContainer(name, wanted)).addresses).to.deep.equal(wanted);
    }
    // A node that has yet to learn of the removal admits a new connection, and resets it until it knows the new task.
    await waitForTasks(this.#lab, [...this.#containers.values()]);
  }

  pace(gapSeconds: number): void {
    this.#gapSeconds = gapSeconds * this.#combination.slowdown;
    for (const { peer } of this.#peers.values()) peer.pace(this.#gapSeconds);
  }

  getPeer(place: Place): MarkedPeer {
    const found = this.#peers.get(place);
    if (found === undefined) throw new Error(`${place} has not started`);
    return found.peer;
  }

  async report(): Promise<Reports> {
    const entries = [...this.#peers].map(async ([place, { peer }]) => [place, await peer.report()] as const);
    return new Map(await Promise.all(entries));
  }

  /** Returns the address and port to which the client of a path connects. */
  resolve({ to, via, isSecondAddress, kind, family, size }: Path): FlowTarget {
    const target = (address: string, port: number) => ({ kind, size, address, port });
    const n2 = isSecondAddress ? SECOND_ADDRESS[family] : getNodeAddress(2, family);
    if (via === "vip") return target(VIPS[family], PORTS.internal);
    if (via === "vip with host port") return target(VIPS[family], PORTS.service);
    if (via === "published") return target(n2, PORTS.published);
    if (via === "layer7") return target(getNodeAddress(1, family), PORTS.layer7);
    const own = this.#peers.get(to)?.addresses[family === 4 ? 0 : 1] ?? "no address";
    return target(to === "n2" ? n2 : own, via === "unlisted port" ? PORTS.unlisted : PORTS.service);
  }

  async stopPeers(): Promise<void> {
    await Promise.all([...this.#peers.values()].map(({ peer }) => peer.stop()));
  }

  async removeContainers(): Promise<void> {
    await Promise.all([...this.#containers.values()].map((container) => container.remove()));
    await waitForTasks(this.#lab, []);
  }

  async #startContainer(name: ContainerName, addresses?: readonly string[]): Promise<TaskContainer> {
    const container = await startContainer(this.#lab, name, this.#combination.runtimes[name], addresses);
    this.#containers.set(name, container);
    this.#startPeer(name, container.netns, container.addresses);
    return container;
  }

  #startPeer(place: Place, netns: string, addresses: readonly string[]): MarkedPeer {
    const node = findNode(place);
    const peer = new MarkedPeer(netns, node && getSandbox(this.#lab, node).cgroup);
    this.#peers.set(place, { peer, addresses });
    peer.pace(this.#gapSeconds);
    for (const port of [PORTS.service, PORTS.internal, PORTS.unlisted]) peer.serve(port, addresses);
    return peer;
  }
}

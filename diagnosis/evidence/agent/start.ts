import type { FeatureContext, RunningFeature } from "../../../agent/feature.ts";
import { listDnsAddresses } from "../../../cluster/networks/name-servers.ts";
import type { ClusterSource } from "../../../cluster/source.ts";
import { isReachable } from "../../../inventory/reachable.ts";
import type { Workload } from "../../../inventory/workload.ts";
import { formatIp, parseIp } from "../../../lib/address.ts";
import { profileOf } from "../../../lib/dcos/profile.ts";
import { CAPTURE_STATE } from "../../agent/state.ts";
import type { CapturedFlow, CaptureRequest, CaptureResult } from "../model.ts";
import type { NamedNamespace } from "./containers.ts";
import type { CaptureCoordinator, CaptureNode } from "./coordinator.ts";
import { FINISH_CAPTURE, START_CAPTURE } from "./protocol.ts";
import type { CaptureSessions } from "./sessions.ts";

interface Loaded {
  readonly sessions: CaptureSessions;
  readonly coordinator: CaptureCoordinator;
}

/** Serves captures to other features, the API and peers. Loads their implementation on first use. */
export class RunningEvidence implements RunningFeature {
  readonly state = CAPTURE_STATE.provide(() => async () => (await this.#load()).coordinator);
  #loaded: Promise<Loaded> | undefined;

  constructor(
    private readonly context: FeatureContext,
    private readonly source: ClusterSource,
  ) {
    context.own(
      source.rpc.handle(START_CAPTURE, async (request, caller) => ({
        id: await (await this.#load()).sessions.start(request, caller),
      })),
      source.rpc.handle(FINISH_CAPTURE, async ({ id, sourcePort }, caller) =>
        (await this.#load()).sessions.finish(id, caller, sourcePort),
      ),
    );
  }

  /**
   * Starts a capture on this node and on `request.peers`, runs `probe`, and explains the merged events. A node that
   * cannot capture is reported in the result. `namespaces` are traced in addition to the containers at the flow's ends.
   */
  async captureFlow(
    request: CaptureRequest,
    probe: () => Promise<unknown>,
    namespaces: readonly NamedNamespace[] = [],
  ): Promise<CaptureResult> {
    const { coordinator } = await this.#load();
    const capture = await coordinator.start(request, namespaces);
    try {
      await probe();
    } catch (error) {
      await coordinator.finish(capture);
      throw error;
    }
    return coordinator.finish(capture);
  }

  async stop(): Promise<void> {
    const loaded = await this.#loaded;
    loaded?.coordinator.stop();
    loaded?.sessions.stop();
  }

  #load(): Promise<Loaded> {
    const { self, rpc } = this.source;
    const { kernel, files, config, clock } = this.context;
    this.#loaded ??= Promise.all([import("./sessions.ts"), import("./coordinator.ts")]).then(
      ([{ CaptureSessions }, { CaptureCoordinator }]) => {
        const listWorkloadAddresses = (address: string) => this.#listWorkloadAddresses(address);
        const sessions = new CaptureSessions({
          kernel,
          files,
          clock,
          listWorkloadAddresses,
          listPortTargets: (flow) => this.#listPortTargets(flow),
          avoidsNftables: !profileOf(config).nftables,
        });
        const findNode = (node: string) => this.#findNode(node);
        const dnsServers = listDnsAddresses(config).map((ip) => ({ address: formatIp(ip), port: config.dns_port }));
        const coordinator = new CaptureCoordinator({ self, rpc, clock, sessions, dnsServers, findNode });
        return { sessions, coordinator };
      },
    );
    return this.#loaded;
  }

  #listWorkloadAddresses(address: string): string[] {
    const holder = this.context.state.facts().inventory.at(address);
    return holder?.state === "running" && isReachable(holder) ? holder.addresses.map((each) => each.address) : [];
  }

  #listPortTargets({ protocol, destination, destinationPort }: CapturedFlow): string[] {
    if (destination === undefined || destinationPort === undefined) return [];
    const { inventory, nodes } = this.context.state.facts();
    const isOwn = nodes.get(this.source.self.id)?.fact.body.addresses.includes(destination) === true;
    const isPublisher = ({ node, state, ports, tasks }: Workload): boolean =>
      state === "running" &&
      ports.some((port) => port.protocol === protocol && port.host === destinationPort) &&
      ((isOwn && node === this.source.self.id) || tasks.some(({ body }) => body.agent.addresses.includes(destination)));
    const { family } = parseIp(destination);
    return [...inventory.values().filter(isPublisher)]
      .flatMap(({ addresses }) => addresses.map(({ address }) => address))
      .filter((address) => parseIp(address).family === family);
  }

  #findNode(node: string): CaptureNode | undefined {
    const { self } = this.source;
    if (node === self.id || node === self.name) return self;
    const { nodes } = this.context.state.facts();
    const fact = (nodes.get(node) ?? [...nodes.values()].find(({ fact }) => fact.body.name === node))?.fact;
    if (fact !== undefined) return { id: fact.key, name: fact.body.name };
    // The nodes of a static cluster publish no facts.
    const isListed = this.source.current()?.cluster.nodes.some(({ name }) => name === node);
    return isListed ? { id: node, name: node } : undefined;
  }
}

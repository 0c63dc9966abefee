import { findMesosAgentPort, isMesosAgentPort, type MesosAgentSettings } from "../../../lib/dcos/mesos-agent-port.ts";
import { type Denial, decideDenial, formatParty } from "../../denials/denial.ts";
import type { Policy } from "../../model.ts";

const REPORT_MS = 600_000;
const MAX_CLIENTS = 20;

/** Selects the recent denials whose server is this node's Mesos agent, so that `status` need not scan the log. */
export class ExecutorDenials {
  readonly #settings: MesosAgentSettings;
  readonly #self: string;
  readonly #byClient = new Map<string, Denial>();

  constructor(settings: MesosAgentSettings, self: string) {
    this.#settings = settings;
    this.#self = self;
  }

  note(denial: Denial): void {
    const { direction, client, server, serverAddress: address, protocol, port } = denial;
    if (direction !== "egress" || this.#byClient.size >= MAX_CLIENTS) return;
    const isLocal = server.kind === "node" && server.node === this.#self;
    if (isMesosAgentPort(findMesosAgentPort(this.#settings), { address, protocol, port, isLocal }))
      this.#byClient.set(formatParty(client), denial);
  }

  /** Lists the clients that would still be refused, and the policies that refuse them. */
  list(policies: readonly Policy[], now: number): { deniedExecutors: string[]; executorPolicies: string[] } {
    const refusing = new Set<string>();
    for (const [client, denial] of this.#byClient) {
      const decision = decideDenial(policies, denial);
      const isOver = findMesosAgentPort(this.#settings)?.isOpen || now - denial.lastSeen > REPORT_MS;
      if (isOver || decision.outcome !== "refused") this.#byClient.delete(client);
      else for (const name of decision.policies) refusing.add(name);
    }
    return { deniedExecutors: [...this.#byClient.keys()].sort(), executorPolicies: [...refusing].sort() };
  }
}

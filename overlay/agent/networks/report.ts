import { type ResolvedNetwork, resolveNetwork, toSpecs } from "../../../cluster/allocation/desired-network.ts";
import type { OverlayNetwork } from "../../../cluster/allocation/network.ts";
import { networkInEffect } from "../../../cluster/allocation/network-ranges.ts";
import { findOverlayAssignment } from "../../../cluster/allocation/overlay-entries.ts";
import { type ChangeSource, nodeName } from "../../../cluster/change-support.ts";
import { type OverlaySpec, overlayKind, vtepKind } from "../../../cluster/definition/kinds/overlay.ts";
import { findStatus } from "../../../facts/find-status.ts";
import { memoLast } from "../../../lib/collections/memo.ts";
import { NetError } from "../../../lib/error.ts";
import type { NetworkDetails, NetworkEntry, NetworkNode } from "../../api/networks.ts";

export function networkNotFoundError(tried: string): NetError {
  return new NetError("not-found", {
    tried,
    reason: "the network does not exist",
    remedy: "see `dcos-net network ls`",
  });
}

/** Describes the networks from this node's view, without contacting the leader. */
export class NetworkReport {
  readonly #source: ChangeSource;
  /**
   * Memoized. The function does not read `_records`; that argument only invalidates the cache when a record changes.
   */
  readonly #resolve = memoLast((network: OverlayNetwork, ..._records: readonly object[]) =>
    resolveNetwork(this.#source.definition, network),
  );

  constructor(source: ChangeSource) {
    this.#source = source;
  }

  conflicts(): ResolvedNetwork["conflicts"] {
    const { definition } = this.#source;
    const network = networkInEffect(this.#source);
    if (network === undefined) return [];
    return this.#resolve(network, definition.list(overlayKind), definition.list(vtepKind)).conflicts;
  }

  list(): NetworkEntry[] {
    const network = networkInEffect(this.#source);
    if (network === undefined) {
      const reason = "this node has no overlay assignment yet";
      throw new NetError("unavailable", { tried: "list the networks", reason, remedy: "see `dcos-net status`" });
    }
    const applied = toSpecs(network).overlays;
    const records = this.#source.definition.list(overlayKind);
    return [...new Set([...applied.keys(), ...records.keys()])].sort().flatMap((name) => {
      const spec = applied.get(name) ?? records.get(name)?.spec;
      if (spec === undefined) return [];
      const nodes = this.#listNodes(name);
      const containers = nodes.reduce((sum, node) => sum + (node.containers ?? 0), 0);
      const state = this.#stateOf(name, applied.get(name));
      const defaults = { isolated: false, closed: false, internal: false };
      return { name, ...defaults, ...spec, state, nodeCount: nodes.length, containers };
    });
  }

  inspect(name: string): NetworkDetails {
    const entry = this.list().find((each) => each.name === name);
    if (entry === undefined) throw networkNotFoundError(`inspect network ${JSON.stringify(name.slice(0, 100))}`);
    return { ...entry, nodes: this.#listNodes(name).sort((a, b) => (a.name < b.name ? -1 : 1)) };
  }

  #stateOf(name: string, applied: OverlaySpec | undefined): NetworkEntry["state"] {
    if (this.conflicts().some(({ overlay }) => overlay === name)) return "conflict";
    const record = this.#source.definition.get(overlayKind, name);
    if (record !== undefined && !Bun.deepEquals(record.spec, applied)) return record.spec ? "pending" : "removing";
    return applied?.enabled === false ? "disabled" : "active";
  }

  #listNodes(overlay: string): NetworkNode[] {
    const { assignments, statuses, nodes } = this.#source.facts.view.snapshot();
    return [...assignments].flatMap(([id, { body }]): NetworkNode | [] => {
      const { subnet, subnet6, refusal } = findOverlayAssignment(body, overlay) ?? {};
      if ((subnet ?? subnet6 ?? refusal) === undefined) return [];
      const status = findStatus(statuses, id, overlay);
      const reported = refusal === undefined ? (status?.state ?? "unknown") : "failed";
      const state = nodes.get(id)?.liveness === "alive" ? reported : "unreachable";
      const name = nodeName(this.#source, id);
      return { id, name, subnet, subnet6, state, containers: status?.containers, problem: refusal ?? status?.error };
    });
  }
}

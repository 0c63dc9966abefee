import { subjectsOf } from "../../agent/health/finding.ts";
import type { DiagnosisRule } from "../../agent/health/rule.ts";
import { formatList } from "../../lib/log.ts";

/** The state of isolation in a cluster that has an isolated overlay. */
export interface IsolationObservation {
  /** Names of the nodes that run a release with incomplete isolation rules. */
  readonly olderNodes: readonly string[];
  /** Names of the nodes in the DC/OS mode, which has no isolation rules. */
  readonly dcosNodes: readonly string[];
  /** Virtual IPs whose backends admit different clients. `overlays` names those that have an unshared backend. */
  readonly mixedVips: readonly { readonly vip: string; readonly overlays: readonly string[] }[];
  /** Set if `blocked_services` is `fail`. */
  readonly blocked?: BlockedObservation;
}

export interface BlockedObservation {
  /** The servers that recently refused a client of a virtual IP, or a client outside the overlays. */
  readonly services: readonly { readonly server: string; readonly overlay: string; readonly vips: readonly string[] }[];
  /** The containers that have an address from which they cannot send. */
  readonly containers: readonly {
    readonly name: string;
    readonly overlay: string;
    readonly addresses: readonly string[];
  }[];
  /** The containers through which others route, although they cannot forward the replies. */
  readonly gateways: readonly {
    readonly name: string;
    readonly overlay: string;
    readonly gatewayFor: readonly string[];
  }[];
  /** The bridges that serve an isolated overlay under a custom name. */
  readonly bridges: readonly { readonly name: string; readonly overlay: string }[];
}

export interface IsolationObservations {
  readonly isolation?: IsolationObservation | undefined;
}

/** A task file ignores the label. */
const SHARED_LABEL = 'the label L4LB_SHARED=true (in a task file, "shared": true on the port)';

export const ISOLATION_RULES: readonly DiagnosisRule<IsolationObservations>[] = [
  {
    kind: "isolation-unenforced",
    severity: "notice",
    *find({ isolation }) {
      const { olderNodes = [], dcosNodes = [] } = isolation ?? {};
      if (olderNodes.length > 0) {
        yield {
          object: "isolated overlays",
          cause: `these nodes run an older release and do not fully enforce isolation: ${formatList(olderNodes)}`,
          remedy: "upgrade the nodes",
          impact: "other networks can reach isolated containers through these nodes, and their tasks cannot be shared",
        };
      }
      if (dcosNodes.length > 0) {
        yield {
          object: "isolated overlays on DC/OS hosts",
          cause: `these nodes are in the DC/OS mode and do not enforce isolation: ${formatList(dcosNodes)}`,
          remedy: "switch the nodes to the full mode, or remove the isolated key from the overlays",
          impact: "other networks can reach isolated containers through these nodes",
        };
      }
    },
  },
  {
    kind: "isolation-blocked",
    severity: "failing",
    area: "application",
    *find({ isolation }) {
      if (isolation?.blocked === undefined) return;
      const { services, containers, gateways, bridges } = isolation.blocked;
      const accept = "if this is intended, run `dcos-net config set blocked_services ignore`";
      for (const { server, overlay, vips } of services) {
        yield {
          object: vips.length === 0 ? server : `${server}, a backend of virtual IP ${formatList(vips)}`,
          cause: `isolated overlay ${overlay} recently refused a client from another network`,
          remedy: `use a virtual IP with ${SHARED_LABEL}; or publish the port or attach the client to the overlay, and the finding clears 10 minutes after the last refusal; ${accept}`,
          impact: `clients outside overlay ${overlay} cannot reach ${server}`,
        };
      }
      for (const { name, overlay, addresses } of containers) {
        yield {
          object: name,
          cause: `the container has ${formatList(addresses)}, but isolated overlay ${overlay} allows only leased addresses`,
          remedy: `replace the additional address with a virtual IP, or move the container to another network; ${accept}`,
          impact: "the container's additional addresses are unreachable",
        };
      }
      for (const { name, overlay, gatewayFor } of gateways) {
        yield {
          object: `gateway ${name}`,
          cause: `isolated overlay ${overlay} drops the packets that the container forwards`,
          remedy: `move the gateway and its clients to a network that is not isolated; ${accept}`,
          impact: `${formatList(gatewayFor)} cannot be reached through the container`,
        };
      }
      for (const { name, overlay } of bridges) {
        yield {
          object: `bridge ${name}`,
          cause: `isolated overlay ${overlay} allows only its own bridges`,
          remedy: `recreate the Docker network without com.docker.network.bridge.name; ${accept}`,
          impact: "containers cannot start on this bridge",
        };
      }
    },
  },
  {
    kind: "isolation-mixed-vip",
    severity: "notice",
    area: "application",
    *find({ isolation }) {
      for (const { vip, overlays } of isolation?.mixedVips ?? []) {
        yield {
          object: `virtual IP ${vip}`,
          subjects: subjectsOf("vip", vip),
          cause: `its backends on isolated overlay ${formatList(overlays)} are not shared, and other backends admit other clients`,
          remedy: `give all of its tasks ${SHARED_LABEL}, or use a separate virtual IP for each network`,
          impact: "clients on other networks are refused whenever an unshared backend is selected",
        };
      }
    },
  },
];

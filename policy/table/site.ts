import type { Ip, Prefix } from "../../lib/address.ts";
import type { MesosAgentPort } from "../../lib/dcos/mesos-agent-port.ts";

/** The properties of the cluster that the fixed rules depend on. */
export interface Site {
  /** This node's ID, which never changes. */
  readonly node: string;
  readonly networks: readonly SiteNetwork[];
  /** The names of the tunnel devices, which need not exist. */
  readonly tunnels: readonly string[];
  /** True if IPVS may forward packets, which then pass the input and output hooks instead of the forward hook. */
  readonly hasIpvs: boolean;
  /** The addresses at which containers reach this node's DNS server. */
  readonly dns: readonly Ip[];
  readonly mesosAgent?: MesosAgentPort | undefined;
  /** The addresses of this node's canary and direct routing probes, which count as workloads that no policy selects. */
  readonly canary?: readonly Ip[];
}

/** An overlay. */
export interface SiteNetwork {
  readonly name: string;
  readonly bridges: readonly string[];
  /** The cluster-wide ranges. */
  readonly ranges: readonly Prefix[];
  /** Set for a project network, whose broadcast address the kernel does not recognize. */
  readonly broadcast?: Ip | undefined;
}

export interface NodeAddresses {
  /** The underlay and tunnel addresses, at which other nodes reach the node's host ports. */
  readonly own: readonly Ip[];
  readonly gateways: readonly Ip[];
}

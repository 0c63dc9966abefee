import type { Dropper } from "./firewall/ruleset.ts";
import type { Trouble } from "./trouble.ts";

/** What a node has seen of itself and its cluster: plain data, so that a test can write down any case. What wasn't
 *  looked at is absent, and then nothing is found there. */
export interface Observations {
  readonly agent?: AgentSeen;
  readonly overlay?: OverlaySeen;
  readonly cluster?: ClusterSeen;
  readonly host?: HostSeen;
  /** The link with this node's own address. `isRunning`: both ends of it work. */
  readonly uplink?: { readonly name: string; readonly isUp: boolean; readonly isRunning: boolean };
  /** Nodes that gossip doesn't reach, and has not seen leave. */
  readonly missing?: readonly MissingSeen[];
  /** The ways through the tunnel to the nodes that gossip reaches, or that the nodes file names. */
  readonly paths?: readonly PathSeen[];
  /** Overlay addresses whose packets the kernel doesn't send into the tunnel. */
  readonly detours?: readonly DetourSeen[];
  /** Rules of other programs that drop what the cluster lives on. */
  readonly droppers?: readonly DropperSeen[];
  /** Backends of virtual IPs here whose program doesn't listen where it should. */
  readonly deaf?: readonly DeafSeen[];
  /** Addresses that several containers here have. */
  readonly twins?: readonly TwinSeen[];
  /** What failed and is tried again; `since` in milliseconds since 1970. */
  readonly unfinished?: readonly { readonly what: string; readonly problem: string; readonly since: number }[];
  readonly sources?: readonly SourceSeen[];
  /** What other nodes say is wrong with them, and is noticed elsewhere. */
  readonly told?: readonly ToldSeen[];
}

/** The agent, as another process sees it. */
export interface AgentSeen {
  /** Undefined when none has run. */
  readonly pid?: number;
  readonly isAlive: boolean;
  /** Its state by proc_pid_stat(5): `T` stopped by a signal, `D` waiting for a disk. */
  readonly state?: string;
  /** Since its last word, milliseconds; it says something every few seconds. */
  readonly silentMs?: number;
  readonly runDir: string;
}

/** How this node's part of the overlay stands in its kernel. */
export interface OverlaySeen {
  readonly failuresInARow: number;
  /** Why the last pass failed. */
  readonly failure?: Trouble;
  readonly hasSucceeded: boolean;
  /** What of the cluster's definition this node can't have, and what is in the way, in sentences. */
  readonly warnings: readonly string[];
  /** What the overlay's leader refused to this node: all of it, or one overlay. */
  readonly refusals: readonly { readonly overlay?: string; readonly said: string }[];
  /** Objects that other programs changed, and how often within the last minutes. */
  readonly repairs: readonly {
    readonly object: string;
    readonly times: number;
    /** Path below /proc/sys, if the object is a sysctl. */
    readonly sysctl?: string | undefined;
  }[];
}

export interface ClusterSeen {
  /** It is known who is there. */
  readonly isSettled: boolean;
  /** This node has its part of the overlay. */
  readonly hasAssignment: boolean;
  /** What is wrong with the cluster as this node knows it, or waited for. */
  readonly problem?: string;
  /** Why this master can't lead, or does so otherwise than its file says. */
  readonly leadership?: string;
  /** Another node speaks under this node's id. */
  readonly hasDouble: boolean;
  /** Its nodes are those of a file, and hear nothing of each other. */
  readonly isStatic?: true;
  /** Nodes that are known, this one not counted. */
  readonly others: number;
}

export interface HostSeen {
  /** Folders that the agent or its plugins write to, and can't. */
  readonly folders: readonly FolderSeen[];
  /** `limit` counts, and can be raised to `most` without more rights. */
  readonly descriptors?: { readonly pid: number; readonly open: number; readonly limit: number; readonly most: number };
}

export interface FolderSeen {
  readonly path: string;
  readonly problem: "full" | "no inodes" | "read-only";
  /** Where its file system is mounted. */
  readonly mount: string;
}

export interface MissingSeen {
  readonly node: string;
  readonly name: string;
  readonly address: string;
  /** Wall clock since when, milliseconds since 1970. */
  readonly since: number;
  /** Whether its host answers pings at its own address; absent while that isn't known. */
  readonly answersPings?: boolean;
  /** What connecting to gossip's port gives: `connected`, `no answer` or an errno name. */
  readonly port?: string;
  readonly gossipPort: number;
  /** Tasks on it. */
  readonly tasks: number;
}

/** How probes through the tunnel to another node, and back, have gone. */
export interface PathSeen {
  readonly node: string;
  readonly name: string;
  /** Address of its end of the tunnel. */
  readonly endpoint: string;
  /** Of the last small probes. */
  readonly sent: number;
  readonly lost: number;
  /** There and back. */
  readonly delayMs?: number;
  /** Since so long nothing has come back; absent while something does. */
  readonly silentMs?: number;
  /** Pings are dropped, but connections come through. */
  readonly hidesPings?: true;
  /** So long ago a probe of that node came here, which tells the one direction from the other. */
  readonly heardMs?: number;
  /** Its wall clock less ours. */
  readonly clockMs?: number;
  readonly full?: FullSeen;
}

/** Whether packets as long as the tunnel allows pass. */
export interface FullSeen {
  readonly bytes: number;
  readonly passes: boolean;
  /** The longest that does. */
  readonly most?: number;
}

export interface DetourSeen {
  /** Whose part of the overlay it is. */
  readonly node: string;
  readonly name: string;
  readonly subnet: string;
  /** The whole overlay. */
  readonly range: string;
  /** The link by which packets leave instead; absent where they are refused. */
  readonly link?: string;
  readonly table?: number;
  /** The rule that leads to that table. */
  readonly rule?: { readonly priority: number };
  /** The route there: `9.0.0.0/8 dev tun0`. */
  readonly route?: string;
}

export interface DropperSeen extends Dropper {
  /** What is dropped: packets of the tunnel, gossip, or those that containers send to other nodes. */
  readonly traffic: "tunnel" | "gossip" | "containers";
  readonly port?: number;
  /** Whose words its remedy is in. */
  readonly program: "firewalld" | "ufw" | "iptables" | "nftables";
  /** False for a rule with a condition that can't be judged, such as chance. */
  readonly isCertain: boolean;
  /** It drops what this host itself sends. */
  readonly isOutgoing?: boolean;
  /** Bridges of the overlay on this node. */
  readonly bridges: readonly string[];
}

export interface SourceSeen {
  readonly name: string;
  readonly problem?: string;
}

/** Who has a port. */
export interface HolderSeen {
  readonly pid: number;
  readonly program: string;
  /** Of systemd: `dnsmasq.service`. */
  readonly unit?: string;
}

export interface ToldSeen {
  readonly node: string;
  readonly name: string;
  readonly object: string;
  readonly cause: string;
  readonly remedy: string;
  /** Wall clock, milliseconds since 1970. */
  readonly since: number;
}

export interface DeafSeen {
  /** `web.1`. */
  readonly task: string;
  readonly address: string;
  readonly port: number;
  readonly protocol: "tcp" | "udp";
  readonly listening: readonly ListeningSeen[];
}

/** A socket in a container's network namespace that waits for clients. */
export interface ListeningSeen {
  readonly protocol: "tcp" | "udp";
  readonly ip: string;
  readonly port: number;
  /** It takes IPv4 too, though its address is of IPv6. */
  readonly isDual: boolean;
}

export interface TwinSeen {
  readonly address: string;
  /** The first of them has the lease, where one has. */
  readonly containers: readonly {
    readonly id: string;
    readonly pid: number;
    readonly dev: string;
    readonly prefix: string;
  }[];
}

import { NetError } from "../lib/error.ts";

/** A lab's file paths, all of which are under `dir`. */
export interface LabLayout {
  readonly name: string;
  readonly dir: string;
  /** The {@link LabRecord} as JSON. */
  readonly record: string;
  /** The file that a command locks while it modifies the lab. */
  readonly lock: string;
  /** The nodes file that all agents of a static lab read. */
  readonly nodesFile: string;
  /** The cluster secret. */
  readonly secret: string;
  /** The overlay configuration from which the leader allocates subnets. */
  readonly overlayNetwork: string;
  /** HTTPS certificates shared by all load balancers. */
  readonly certificates: string;
  /** ZooKeeper's working directory. */
  readonly zooKeeper: string;
  /** Links to the executable under the names of the CNI plugins. */
  readonly bin: string;
  /** The namespace with the bridge that joins the hosts. */
  readonly underlay: string;
}

/** A lab host's file paths. */
export interface NodeLayout {
  readonly name: string;
  readonly dir: string;
  readonly netns: string;
  /** Configuration of the host's agent. */
  readonly config: string;
  readonly runDir: string;
  /** The locks and firewall records that the plugins share with the agent. */
  readonly locks: string;
  /** The agent's persistent state. */
  readonly stateDir: string;
  /** The task directory, with one file per container. */
  readonly tasks: string;
  readonly cniDir: string;
  readonly leases: string;
  readonly agentLog: string;
  /** The debugger socket of an agent that runs from source. Unlike a port, it is reachable from other namespaces. */
  readonly inspector: string;
  /** The CNI log, with one line for each plugin call. */
  readonly cniLog: string;
  /** Docker's working directory, if Docker is enabled. */
  readonly docker: string;
  readonly containers: string;
}

/** A container's file paths. */
export interface ContainerLayout {
  readonly name: string;
  readonly dir: string;
  readonly netns: string;
  readonly record: string;
  /** The command's output log. */
  readonly output: string;
}

/** Validates a name for use in file names, container IDs and logs. Throws `invalid`. */
export function checkName(kind: "lab" | "container", name: string): string {
  if (/^[a-z0-9][a-z0-9-]{0,30}$/.test(name)) return name;
  throw new NetError("invalid", {
    tried: `use ${JSON.stringify(name.slice(0, 60))} as the name of a ${kind}`,
    reason: "a name must have 1 to 31 lowercase letters, digits or hyphens and start with a letter or digit",
    remedy: "use a name such as web-1",
  });
}

export function labLayout(root: string, name: string): LabLayout {
  const dir = `${root}/${checkName("lab", name)}`;
  return {
    name,
    dir,
    record: `${dir}/lab.json`,
    lock: `${dir}/lock`,
    nodesFile: `${dir}/nodes.json`,
    secret: `${dir}/secret`,
    overlayNetwork: `${dir}/overlay-network.json`,
    certificates: `${dir}/certificates`,
    zooKeeper: `${dir}/zookeeper`,
    bin: `${dir}/bin`,
    underlay: `${dir}/underlay`,
  };
}

export function nodeLayout(lab: LabLayout, name: string): NodeLayout {
  const dir = `${lab.dir}/${name}`;
  return {
    name,
    dir,
    netns: `${dir}/netns`,
    config: `${dir}/config.json`,
    runDir: `${dir}/run`,
    locks: `${dir}/locks`,
    stateDir: `${dir}/state`,
    tasks: `${dir}/tasks`,
    cniDir: `${dir}/cni`,
    leases: `${dir}/leases`,
    agentLog: `${dir}/agent.log`,
    inspector: `${dir}/inspector.sock`,
    cniLog: `${dir}/cni.log`,
    docker: `${dir}/docker`,
    containers: `${dir}/containers`,
  };
}

export function containerLayout(node: NodeLayout, name: string): ContainerLayout {
  const dir = `${node.containers}/${checkName("container", name)}`;
  return { name, dir, netns: `${dir}/netns`, record: `${dir}/container.json`, output: `${dir}/output.log` };
}

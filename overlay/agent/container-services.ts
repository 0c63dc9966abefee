import type { Config } from "../../agent/config/config.ts";
import { listUsableNameServers } from "../../cluster/networks/name-servers.ts";
import { mesosTaskDnsPath } from "../../cni/mesos-task-dns-file.ts";
import { memoLast } from "../../lib/collections/memo.ts";
import { findMesosAgentPort } from "../../lib/dcos/mesos-agent-port.ts";
import { recordDirectory } from "../../lib/host/container-records.ts";
import type { ContainerServices } from "../cni-config.ts";
import { listServiceRanges } from "./service-ranges.ts";

/** Returns a function that describes the node's services for the CNI files and the isolation rules. */
export function followContainerServices(config: Config): () => ContainerServices {
  // The arguments are the settings that can change without a restart.
  const describe = memoLast((_pool4: string, _pool6: string, _access: string) => ({
    recordDirectory: recordDirectory(config.run_dir),
    nameservers: listUsableNameServers(config),
    taskDnsFile: mesosTaskDnsPath(config.state_dir),
    ranges: listServiceRanges(config),
    mesosAgent: findMesosAgentPort(config),
  }));
  return () => describe(config.l4lb_pool, config.l4lb_pool6, config.mesos_agent_access);
}

import type { Config } from "../../host/config.ts";
import { recordDirectory } from "../../lib/container-records.ts";
import { memoLast } from "../../lib/memo.ts";
import { splitWords } from "../../lib/words.ts";
import type { ContainerServices } from "../../overlay/cni-config.ts";
import { listServiceRanges } from "../docker/service-ranges.ts";

/** resolv.conf cannot name another port. */
const DNS_PORT = 53;

/** Returns a function that describes the node's services for the CNI files. Only the virtual IP pools can change. */
export function followContainerServices(config: Config): () => ContainerServices {
  const hasShortNames = config.short_names === "on" && config.dns === "on" && config.dns_port === DNS_PORT;
  const describe = memoLast((_pool4: string, _pool6: string) => ({
    recordDirectory: recordDirectory(config.run_dir),
    nameservers: hasShortNames ? splitWords(config.dns_addresses) : [],
    ranges: listServiceRanges(config),
  }));
  return () => describe(config.l4lb_pool, config.l4lb_pool6);
}

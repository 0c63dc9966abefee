import { dcosLabel } from "../lib/dcos/label.ts";
import { tryOr } from "../lib/error.ts";
import { ALLOCATION_ID, type ContainerRecord, NOMAD_RUNTIME } from "../lib/host/container-records.ts";
import type { Files } from "../lib/storage/files.ts";
import { isFromNomad, parseArguments } from "./arguments.ts";
import { CNI_ERROR, CniError } from "./error.ts";
import type { Call } from "./protocol.ts";
import type { ResultDns } from "./result.ts";

export type AllocationIdentity = Omit<ContainerRecord, "overlay" | "addresses" | "isUnnamed" | "link">;

const KEYS = ["NOMAD_ALLOC_ID", "NOMAD_NAMESPACE", "NOMAD_JOB_ID", "NOMAD_GROUP_NAME"];
const HOST_RESOLV_CONF = "/etc/resolv.conf";
const MAX_FILE_BYTES = 64 * 1024;
/** Docker and Kubernetes have the same limit. */
const MAX_SEARCH_DOMAINS = 32;

/** Returns undefined unless the caller is Nomad. A job can add arguments, including those of other runtimes. */
export function identifyAllocation({ args, network }: Call): AllocationIdentity | undefined {
  if (!isFromNomad(args)) return undefined;
  // An interpolated argument of the job can contain `;`, and must not choose the allocation's identity.
  const repeated = KEYS.find((key) => `;${args}`.split(`;${key}=`).length > 2);
  if (repeated !== undefined) {
    const details = "remove the semicolon from the value in the job's network.cni.args";
    throw new CniError(CNI_ERROR.invalidEnvironment, `CNI_ARGS: ${repeated} occurs twice`, details);
  }
  const values = parseArguments(`${args};IgnoreUnknown=1`, KEYS);
  const [id = "", namespace, job, taskGroup] = KEYS.map((key) => values.get(key));
  if (!ALLOCATION_ID.test(id) || !namespace) return undefined;
  // Nomad omits a job or group whose name contains `;`.
  const names = { group: namespace, ...(job && { job }), ...(taskGroup && { taskGroup }) };
  return { id, name: id, runtime: NOMAD_RUNTIME, ...names, network, aliases: [] };
}

/** Nomad replaces the whole resolv.conf with these settings, so they include the host's search domains. */
export function buildAllocationDns(files: Files, { group = "" }: AllocationIdentity, server: string): ResultDns {
  const text = new TextDecoder().decode(tryOr(() => files.read(HOST_RESOLV_CONF, MAX_FILE_BYTES), undefined));
  const line = text.split("\n").findLast((each) => /^(?:search|domain)\s/.test(each)) ?? "";
  const words = line.replace(/[#;].*/, "").split(/\s+/);
  const label = dcosLabel(group);
  const own = label === "" ? [] : [`${label}.autoip.dcos.thisdcos.directory`];
  const search = new Set([...own, ...words.slice(1).filter((word) => /^\w[\w.-]*$/.test(word))]);
  return { nameservers: [server], search: [...search].slice(0, MAX_SEARCH_DOMAINS) };
}

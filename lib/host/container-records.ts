/**
 * The CNI plugin writes a record for each Podman, nerdctl or Nomad container on each network, and the agent publishes
 * the records. Files let ADD and DEL work without a running agent.
 */
export interface ContainerRecord {
  /** The container's short ID, or the whole ID of a Nomad allocation. */
  readonly id: string;
  readonly name: string;
  /** Absent in some saved records. */
  readonly runtime?: string;
  /** The Nomad namespace, or the containerd namespace unless it is `default`. */
  readonly group?: string;
  /** The job ID and the task group of a Nomad allocation. */
  readonly job?: string;
  readonly taskGroup?: string;
  /** Absent on a single-host network. */
  readonly overlay?: string;
  /** The container runtime's name for the network. */
  readonly network: string;
  /** Canonical addresses. */
  readonly addresses: readonly string[];
  readonly aliases: readonly string[];
  /** Set if the runtime has disabled DNS on the network. */
  readonly isUnnamed?: boolean;
  /** The host end of the veth pair. The record is stale once this link is gone. */
  readonly link: string;
}

/** Both mean the same. DEL derives the file name of a running container's record, so `selectExtension` must not change. */
const RECORD_EXTENSIONS = ["json", "record"] as const;
export type RecordExtension = (typeof RECORD_EXTENSIONS)[number];

/** Contains `NAMESPACE/ID` for each running container of containerd. */
export const CONTAINERD_BUNDLES = "/run/containerd/io.containerd.runtime.v2.task";

export const NOMAD_RUNTIME = "nomad";
export const ALLOCATION_ID_LENGTH = 36;
export const ALLOCATION_ID = /^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$/;

export const MAX_RECORD_BYTES = 256 * 1024;

/** The search domain under which the node's DNS server resolves the short names of the client's networks. */
export const SHORT_NAME_DOMAIN = "local.dcos.thisdcos.directory";

export function recordDirectory(runDir: string): string {
  return `${runDir}/containers`;
}

export function selectExtension({
  overlay,
  isUnnamed,
  runtime,
}: Pick<ContainerRecord, "overlay" | "isUnnamed" | "runtime">): RecordExtension {
  return overlay === undefined || isUnnamed || runtime === NOMAD_RUNTIME ? "record" : "json";
}

/** `key` identifies the container and the network. `variant` distinguishes its interfaces on that network. */
export function recordFileName(key: string, variant: string, extension: RecordExtension): string {
  return `${key}@${variant}.${extension}`;
}

export function isRecordFileName(name: string): boolean {
  return !name.startsWith(".") && RECORD_EXTENSIONS.some((extension) => name.endsWith(`.${extension}`));
}

/** Omits the variant, because Podman can assign the interface names in another order after a restart. */
export function releasedPath(directory: string, fileName: string): string {
  return `${releasedDirectory(directory)}/${fileName.replace(/@.*\./, ".")}`;
}

/** Holds the records of stopped containers, so that a restarted container can get its addresses back. */
export function releasedDirectory(directory: string): string {
  return `${directory}/released`;
}

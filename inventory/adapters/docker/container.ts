import { canonicalizeIp } from "../../../lib/address.ts";
import type { Health, TaskAddress } from "../../task.ts";
import type { PortMap } from "./ports.ts";

/** The fields used from `GET /containers/{id}/json` (Docker Engine API 1.24 and later). */
export interface ContainerInspection {
  readonly Id: string;
  readonly Name: string;
  /** RFC 3339. */
  readonly Created?: string | undefined;
  readonly State: {
    readonly Status: string;
    readonly Pid?: number | undefined;
    readonly StartedAt?: string | undefined;
    /** Also set if Docker could not start the container, whose status then remains `created`. */
    readonly ExitCode?: number | undefined;
    readonly OOMKilled?: boolean | undefined;
    readonly Health?: { readonly Status: string } | undefined;
  };
  readonly Config: {
    readonly Hostname?: string | undefined;
    /** The container's own labels. */
    readonly Labels?: Readonly<Record<string, string>> | null | undefined;
    readonly ExposedPorts?: Readonly<Record<string, unknown>> | null | undefined;
    /** A signal name or number. Podman reports a number as a JSON number. */
    readonly StopSignal?: string | number | undefined;
  };
  readonly HostConfig: {
    readonly NetworkMode?: string | undefined;
    readonly PortBindings?: PortMap | null | undefined;
    readonly PublishAllPorts?: boolean | undefined;
  };
  readonly NetworkSettings: {
    readonly Ports?: PortMap | null;
    readonly Networks?: Readonly<Record<string, NetworkInspection | undefined>> | null;
  };
  /** The labels that only the image supplies. They configure nothing. */
  readonly imageLabels?: Readonly<Record<string, string>>;
  /** Set if `HostConfig` and `NetworkSettings` come from another container, whose network this container shares. */
  readonly sharesNetwork?: true;
  /** Set if the container can write to a volume or directory that exists only on this host. */
  readonly hasLocalData?: true;
  /** Set if the source has seen that the container exited because Docker was asked to stop it. */
  readonly wasStopped?: true;
  /** Set if the container has the environment that Mesos gives to an executor. */
  readonly isMesosExecutor?: true;
  /** Set if only other nodes have prepared the container's Compose project. If `excluded`, it has no task or names. */
  readonly unprepared?: "tolerated" | "excluded" | undefined;
}

interface NetworkInspection {
  readonly NetworkID?: string;
  readonly EndpointID?: string;
  readonly IPAddress?: string;
  readonly GlobalIPv6Address?: string;
  readonly Gateway?: string;
  readonly IPv6Gateway?: string;
  readonly Aliases?: readonly string[] | null;
  /** Entries of the form `name`, `name:alias` or `/name:/container/alias`. */
  readonly Links?: readonly string[] | null;
  /** Set if the network uses the `dcos` driver. */
  readonly hasDcosDriver?: true;
}

export function containerName({ Name }: ContainerInspection): string {
  return Name.replace(/^\//, "");
}

export function isRunning({ State: { Status } }: ContainerInspection): boolean {
  return Status === "running" || Status === "paused";
}

/** A container is unhealthy while it is paused or until its health check passes. */
export function containerHealth({ State: { Status, Health: check } }: ContainerInspection): Health {
  if (Status === "paused") return "unhealthy";
  if (check === undefined || check.Status === "none" || check.Status === "") return "unknown";
  return check.Status === "healthy" ? "healthy" : "unhealthy";
}

/** `compose run` copies the labels of a service to a container that runs another command. */
export function isOneOff({ Config }: Pick<ContainerInspection, "Config">): boolean {
  return Config.Labels?.["com.docker.compose.oneoff"] === "True";
}

/** The Mesos sources report the containers that Mesos started. */
export function isMesosContainer({ Config }: ContainerInspection): boolean {
  return Config.Labels?.["MESOS_TASK_ID"] !== undefined;
}

/**
 * Returns true if the Docker containerizer started the container for a task, whose status will have its address. A
 * custom executor's container is different: it needs the network to register, and Mesos does not learn its address.
 */
export function runsMesosTask(container: ContainerInspection): boolean {
  const hasMesosName = /^mesos-(?:.+\.)?[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$/.test(containerName(container));
  return hasMesosName && !container.isMesosExecutor;
}

/** Returns a container's canonical addresses, sorted by Docker network name. */
export function containerAddresses({
  NetworkSettings,
}: ContainerInspection): Required<Pick<TaskAddress, "address" | "network">>[] {
  return Object.entries(NetworkSettings.Networks ?? {})
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .flatMap(([network, { IPAddress = "", GlobalIPv6Address = "" } = {}]) =>
      [IPAddress, GlobalIPv6Address].flatMap((text) => {
        const address = canonicalizeIp(text);
        return address === undefined ? [] : [{ address, network }];
      }),
    );
}

import type Docker from "dockerode";
import { openDockerClient } from "../../../lib/clients/docker.ts";
import { messageOf, NetError } from "../../../lib/error.ts";
import { readMember, readString } from "../../../lib/formats/lenient-json.ts";
import { isHostPath } from "../../../lib/host/path.ts";
import { COMPOSE_SERVICE } from "../../identity.ts";
import type { ContainerInspection } from "./container.ts";
import { listInherited, type PreviousReports, recallInherited, separateLabels } from "./labels.ts";

/** A container event. */
export interface EngineEvent {
  /** Container id. */
  readonly id: string;
  /** Docker's action name, such as `start`, `kill`, `die`, `health_status: healthy` or a network `connect`. */
  readonly action: string;
  /** Signal number of a `kill`. */
  readonly signal?: string;
}

export interface EngineListener {
  event(event: EngineEvent): void;
  /** Called once when the stream ends, unless the caller closed it. */
  end(error?: unknown): void;
}

/** The Docker API calls that the source needs. Failures reject with a NetError `unavailable` or `timeout`. */
export interface DockerEngine {
  /** Returns the IDs of running containers. */
  list(): Promise<readonly string[]>;
  /** Returns the IDs of the Compose containers that have exited or have not started. */
  listStopped?(): Promise<readonly string[]>;
  /**
   * Returns undefined if the container does not exist. A container that shares another container's network inherits its
   * addresses and ports. The labels of its image are separated from its own.
   */
  inspect(id: string): Promise<ContainerInspection | undefined>;
  /**
   * Subscribes to events and resolves to a close function. Once the promise resolves, the listener receives every event
   * until its `end` method is called.
   */
  listen(listener: EngineListener): Promise<() => void>;
}

/** The further calls that only Podman needs. */
export interface PodmanEngine extends DockerEngine {
  /** Returns the IDs of the containers that are running, and neither paused nor stopping. */
  listRunning(): Promise<readonly string[]>;
  findStorageDirectory(): Promise<string>;
}

const DCOS_DRIVER = "dcos";
const BUILT_IN_NETWORKS: ReadonlySet<string> = new Set(["bridge", "host", "none"]);
/** Maximum event size. */
const MAX_EVENT_BYTES = 1024 * 1024;
export const MAX_CACHED_IMAGES = 1024;

type Labels = Readonly<Record<string, string>>;
/** `Image` is the image's ID. */
type RawInspection = ContainerInspection & { readonly Image: string | undefined };

/**
 * Connects to Docker on a Unix socket. The client library loads on first use because of its memory cost. `timeoutMs`
 * applies to each request. `previous` identifies the labels of the images that no longer exist.
 */
export function createDockerEngine(
  socketPath: string,
  timeoutMs: number,
  previous: PreviousReports = { tasks: [], containers: [] },
): PodmanEngine {
  return new SocketEngine(socketPath, timeoutMs, previous);
}

class SocketEngine implements PodmanEngine {
  readonly #socketPath: string;
  readonly #timeoutMs: number;
  /** Driver names by network ID. A network never changes its driver. */
  #drivers: ReadonlyMap<string, string> = new Map();
  readonly #previous: PreviousReports;
  /** Labels by image ID, least recently used first. An entry outlives its image while a container is inspected. */
  readonly #images = new Map<string, Promise<Labels | undefined>>();
  #client: Promise<Docker> | undefined;

  constructor(socketPath: string, timeoutMs: number, previous: PreviousReports) {
    this.#previous = previous;
    this.#socketPath = socketPath;
    this.#timeoutMs = timeoutMs;
  }

  async list(): Promise<readonly string[]> {
    const containers = await this.#request("list containers", (docker, abortSignal) =>
      docker.listContainers({ abortSignal }),
    );
    return containers.map(({ Id }) => Id);
  }

  async listStopped(): Promise<readonly string[]> {
    const filters = { label: [COMPOSE_SERVICE], status: ["created", "exited"] };
    const containers = await this.#request("list stopped containers", (docker, abortSignal) =>
      docker.listContainers({ all: true, filters, abortSignal }),
    );
    return containers.map(({ Id }) => Id);
  }

  /** Podman's own list is cheaper than the compatible one. Neither can filter by the state `stopping`. */
  async listRunning(): Promise<readonly string[]> {
    const containers = await this.#request("list running containers", (docker, abortSignal) =>
      get(docker, "/v4.0.0/libpod/containers/json", abortSignal),
    );
    const running = [containers].flat().filter((container) => readString(container, "State") === "running");
    return running.flatMap((container) => readString(container, "Id") ?? []);
  }

  findStorageDirectory(): Promise<string> {
    return this.#request("read the storage directory", async (docker, abortSignal) => {
      // The library's types omit this parameter.
      const info: (options: { abortSignal: AbortSignal }) => Promise<unknown> = docker.info.bind(docker);
      const directory = readString(await info({ abortSignal }), "DockerRootDir");
      if (directory?.startsWith("/") !== true) throw new Error("the response has no absolute DockerRootDir");
      return directory;
    });
  }

  async inspect(id: string): Promise<ContainerInspection | undefined> {
    const raw = await this.#inspectOne(id);
    if (raw === undefined) return undefined;
    const container = await this.#separateLabels(raw);
    const [, networkOwnerId] = /^container:(.+)$/.exec(container.HostConfig.NetworkMode ?? "") ?? [];
    if (networkOwnerId === undefined) return this.#markNetworks(container);
    const networkOwner = await this.#inspectOne(networkOwnerId);
    if (networkOwner === undefined) return container;
    const { NetworkSettings, HostConfig } = networkOwner;
    return { ...container, NetworkSettings, HostConfig, sharesNetwork: true };
  }

  async listen(listener: EngineListener): Promise<() => void> {
    const abort = new AbortController();
    const stream = await this.#request("listen to events", (docker, timeout) => {
      timeout.addEventListener("abort", () => abort.abort(timeout.reason));
      const filters = JSON.stringify({ type: ["container", "network"] });
      return docker.getEvents({ filters, abortSignal: abort.signal } as Docker.GetEventsOptions);
    });
    let open = true;
    const finish = (error?: unknown): void => {
      if (!open) return;
      open = false;
      abort.abort();
      listener.end(error);
    };
    const lines = new EventLines((event) => open && listener.event(event));
    stream.on("data", (chunk: Buffer) => lines.take(chunk, finish));
    for (const eventName of ["end", "close", "aborted"]) stream.on(eventName, () => finish());
    stream.on("error", finish);
    return () => {
      open = false;
      abort.abort();
    };
  }

  async #separateLabels({ Image = "", ...container }: RawInspection): Promise<ContainerInspection> {
    const labels = container.Config.Labels ?? {};
    // Podman can run a directory instead of an image.
    if (Object.keys(labels).length === 0 || Image === "" || Image === "sha256:") return container;
    const ofImage = await this.#findImageLabels(Image);
    const inherited = ofImage ? listInherited(labels, ofImage) : recallInherited(container.Id, labels, this.#previous);
    return separateLabels(container, inherited);
  }

  /** Concurrent calls share one request. Only a success is cached. */
  async #findImageLabels(id: string): Promise<Labels | undefined> {
    const pending = this.#images.get(id) ?? this.#inspectImage(id);
    this.#images.delete(id);
    this.#images.set(id, pending);
    let labels: Labels | undefined;
    try {
      labels = await pending;
      return labels;
    } finally {
      if (labels === undefined) this.#images.delete(id);
      else if (this.#images.size > MAX_CACHED_IMAGES) this.#images.delete(this.#images.keys().next().value ?? id);
    }
  }

  /**
   * Returns undefined if the engine cannot read the image. The containerd image store deletes the image of a running
   * container when its tag moves, and one damaged image must not stop the reports of all containers.
   */
  #inspectImage(id: string): Promise<Labels | undefined> {
    return this.#request(`inspect image ${id}`, async (docker, abortSignal) => {
      try {
        return (await get<Docker.ImageInspectInfo>(docker, `/images/${id}/json`, abortSignal)).Config?.Labels ?? {};
      } catch (error) {
        if (readMember(error, "statusCode") === undefined) throw error;
        return undefined;
      }
    });
  }

  /** The inspection of a container does not include the drivers of its networks. */
  async #markNetworks(container: ContainerInspection): Promise<ContainerInspection> {
    const Networks = { ...container.NetworkSettings.Networks };
    for (const [name, network] of Object.entries(Networks)) {
      if (!network?.NetworkID || !network.EndpointID || BUILT_IN_NETWORKS.has(name)) continue;
      const driver = await this.#findDriver(network.NetworkID);
      if (driver === DCOS_DRIVER) Networks[name] = { ...network, hasDcosDriver: true };
    }
    return { ...container, NetworkSettings: { ...container.NetworkSettings, Networks } };
  }

  /** Returns undefined if the network has been removed. */
  async #findDriver(id: string): Promise<string | undefined> {
    if (this.#drivers.has(id)) return this.#drivers.get(id);
    const networks = await this.#request("list networks", (docker, abortSignal) =>
      docker.listNetworks({ abortSignal }),
    );
    this.#drivers = new Map(networks.map(({ Id, Driver }) => [Id, Driver]));
    return this.#drivers.get(id);
  }

  async #inspectOne(id: string): Promise<RawInspection | undefined> {
    try {
      return await this.#request(`inspect container ${id.slice(0, 12)}`, async (docker, abortSignal) => {
        const { Id, Name, Created, Image, State, Config, HostConfig, NetworkSettings, Mounts } = await docker
          .getContainer(id)
          .inspect({ abortSignal });
        const { NetworkMode, PortBindings, PublishAllPorts } = HostConfig;
        const { Ports, Networks } = NetworkSettings;
        // The source retains the result, so omit large and secret fields such as the environment.
        const { Hostname, Labels, ExposedPorts, StopSignal }: ContainerInspection["Config"] = Config;
        return {
          Id,
          Name,
          Created,
          Image,
          ...(Config.Env?.some((entry) => entry.startsWith("MESOS_SLAVE_PID=")) && { isMesosExecutor: true as const }),
          ...(Mounts?.some(holdsLocalData) && { hasLocalData: true as const }),
          State: {
            // Podman 5.4 reports `stopping`. Podman 5.8 reports `running`, and clears the flag.
            Status: State.Status === "running" && State.Running === false ? "stopping" : State.Status,
            Pid: State.Pid,
            StartedAt: State.StartedAt,
            ExitCode: State.ExitCode,
            OOMKilled: State.OOMKilled,
            Health: State.Health && { Status: State.Health.Status },
          },
          Config: { Hostname, Labels, ExposedPorts, StopSignal },
          HostConfig: { NetworkMode, PortBindings, PublishAllPorts },
          NetworkSettings: { Ports, Networks },
        };
      });
    } catch (error) {
      if (error instanceof NetError && error.code === "not-found") return undefined;
      throw error;
    }
  }

  /** Runs one request with a timeout. */
  async #request<T>(tried: string, send: (docker: Docker, abort: AbortSignal) => Promise<T>): Promise<T> {
    this.#client ??= openDockerClient(this.#socketPath);
    const abort = new AbortController();
    const timer = setTimeout(() => abort.abort(), this.#timeoutMs);
    try {
      return await send(await this.#client, abort.signal);
    } catch (error) {
      throw this.#toNetError(tried, error, abort.signal.aborted);
    } finally {
      clearTimeout(timer);
    }
  }

  #toNetError(tried: string, error: unknown, timedOut: boolean): NetError {
    const operation = `${tried} of the Docker engine at ${this.#socketPath}`;
    if (timedOut) {
      const [reason, remedy] = [
        `no answer in ${this.#timeoutMs} ms`,
        "restart Docker; tasks keep their last known state",
      ];
      return new NetError("timeout", { tried: operation, reason, remedy, cause: error });
    }
    const status = readMember(error, "statusCode");
    if (status === 404) return new NetError("not-found", { tried: operation, reason: messageOf(error), cause: error });
    const remedy = "start Docker or correct the socket path; tasks keep their last known state";
    return new NetError("unavailable", { tried: operation, reason: messageOf(error), remedy, cause: error });
  }
}

/** For the requests that the library lacks, or cannot abort. */
function get<T = unknown>(docker: Docker, path: string, abortSignal: AbortSignal): Promise<T> {
  const { promise, resolve, reject } = Promise.withResolvers<T>();
  const request = { path, method: "GET", abortSignal, statusCodes: { 200: true, 500: "server error" } };
  docker.modem.dial(request, (error, body) => (error ? reject(error) : resolve(body as T)));
  return promise;
}

/** A volume plugin can provide the same data on every host. */
function holdsLocalData({
  Type,
  Source,
  Driver = "local",
  RW,
}: Docker.ContainerInspectInfo["Mounts"][number]): boolean {
  return RW && (Type === "volume" ? Driver === "local" : Type === "bind" && !isHostPath(Source));
}

/** Parses the newline-delimited JSON event stream. */
class EventLines {
  readonly #emit: (event: EngineEvent) => void;
  readonly #decoder = new TextDecoder();
  #partialLine = "";

  constructor(onEvent: (event: EngineEvent) => void) {
    this.#emit = onEvent;
  }

  take(chunk: Uint8Array, fail: (error: unknown) => void): void {
    const lines = (this.#partialLine + this.#decoder.decode(chunk, { stream: true })).split("\n");
    this.#partialLine = lines.pop() ?? "";
    try {
      if (this.#partialLine.length > MAX_EVENT_BYTES)
        throw new Error(`an event is longer than ${MAX_EVENT_BYTES} bytes`);
      for (const line of lines) if (line.trim() !== "") this.#handleMessage(JSON.parse(line));
    } catch (error) {
      fail(error);
    }
  }

  #handleMessage(message: unknown): void {
    const actor = readMember(message, "Actor");
    const attributes = readMember(actor, "Attributes");
    const isNetwork = readMember(message, "Type") === "network";
    const id = isNetwork ? readString(attributes, "container") : readString(actor, "ID");
    if (id === undefined || id === "") return;
    const signal = readString(attributes, "signal");
    this.#emit({ id, action: readString(message, "Action") ?? "", ...(signal !== undefined && { signal }) });
  }
}

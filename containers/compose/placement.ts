import type { ComposeModel, ComposeService } from "./model.ts";

/** Bind mounts under these directories expose the host itself instead of sharing data between services. */
const HOST_PATHS = /^\/(?:$|(?:dev|etc|proc|run|sys|var\/run)(?:\/|$))/;

interface Mount {
  readonly source: string;
  readonly isWritable: boolean;
}

/** Returns a warning for each service setting that works only within one host. */
export function findPlacementLimits(model: ComposeModel): string[] {
  const services = Object.entries(model.services);
  return [...services.flatMap(([name, service]) => findServiceLimits(name, service)), ...findSharedStorage(model)];
}

function findServiceLimits(name: string, service: ComposeService): string[] {
  const warnings: string[] = [];
  const requireSameHost = (other: string, setting: string): void => {
    warnings.push(`service ${name} must run on the same host as ${other}, because it uses ${setting}`);
  };
  for (const setting of ["network_mode", "pid", "ipc"] as const) {
    const [, kind, target] = /^(service|container):(.+)$/.exec(service[setting] ?? "") ?? [];
    if (target !== undefined) requireSameHost(`${kind} ${target}`, setting);
  }
  for (const entry of service.volumes_from ?? []) {
    const [, kind = "service", target] = /^(?:(service|container):)?([^:]+)/.exec(entry) ?? [];
    requireSameHost(`${kind} ${target}`, "volumes_from");
  }
  const mode = service.network_mode;
  if (mode !== undefined && mode !== "none" && !/^(?:service|container):/.test(mode)) {
    warnings.push(
      `service ${name} joins no project network and has no short name, because it uses network_mode ${mode}`,
    );
  }
  if (Object.values(service.networks ?? {}).some((endpoint) => endpoint?.link_local_ips?.length)) {
    warnings.push(`the link_local_ips of service ${name} are reachable only on the service's host`);
  }
  if (listMounts(service).some(({ source }) => source.endsWith("/docker.sock"))) {
    warnings.push(`service ${name} mounts the Docker socket, which shows only the containers on the service's host`);
  }
  return warnings;
}

function findSharedStorage({ services, volumes }: ComposeModel): string[] {
  const mounts = Object.entries(services).flatMap(([name, service]) =>
    listMounts(service).map((mount) => ({ ...mount, name })),
  );
  return [...Map.groupBy(mounts, ({ source }) => source)].flatMap(([source, users]) => {
    const names = [...new Set(users.map(({ name }) => name))];
    if (names.length < 2 || !users.some(({ isWritable }) => isWritable) || HOST_PATHS.test(source)) return [];
    const { driver = "local", driver_opts: options } = volumes[source] ?? {};
    // A volume plugin or a server address, as for NFS, can provide the same data on every host.
    if (driver !== "local" || /\baddr=/.test(String(options?.["o"]))) return [];
    const storage = source.startsWith("/") ? source : `volume ${source}`;
    return [`services ${names.join(", ")} share ${storage} only if they run on the same host`];
  });
}

function listMounts({ volumes = [] }: ComposeService): Mount[] {
  return volumes.flatMap((mount) => {
    if (typeof mount !== "string") {
      return mount.source === undefined ? [] : [{ source: mount.source, isWritable: mount.read_only !== true }];
    }
    const [source = "", target, mode = ""] = mount.split(":");
    return target === undefined ? [] : [{ source, isWritable: !mode.split(",").includes("ro") }];
  });
}

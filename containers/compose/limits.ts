import { isHostPath } from "../../lib/host/path.ts";
import { formatList } from "../../lib/log.ts";
import type { ComposeModel, ComposeService } from "./model.ts";

interface Mount {
  readonly source: string;
  readonly isWritable: boolean;
}

/**
 * Returns a warning for each service setting that works only within one host. If `here` lists this host's services,
 * only the settings that this placement affects count.
 */
export function findPlacementLimits(model: ComposeModel, here?: readonly string[]): string[] {
  const services = Object.entries(model.services).filter(([name]) => here?.includes(name) ?? true);
  return [
    ...services.flatMap(([name, service]) => findServiceLimits(name, service, here)),
    ...findSharedStorage(model, here),
  ];
}

/** Lists the services and containers whose namespaces or volumes a service uses. */
export function listCompanions(service: ComposeService): { kind: string; target: string; setting: string }[] {
  const namespaces = (["network_mode", "pid", "ipc"] as const).flatMap((setting) => {
    const [, kind, target] = /^(service|container):(.+)$/.exec(service[setting] ?? "") ?? [];
    return kind === undefined || target === undefined ? [] : { kind, target, setting };
  });
  const volumes = (service.volumes_from ?? []).map((entry) => {
    const [, kind = "service", target = ""] = /^(?:(service|container):)?([^:]+)/.exec(entry) ?? [];
    return { kind, target, setting: "volumes_from" };
  });
  return [...namespaces, ...volumes];
}

/** Compose drops a link if the linked service has no container on this host. Only an alias is lost that way. */
export function listRemoteLinks({ links = [] }: ComposeService, here: readonly string[] = []): string[] {
  return links.filter((link) => link.includes(":") && !here.includes(link.replace(/:.*/, "")));
}

function findServiceLimits(name: string, service: ComposeService, here: readonly string[] | undefined): string[] {
  const warnings = listCompanions(service)
    .filter(({ kind, target }) => kind !== "service" || !here?.includes(target))
    .map(
      ({ kind, target, setting }) =>
        `service ${name} must run on the same host as ${kind} ${target}, because it uses ${setting}`,
    );
  if (listRemoteLinks(service, here).length > 0)
    warnings.push(
      `the override file repeats the links of service ${name}; run prepare again if you change them or rename the service`,
    );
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

function findSharedStorage({ services, volumes }: ComposeModel, here: readonly string[] | undefined): string[] {
  const mounts = Object.entries(services).flatMap(([name, service]) =>
    listMounts(service).map((mount) => ({ ...mount, name })),
  );
  const shared = [...Map.groupBy(mounts, ({ source }) => source)].flatMap(([source, users]) => {
    const names = [...new Set(users.map(({ name }) => name))];
    if (names.length < 2 || !users.some(({ isWritable }) => isWritable) || !isLocalStorage(source, volumes)) return [];
    const local = names.filter((name) => here?.includes(name));
    if (here !== undefined && (local.length === 0 || local.length === names.length)) return [];
    const storage = source.startsWith("/") ? source : `volume ${source}`;
    return [{ names: names.join(", "), storage }];
  });
  return [...Map.groupBy(shared, ({ names }) => names)].map(
    ([names, group]) =>
      `services ${names} share ${formatList(group.map(({ storage }) => storage))} only if they run on the same host`,
  );
}

/** Returns true if the service can write to a named volume or a directory of which each host has its own copy. */
export function hasLocalData({ services, volumes }: ComposeModel, service: string): boolean {
  return listMounts(services[service] ?? {}).some(
    ({ source, isWritable }) => isWritable && isLocalStorage(source, volumes),
  );
}

function isLocalStorage(source: string, volumes: ComposeModel["volumes"]): boolean {
  const { driver = "local", driver_opts: options } = volumes[source] ?? {};
  // A volume plugin or a server address, as for NFS, can provide the same data on every host.
  return !isHostPath(source) && driver === "local" && !/\baddr=/.test(String(options?.["o"]));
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

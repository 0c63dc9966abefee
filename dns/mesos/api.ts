import { redactPasswords } from "../../lib/clients/ensemble-url.ts";
import { tryOr } from "../../lib/error.ts";
import { type MesosDnsConfig, redactConfig } from "./config.ts";
import type { MesosRecord, MesosRecords, TaskRecords } from "./records.ts";

export interface ApiState {
  readonly config: MesosDnsConfig;
  /** Undefined until the first successful refresh. */
  readonly generated: MesosRecords | undefined;
  /** Serial of the SOA record. */
  readonly serial: number;
  readonly version: string;
}

export interface ApiRequest {
  readonly method: string;
  /** The URL path, still percent-encoded. */
  readonly path: string;
  /** The Accept header, or empty if absent. */
  readonly accept: string;
}

export interface ApiReply {
  readonly status: number;
  readonly type: "application/json" | "text/plain; charset=utf-8";
  readonly body: string;
}

/** Clients may use this URL to identify the service. */
const MESOS_DNS_URL = "https://github.com/mesosphere/mesos-dns";

/**
 * Implements the Mesos-DNS HTTP API (its http.md) without I/O. For an unknown name, the response is an array with
 * one object whose fields are empty.
 */
export class MesosDnsApi {
  readonly #state: () => ApiState;
  /** Records by type and lowercase name. Rebuilt when the records change. */
  #index: { readonly of: MesosRecords | undefined; readonly records: Map<string, MesosRecord[]> } | undefined;

  constructor(state: () => ApiState) {
    this.#state = state;
  }

  answer({ method, path, accept }: ApiRequest): ApiReply {
    const [, version, kind = "", name, rest, ...more] = path.split("/");
    if (version !== "v1" || more.length > 0) return NOT_FOUND;
    const ports = kind === "hosts" && rest === "ports";
    const resource =
      name === undefined ? this.#getResource(kind) : this.#getNamedResource(kind, decodePathSegment(name), rest);
    if (resource === undefined && !ports) return NOT_FOUND;
    if (method !== "GET") return buildTextReply(405, "405: Method Not Allowed");
    if (ports) return buildTextReply(501, "To be implemented...");
    if (!acceptsJson(accept)) return buildTextReply(406, "406: Not Acceptable");
    return { status: 200, type: "application/json", body: `${JSON.stringify(resource, undefined, 2)}\n` };
  }

  #getResource(kind: string): unknown {
    const { config, generated, serial, version } = this.#state();
    if (kind === "version") return { Service: "Mesos-DNS", URL: MESOS_DNS_URL, Version: version };
    if (kind === "config") return { ...redactConfig(config), Zk: redactPasswords(config.Zk) };
    if (!config.EnumerationOn) return undefined;
    if (kind === "enumerate") return buildEnumeration(generated?.tasks ?? []);
    return kind === "axfr" ? buildZoneTransfer(config, generated?.records ?? [], serial) : undefined;
  }

  #getNamedResource(kind: string, name: string, rest: string | undefined): unknown {
    if (rest !== undefined || name === "") return undefined;
    if (kind === "hosts") return this.#lookUpHosts(name);
    return kind === "services" ? this.#lookUpServices(name) : undefined;
  }

  #find(rtype: MesosRecord["rtype"], name: string): readonly MesosRecord[] {
    const { generated } = this.#state();
    if (this.#index === undefined || this.#index.of !== generated) {
      const records = Map.groupBy(generated?.records ?? [], (record) => `${record.rtype} ${record.name.toLowerCase()}`);
      this.#index = { of: generated, records };
    }
    return this.#index.records.get(`${rtype} ${name}`) ?? [];
  }

  #findAddresses(name: string): readonly MesosRecord[] {
    return [...this.#find("A", name), ...this.#find("AAAA", name)];
  }

  #lookUpHosts(requestedName: string): unknown {
    const name = normalizeName(requestedName);
    const found = this.#findAddresses(name).map(({ host }) => ({ host: name, ip: host }));
    return found.length > 0 ? found : [{ host: "", ip: "" }];
  }

  #lookUpServices(requestedName: string): unknown {
    const found = this.#find("SRV", normalizeName(requestedName)).flatMap(({ host: target }) => {
      const colon = target.lastIndexOf(":");
      const [host, port] = [target.slice(0, colon), target.slice(colon + 1)];
      const addresses = [this.#find("A", host)[0], this.#find("AAAA", host)[0]];
      return addresses.flatMap((address) =>
        address === undefined ? [] : [{ service: requestedName, host, ip: address.host, port }],
      );
    });
    return found.length > 0 ? found : [{ service: "", host: "", ip: "", port: "" }];
  }
}

/** Returns the lowercase, fully qualified name with `.*` removed. */
function normalizeName(requestedName: string): string {
  return `${requestedName.toLowerCase().replaceAll(".*", "").replace(/\.$/, "")}.`;
}

/** Percent-decodes a path segment. Returns malformed input unchanged. */
function decodePathSegment(text: string): string {
  return tryOr(() => decodeURIComponent(text), text);
}

function buildEnumeration(tasks: readonly TaskRecords[]): unknown {
  const byFramework = Map.groupBy(tasks, ({ framework }) => framework);
  const frameworks = [...byFramework].map(([name, frameworkTasks]) => ({
    tasks: frameworkTasks.map(({ name, id, records }) => ({ name, id, records })),
    name,
  }));
  return { frameworks };
}

function buildZoneTransfer(config: MesosDnsConfig, records: readonly MesosRecord[], serial: number): unknown {
  const groupByName = (rtype: MesosRecord["rtype"]): Record<string, string[]> => {
    const names = Map.groupBy(
      records.filter((record) => record.rtype === rtype),
      ({ name }) => name,
    );
    return Object.fromEntries([...names].map(([name, all]) => [name, all.map(({ host }) => host)]));
  };
  return {
    TTL: config.TTL,
    Serial: serial,
    RefreshSeconds: config.RefreshSeconds,
    Mname: config.SOAMname,
    Rname: config.SOARname,
    Domain: config.Domain,
    Records: { As: groupByName("A"), AAAAs: groupByName("AAAA"), SRVs: groupByName("SRV") },
  };
}

function acceptsJson(accept: string): boolean {
  return accept === "" || /(?:^|[\s,])(?:application\/(?:json|\*)|\*\/\*)/.test(accept);
}

const NOT_FOUND = buildTextReply(404, "404: Page Not Found");

function buildTextReply(status: number, body: string): ApiReply {
  return { status, type: "text/plain; charset=utf-8", body: `${body}\n` };
}

import { type DBus, DBusError } from "../../lib/clients/dbus.ts";
import type { DBusValue } from "../../lib/clients/dbus-message.ts";
import type { Entry } from "./firewalld-entry.ts";

const BUS_NAME = "org.fedoraproject.FirewallD1";
const PATH = "/org/fedoraproject/FirewallD1";
const CONFIG_PATH = `${PATH}/config`;
/** The arguments of `addZone`: a name, and the settings in the order of firewalld.dbus(5). */
const NEW_ZONE = "s(sssbsasa(ss)asba(ssss)asasasasa(ss)b)";
/** The types of the settings that a zone can have at runtime only. firewalld omits the empty ones. */
const RUNTIME_SETTINGS = {
  services: "as",
  ports: "a(ss)",
  source_ports: "a(ss)",
  protocols: "as",
  icmp_blocks: "as",
  forward_ports: "a(ssss)",
  interfaces: "as",
  sources: "as",
  rules_str: "as",
  masquerade: "b",
  forward: "b",
  icmp_block_inversion: "b",
} as const;

type ZoneSettings = ReadonlyMap<string, DBusValue>;

export interface NewZone {
  readonly name: string;
  readonly description: string;
  readonly target: string;
  readonly protocols: readonly string[];
  readonly richRules: readonly string[];
}

export interface Zones {
  /** Maps each interface name to its zone. */
  readonly of: ReadonlyMap<string, string>;
  /** The default zone, used for unassigned interfaces. */
  readonly fallback: string;
}

/** A minimal firewalld client (firewalld.dbus(5)). */
export class Firewalld {
  readonly #bus: DBus;

  constructor(bus: DBus) {
    this.#bus = bus;
  }

  /** Returns undefined if firewalld is not running. */
  async zones(): Promise<Zones | undefined> {
    try {
      const fallback = await this.#callRuntime("", "getDefaultZone");
      const active = await this.#callRuntime(".zone", "getActiveZones");
      const zoneByLink = (
        active as readonly (readonly [string, readonly (readonly [string, readonly string[]])[]])[]
      ).flatMap(([zone, members]) =>
        members.flatMap(([kind, names]) => (kind === "interfaces" ? names.map((link) => [link, zone] as const) : [])),
      );
      return { of: new Map(zoneByLink), fallback: String(fallback) };
    } catch (error) {
      if (error instanceof DBusError && error.isServiceMissing) return undefined;
      throw error;
    }
  }

  /** Creates a zone unless it exists. firewalld loads a new zone only in a reload. */
  async ensureZone({ name, description, target, protocols, richRules }: NewZone): Promise<boolean> {
    const isLoaded = (await this.#listZones()).includes(name);
    if (!((await this.#callConfig("getZoneNames")) as readonly string[]).includes(name)) {
      const settings = [
        "",
        name,
        description,
        false,
        target,
        [],
        [],
        [],
        false,
        [],
        [],
        [],
        richRules,
        protocols,
        [],
        false,
      ];
      await this.#call(CONFIG_PATH, ".config", "addZone", [name, settings], NEW_ZONE);
    }
    if (!isLoaded) await this.#reload();
    return !isLoaded;
  }

  /** Removes a zone from the permanent configuration, if present. */
  removeZone(name: string): Promise<void> {
    return ignoreMissing(() => this.#callPermanent(name, "remove"));
  }

  /**
   * Returns true if the runtime configuration has the entry. An interface counts as present in any zone, because the
   * operator may have moved it.
   */
  async hasRuntime(entry: Entry, links: Zones["of"]): Promise<boolean> {
    if (entry.kind === "Interface") return links.has(entry.values[0]);
    return (await this.#callRuntime(".zone", `query${entry.kind}`, entry.zone, ...entry.values)) === true;
  }

  /** Also moves an interface from another zone. */
  async addRuntime({ zone, kind, values }: Entry): Promise<void> {
    if (kind === "Interface") await this.#callRuntime(".zone", "changeZoneOfInterface", zone, ...values);
    else await this.#callRuntime(".zone", `add${kind}`, zone, ...values, 0);
  }

  /** Returns true if the permanent configuration has the entry. */
  async hasPermanent(entry: Entry): Promise<boolean> {
    if (entry.kind === "Interface") return (await this.#callConfig("getZoneOfInterface", entry.values[0])) !== "";
    return (await this.#callPermanent(entry.zone, `query${entry.kind}`, ...entry.values)) === true;
  }

  async addPermanent({ zone, kind, values }: Entry): Promise<void> {
    await this.#callPermanent(zone, `add${kind}`, ...values);
  }

  removeRuntime({ zone, kind, values }: Entry): Promise<void> {
    return ignoreMissing(() => this.#callRuntime(".zone", `remove${kind}`, zone, ...values));
  }

  removePermanent({ zone, kind, values }: Entry): Promise<void> {
    return ignoreMissing(() => this.#callPermanent(zone, `remove${kind}`, ...values));
  }

  /**
   * Reloads, and gives each zone its previous runtime settings again. A plain reload would discard the rules of other
   * programs, such as Podman's subnets and fail2ban's bans, and would activate the operator's unloaded changes.
   */
  async #reload(): Promise<void> {
    // After a reload with an invalid file, firewalld would fall back to its stock configuration.
    await this.#callRuntime("", "checkPermanentConfig");
    const before = await this.#readRuntimeSettings();
    await this.#callRuntime("", "reload");
    for (const [zone, settings] of await this.#readRuntimeSettings()) {
      const previous = before.get(zone) ?? settings;
      const changes = Object.entries(RUNTIME_SETTINGS).flatMap(([key, type]) => {
        const [wanted, found] = [previous, settings].map((each) => each.get(key) ?? (type === "b" ? false : []));
        return Bun.deepEquals(wanted, found) ? [] : [[key, [type, wanted ?? []]]];
      });
      if (changes.length > 0) await this.#call(PATH, ".zone", "setZoneSettings2", [zone, changes], "sa{sv}");
    }
  }

  /** Returns nothing before firewalld 0.9, which lacks the method. */
  async #readRuntimeSettings(): Promise<Map<string, ZoneSettings>> {
    const zones = new Map<string, ZoneSettings>();
    try {
      for (const zone of await this.#listZones())
        zones.set(zone, new Map((await this.#callRuntime(".zone", "getZoneSettings2", zone)) as [string, DBusValue][]));
    } catch (error) {
      if (!(error instanceof DBusError && error.errorName.endsWith(".UnknownMethod"))) throw error;
    }
    return zones;
  }

  async #listZones(): Promise<readonly string[]> {
    return (await this.#callRuntime(".zone", "getZones")) as readonly string[];
  }

  #callRuntime(part: string, member: string, ...values: (string | number)[]): Promise<DBusValue | undefined> {
    return this.#call(PATH, part, member, values);
  }

  #callConfig(member: string, ...values: string[]): Promise<DBusValue | undefined> {
    return this.#call(CONFIG_PATH, ".config", member, values);
  }

  async #callPermanent(zone: string, member: string, ...values: string[]): Promise<DBusValue | undefined> {
    const path = await this.#callConfig("getZoneByName", zone);
    return this.#call(String(path), ".config.zone", member, values);
  }

  async #call(
    path: string,
    part: string,
    member: string,
    values: readonly DBusValue[],
    signature?: string,
  ): Promise<DBusValue | undefined> {
    const [value] = await this.#bus.call({
      destination: BUS_NAME,
      path,
      interface: `${BUS_NAME}${part}`,
      member,
      arguments: values,
      ...(signature !== undefined && { signature }),
    });
    return value;
  }
}

async function ignoreMissing(removal: () => Promise<unknown>): Promise<void> {
  try {
    await removal();
  } catch (error) {
    if (error instanceof DBusError && /^(?:NOT_ENABLED|UNKNOWN_INTERFACE|INVALID_ZONE)/.test(error.message)) return;
    throw error;
  }
}

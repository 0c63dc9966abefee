import type { Key } from "../../agent/config/schema.ts";
import type { JoinResponse } from "../../cluster/join/protocol.ts";
import { isObsoleteDefault } from "../../history/retired-settings.ts";
import { SCHEMA } from "../features.ts";
import type { Settings } from "./settings-file.ts";

const SWITCH = /^(?:on|off)$/;

/**
 * The entries of `join_defaults` that a new host applies. The patterns keep a member from choosing a file for the host
 * to overwrite, or a server to which the host would send its Mesos or Nomad credentials.
 */
const ALLOWED: ReadonlyMap<string, RegExp> = new Map<Key, RegExp>([
  ["docker", SWITCH],
  ["docker_tasks", SWITCH],
  ["dns_resolv_conf", /^\/etc\/resolv\.conf$/],
  ["mesos_agent", /^https?:\/\/\{address\}:[1-9]\d{0,4}$/],
  ["nomad_address", /^http:\/\/127\.0\.0\.1:4646$/],
]);

/** Returns the value of `join_defaults` that passes these settings to new hosts. */
export function formatJoinDefaults(settings: Settings): string {
  return Object.entries(settings)
    .map(([key, value]) => `${key}=${value}`)
    .join(",");
}

/**
 * Returns the settings that a value of `join_defaults` stands for. They include `join_defaults` itself, so that any
 * member can admit the next host. Other entries are reported and skipped, because a newer release may have added them.
 */
export function parseJoinDefaults(text: string, warn: (message: string) => void): Settings {
  if (text === "") return {};
  const entries = text.split(",").flatMap((entry) => {
    const [key = "", value = ""] = entry.split(/=(.*)/);
    if (ALLOWED.get(key)?.test(value) === true) return [[key, SCHEMA[key as Key].accept(value)]];
    if (!isObsoleteDefault(entry))
      warn(`skipped ${entry} in the cluster's join_defaults: this release does not accept it from another node`);
    return [];
  });
  const passed = text.split(",").filter((entry) => !isObsoleteDefault(entry));
  return { ...Object.fromEntries(entries), ...(passed.length > 0 && { join_defaults: passed.join(",") }) };
}

/** Returns the settings that a member recommends. */
export function readOfferedDefaults({ settings }: JoinResponse, warn: (message: string) => void): Settings {
  const text = SCHEMA.join_defaults.accept(settings["join_defaults"] ?? "");
  if (text === undefined) warn(`skipped the cluster's join_defaults, which is not a ${SCHEMA.join_defaults.type}`);
  return parseJoinDefaults(text ?? "", warn);
}

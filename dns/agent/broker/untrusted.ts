import { messageOf } from "../../../lib/error.ts";
import { asRecord } from "../../../lib/formats/object.ts";
import { integer, oneOf, text } from "../../../lib/formats/shape.ts";
import type { Fields } from "../../../lib/log.ts";
import { type Endpoint, tryParseUpstream } from "../../endpoint.ts";
import type { LogEntry } from "../../process/channel.ts";
import { type TableName, UPDATES_PER_BATCH, type Update } from "../../process/tables.ts";
import type { Transport } from "../../respond.ts";
import type { SandboxAccess } from "../../sandbox/access.ts";
import type { BrokerReply } from "./client.ts";

// A packet may have compromised the DNS process. This file checks each of its messages on which the broker acts.

const parseTransport = oneOf("udp", "tcp");
const parseSandboxId = integer(1, Number.MAX_SAFE_INTEGER);
const parseLevel = oneOf("debug", "info", "warn", "error");
const parseText = text(200);
const MAX_LOG_FIELDS = 16;
const MAX_FIELD_LENGTH = 2000;
/** The logger sets the excluded keys itself. */
const FIELD_NAME = /^(?!(?:time|level|component|event)$)\w{1,64}$/;
/** The other tables name namespaces, files and processes, so the broker saves its own copy of them. */
const NAME_TABLES: readonly TableName[] = ["endpoints", "records", "zones"];

/** The objects that the agent has assigned to the DNS process. */
export interface Grants {
  readonly listEndpoints: () => Iterable<string>;
  /** Returns a socket that is bound to a granted endpoint. The caller closes the descriptor. */
  readonly listen: (transport: Transport, endpoint: Endpoint) => number;
  /** Throws unless the container is attached. */
  readonly accessSandbox: (id: number) => SandboxAccess;
  readonly shutDown: () => void;
}

/** Executes a `BrokerRequest`. The caller closes the reply's descriptor. Never throws. */
export function executeRequest(json: string, grants: Grants): BrokerReply {
  try {
    const { action, endpoint, sandbox, transport } = asRecord(JSON.parse(json));
    const access = (): SandboxAccess => grants.accessSandbox(parseSandboxId(sandbox, "sandbox"));
    switch (action) {
      case "listen": {
        const granted = requireGranted(parseText(endpoint, "endpoint"), grants);
        return { descriptor: grants.listen(parseTransport(transport, "transport"), granted) };
      }
      case "takeListener":
      case "connectRelay":
        return { descriptor: access()[action](parseTransport(transport, "transport")) };
      case "listOtherSubnets":
      case "listAwaitedServers":
        return { list: access()[action]() };
      case "shutDown":
        grants.shutDown();
        return {};
      default:
        return { error: "unknown action" };
    }
  } catch (error) {
    return { error: messageOf(error).slice(0, MAX_FIELD_LENGTH) };
  }
}

/** A wildcard endpoint covers all addresses of its family, because the server also binds each of them. */
function requireGranted(endpoint: string, grants: Grants): Endpoint {
  const wanted = tryParseUpstream(endpoint);
  for (const { ip, port } of [...grants.listEndpoints()].flatMap((each) => tryParseUpstream(each) ?? []))
    if (port === wanted?.port && ip.family === wanted.ip.family && [0n, wanted.ip.value].includes(ip.value))
      return wanted;
  throw new Error(`${endpoint} is not a configured DNS endpoint`);
}

/** Returns a bounded entry. Throws if the level or the event is malformed. */
export function parseLogEntry(entry: unknown): LogEntry {
  const { level, event, fields } = asRecord(entry);
  const named = Object.entries(asRecord(fields)).filter(([name]) => FIELD_NAME.test(name));
  return {
    level: parseLevel(level, "level"),
    event: parseText(event, "event"),
    fields: Object.fromEntries(named.slice(0, MAX_LOG_FIELDS).map(([name, value]) => [name, limitField(value)])),
  };
}

function limitField(value: unknown): Fields[string] {
  if (value === null || typeof value === "number" || typeof value === "boolean") return value;
  const json = typeof value === "string" ? value : JSON.stringify(value);
  return Array.isArray(value) && json.length <= MAX_FIELD_LENGTH ? value.map(String) : json.slice(0, MAX_FIELD_LENGTH);
}

/** Returns the updates of a batch that affect only the answers to queries. Throws if it is not a batch. */
export function selectNameUpdates(batch: unknown): Update[] {
  if (!Array.isArray(batch) || batch.length > UPDATES_PER_BATCH)
    throw new Error("the DNS process sent an invalid batch");
  return batch.filter((update) => NAME_TABLES.includes(update?.table) && typeof update.key === "string");
}

import { formatIp, tryParseIp } from "../lib/address.ts";
import { FREE_SLOT } from "./config.ts";
import { parseSlotName, type Slot } from "./slots.ts";

// Parsers for HAProxy's server state and statistics. They look up columns by name, because new versions add columns.

/** A slot as HAProxy reports it. The weight is 0 if the slot is disabled. */
export interface SlotState extends Slot {
  /** HAProxy sends the enabled server no traffic, because it failed a check or has not passed one yet. */
  readonly isDown: boolean;
  /** The enabled server passed its last check. */
  readonly hasPassed: boolean;
}

export interface GroupState {
  readonly slots: readonly (SlotState | undefined)[];
  /** True if HAProxy runs health checks for the group. */
  readonly isChecked: boolean;
  /** The indexes of the slots whose health checks another program has disabled. */
  readonly suspended: readonly number[];
}

/** A backend's slot groups, keyed by group name. */
export type BackendState = ReadonlyMap<string, GroupState>;

type Row = (column: string) => string;

/** The `srv_admin_state` flags for all kinds of maintenance and draining. */
const DISABLED = 0x7b;
/** `srv_check_state` flags. */
const CHECK_CONFIGURED = 0x02;
const CHECK_ENABLED = 0x04;
/** The `srv_op_state` of a server that is down. */
const STOPPED = "0";
/** The `srv_check_result` of a passed check. */
const PASSED = "3";

/** Parses `show servers state`. */
export function parseServerStates(text: string): Map<string, BackendState> {
  type Group = { slots: (SlotState | undefined)[]; isChecked: boolean; suspended: number[] };
  const backends = new Map<string, Map<string, Group>>();
  for (const field of parseTable(text, (line) => line.split(" "))) {
    const { group: name, index } = parseSlotName(field("be_name"), field("srv_name")) ?? {};
    if (name === undefined || index === undefined) continue;
    const groups = backends.get(field("be_name")) ?? new Map<string, Group>();
    const flags = Number(field("srv_check_state"));
    const group = groups.get(name) ?? { slots: [], isChecked: (flags & CHECK_CONFIGURED) !== 0, suspended: [] };
    group.slots[index] = parseSlot(field, group.isChecked);
    if (group.isChecked && (flags & CHECK_ENABLED) === 0) group.suspended.push(index);
    backends.set(field("be_name"), groups.set(name, group));
  }
  return backends;
}

function parseSlot(field: Row, isChecked: boolean): SlotState | undefined {
  const address = tryParseIp(field("srv_addr"));
  const [ip, port] = [address === undefined ? "" : formatIp(address), Number(field("srv_port"))];
  const isEnabled = (Number(field("srv_admin_state")) & DISABLED) === 0;
  if (ip === "" || (ip === FREE_SLOT.ip && port === FREE_SLOT.port && !isEnabled)) return undefined;
  const isDown = isEnabled && field("srv_op_state") === STOPPED;
  const checkPort = Number(field("srv_check_port"));
  return {
    ip,
    port,
    weight: isEnabled ? Number(field("srv_uweight")) : 0,
    ...(checkPort > 0 && { checkPort }),
    isDown,
    hasPassed: isChecked && isEnabled && !isDown && field("srv_check_result") === PASSED,
  };
}

/** Parses the CSV output of `show stat`. */
export function parseStatistics(text: string): Row[] {
  return parseTable(text, splitCsv);
}

/** Every field ends with a comma. A row has about 200 fields, and few rows have quotes. */
function splitCsv(line: string): string[] {
  if (!line.includes('"')) return line.split(",").slice(0, -1);
  return Array.from(line.matchAll(/(?:"((?:[^"]|"")*)"|([^,]*)),/g), ([, quoted, plain]) => quoted ?? plain ?? "");
}

export interface ResponseCounts {
  readonly requests: number;
  /** Responses with a 5xx status, including those that HAProxy generated. */
  readonly errors: number;
}

const STATUS_CLASSES = ["1xx", "2xx", "3xx", "4xx", "5xx", "other"];

/** Returns the number of HTTP responses of each proxy in `show stat`. */
export function parseResponseCounts(text: string): [string, ResponseCounts][] {
  return parseStatistics(text).map((field) => {
    const count = (status: string): number => Number(field(`hrsp_${status}`)) || 0;
    const requests = STATUS_CLASSES.reduce((sum, status) => sum + count(status), 0);
    return [field("pxname"), { requests, errors: count("5xx") }];
  });
}

/** Describes the last check of each server in `show stat`, keyed by `backend/server`. Omits unchecked servers. */
export function parseCheckResults(text: string): Map<string, string> {
  const entries = parseStatistics(text).flatMap((field) => {
    // An asterisk marks a check in progress.
    const status = field("check_status").replace("* ", "");
    if (["", "INI", "UNK"].includes(status)) return [];
    // The detail can contain the task's response, so it is untrusted.
    const detail = field("last_chk")
      .replace(/[^ -~]/g, "?")
      .slice(0, 100);
    const code = field("check_code");
    const description = /^L7(?:STS|OK)/.test(status) && code !== "" ? `HTTP status ${code}` : field("check_desc");
    const result = detail === "" || status.startsWith("L7STS") ? description : `${description}: ${detail}`;
    return [[`${field("pxname")}/${field("svname")}`, `${result} (${status})`] as const];
  });
  return new Map(entries);
}

/** Parses rows that follow a header line starting with `# `. */
function parseTable(text: string, split: (line: string) => string[]): Row[] {
  const rows: Row[] = [];
  let columns = new Map<string, number>();
  for (const line of text.split("\n")) {
    if (line.startsWith("# ")) {
      columns = new Map(split(line.slice(2)).map((name, index) => [name, index]));
      continue;
    }
    const [fields, header] = [split(line), columns];
    if (header.size > 0 && fields.length >= header.size) rows.push((name) => fields[header.get(name) ?? -1] ?? "");
  }
  return rows;
}

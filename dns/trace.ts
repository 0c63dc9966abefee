import type { NodeFact } from "../facts/fact.ts";
import { discoveryName, type RegisteredTask } from "../inventory/task.ts";
import { dcosLabel } from "../lib/dcos/label.ts";
import { type Alias, answer, findAlias } from "./answer.ts";
import { FLAG } from "./codes.ts";
import { type Name, replaceSuffix } from "./name.ts";
import { NAMING_RULES, type NamingRule, type Subject } from "./naming.ts";
import { type DnsRecord, formatRecordData } from "./record.ts";
import type { Reply } from "./reply.ts";
import { reverseName } from "./reverse.ts";
import type { ZoneLookup } from "./zones.ts";

/** A naming rule input and the fact that it came from, if any. */
export interface RecordSource {
  readonly subject: Subject;
  readonly fact: RegisteredTask | NodeFact | undefined;
}

/** The naming rule and input that produced a record. */
export interface Origin {
  readonly rule: string;
  readonly form: string;
  readonly source: RecordSource;
}

/** An answer record and its origins. */
export interface TracedRecord {
  readonly record: DnsRecord;
  /** Limited to {@link MAX_ORIGINS} entries. */
  readonly origins: readonly Origin[];
  /** Total number of origins. Instances of a task can share a record. */
  readonly originCount: number;
}

/** The result of tracing a name to its facts. */
export interface NameTrace {
  /** The query name after applying domain aliases. */
  readonly name: Name;
  readonly alias: Alias | undefined;
  /** The local zone, or undefined for an external name. */
  readonly zone: Name | undefined;
  /** The local response, or undefined for an external name. */
  readonly reply: Reply | undefined;
  readonly records: readonly TracedRecord[];
}

export interface TraceOptions {
  readonly zones: ZoneLookup;
  readonly aliases: readonly Alias[];
  /** All inputs to the naming rules. */
  readonly sources: Iterable<RecordSource>;
}

/** Maximum number of origins listed per record. */
const MAX_ORIGINS = 10;

/** Resolves a name in the local zones and finds each record's origins. Scans every task. */
export function traceName(queryName: Name, type: number, { zones, aliases, sources }: TraceOptions): NameTrace {
  const alias = findAlias(queryName, aliases);
  const name = alias === undefined ? queryName : replaceSuffix(queryName, alias.from, alias.to);
  const query = { id: 0, flags: FLAG.RD, name, type, question: new Uint8Array(0), edns: undefined };
  const reply = answer(query, zones, { aliases: [], overUdp: false });
  const records = reply?.answers ?? [];
  return { name, alias, zone: zones.zoneOf(name)?.name, reply, records: findOrigins(records, sources) };
}

function findOrigins(records: readonly DnsRecord[], sources: Iterable<RecordSource>): TracedRecord[] {
  if (records.length === 0) return [];
  const found = new Map(records.map((record) => [recordKey(record), new OriginCollector(record)]));
  const names = new Set(records.map(({ name }) => name));
  for (const source of sources) {
    if (!mayGenerate(source.subject, names)) continue;
    for (const rule of NAMING_RULES) {
      if (rule.kind !== source.subject.kind) continue;
      for (const key of new Set(rule.records(source.subject).map(recordKey))) found.get(key)?.add(rule, source);
    }
  }
  return [...found.values()];
}

class OriginCollector implements TracedRecord {
  readonly record: DnsRecord;
  readonly origins: Origin[] = [];
  originCount = 0;

  constructor(record: DnsRecord) {
    this.record = record;
  }

  add({ id: rule, form }: NamingRule, source: RecordSource): void {
    this.originCount++;
    if (this.origins.length < MAX_ORIGINS) this.origins.push({ rule, form, source });
  }
}

/** Cheaply rules out unrelated tasks, because generating the records of every task is slow. */
function mayGenerate(subject: Subject, names: ReadonlySet<Name>): boolean {
  if (subject.kind !== "task") return true;
  const { task } = subject;
  const labelPrefix = dcosLabel(discoveryName(task)).slice(0, 16);
  return (
    names.values().some((name) => name.includes(labelPrefix)) ||
    task.addresses.some(({ address }) => names.has(reverseName(address)))
  );
}

function recordKey({ name, data }: DnsRecord): string {
  return `${name} ${data.type} ${formatRecordData(data)}`;
}

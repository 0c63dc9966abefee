import { queryAgent } from "../../agent/cli/api-option.ts";
import { fetchWorkloads } from "../../agent/cli/workloads.ts";
import { isKey } from "../../agent/config/schema.ts";
import type { App } from "../../agent/feature.ts";
import { formatInstance, formatService, shortenId } from "../../inventory/workload.ts";
import { NetError } from "../../lib/error.ts";
import type { PolicyListBody } from "../../policy/api/policies.ts";
import { KEYS, SCHEMA } from "../features.ts";

export interface Candidate {
  readonly word: string;
  readonly doc?: string;
}

/** The command's earlier arguments, and the start of the current word. */
export interface Input {
  readonly operands: readonly string[];
  readonly typed: string;
}

type Source = (app: App, input: Input) => Promise<readonly Candidate[]> | readonly Candidate[];

/** Each pattern matches a command's path, followed by one of its options or by the name of an argument. */
const SOURCES: readonly (readonly [RegExp, Source])[] = [
  [/^config set (key|value)$/, listAssignments],
  [/^config (get|explain|unset) keys?$/, listSettings],
  // The nodes of these commands are in a lab or in a nodes file.
  [/^(lab|agent|overlay|dns) .*node$/, () => []],
  [/ (--)?node$|^node forget id$/, fromList<{ hostname: string }>("/v1/nodes", ({ hostname }) => hostname)],
  [/ --network$|^network (?!create)\w+ name$/, fromList<{ name: string }>("/v1/networks", ({ name }) => name)],
  [/^pool \S+ name$/, fromList<{ name: string }>("/v1/pools", ({ name }) => name)],
  [/^(vip show|trace vip) name$| --vip$/, fromList<{ vip: string }>("/v1/vips", ({ vip }) => vip.split(":")[0] ?? "")],
  [/^policy (show|rm) name$| --policy$/, listPolicies],
  [/^(ps|inspect) name$|^(trace|ping) destination$|^policy check (from|to)$/, listWorkloads],
  [/^(?!lab ).* (--from|--service|--task|task)$/, listWorkloads],
];

/** Lists the values for one option or argument. Without a working agent, there are no names of cluster objects. */
export async function listNames(app: App, place: string, input: Input): Promise<readonly Candidate[]> {
  try {
    return (await SOURCES.find(([pattern]) => pattern.test(place))?.[1](app, input)) ?? [];
  } catch (error) {
    if (error instanceof NetError) return [];
    throw error;
  }
}

function fromList<Entry>(path: string, nameOf: (entry: Entry) => string): Source {
  return async (app) => ((await queryAgent(app, {}, path)) as Entry[]).map((entry) => ({ word: nameOf(entry) }));
}

function listSettings(): Candidate[] {
  return KEYS.map((key) => ({ word: key, doc: SCHEMA[key].doc }));
}

/** `config set` takes both `KEY VALUE` and `KEY=VALUE`. */
function listAssignments(_: App, { operands, typed }: Input): Candidate[] {
  const listChoices = (key: string, prefix: string): Candidate[] =>
    isKey(SCHEMA, key) ? (SCHEMA[key].choices ?? []).map((choice) => ({ word: prefix + choice })) : [];
  const pending = operands.reduce((key, word) => (key === "" && !word.includes("=") ? word : ""), "");
  if (pending !== "") return listChoices(pending, "");
  const [, key] = /^(\w+)=/.exec(typed) ?? [];
  return key === undefined ? listSettings() : listChoices(key, `${key}=`);
}

async function listPolicies(app: App): Promise<Candidate[]> {
  const { policies } = (await queryAgent(app, {}, "/v1/policies")) as PolicyListBody;
  return policies.map(({ document }) => ({ word: document.name }));
}

async function listWorkloads(app: App, { typed }: Input): Promise<Candidate[]> {
  const workloads = await fetchWorkloads(app, {}, "/v1/workloads", {});
  // Most instances start with their service's name, so they would stop the shell from completing a service.
  const services = workloads.map(formatService).filter((name) => name.startsWith(typed));
  if (services.length > 0) return services.map((word) => ({ word }));
  // Containers on different nodes can have one name.
  return [...Map.groupBy(workloads, ({ instance }) => shortenId(instance))].flatMap(([word, namesakes]) =>
    namesakes.length === 1 ? { word } : namesakes.map((each) => ({ word: formatInstance(each) })),
  );
}

import { queryAgent } from "../../agent/cli/api-option.ts";
import { fetchWorkloads } from "../../agent/cli/workloads.ts";
import { isKey } from "../../agent/config/schema.ts";
import type { App } from "../../agent/feature.ts";
import { formatService } from "../../inventory/workload.ts";
import { NetError } from "../../lib/error.ts";
import type { PolicyListBody } from "../../policy/api/policies.ts";
import { KEYS, SCHEMA } from "../features.ts";

export interface Candidate {
  readonly word: string;
  readonly doc?: string;
}

type Source = (app: App, operands: readonly string[]) => Promise<readonly Candidate[]> | readonly Candidate[];

/** Each pattern matches a command's path, followed by one of its options or by the name of an argument. */
const SOURCES: readonly (readonly [RegExp, Source])[] = [
  [/^config (get|explain|set|unset) keys?$/, listSettings],
  [/^config set value$/, listSettingValues],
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
export async function listNames(app: App, place: string, operands: readonly string[]): Promise<readonly Candidate[]> {
  try {
    return (await SOURCES.find(([pattern]) => pattern.test(place))?.[1](app, operands)) ?? [];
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

/** The operands of `config set` alternate between keys and values. */
function listSettingValues(_: App, operands: readonly string[]): Candidate[] {
  const key = operands.at(-1) ?? "";
  if (operands.length % 2 === 0) return listSettings();
  return isKey(SCHEMA, key) ? (SCHEMA[key].choices ?? []).map((choice) => ({ word: String(choice) })) : [];
}

async function listPolicies(app: App): Promise<Candidate[]> {
  const { policies } = (await queryAgent(app, {}, "/v1/policies")) as PolicyListBody;
  return policies.map(({ document }) => ({ word: document.name }));
}

async function listWorkloads(app: App): Promise<Candidate[]> {
  return (await fetchWorkloads(app, {}, "/v1/workloads", {})).map((workload) => ({ word: formatService(workload) }));
}

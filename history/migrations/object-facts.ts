import * as v from "valibot";
import { definitionPath, formatDefinitionFile, loadDefinitionFile } from "../../cluster/definition/file.ts";
import { drainKind } from "../../cluster/definition/kinds/drain.ts";
import { poolKind } from "../../cluster/definition/kinds/pool.ts";
import { anonymousRecord, encodeRecord, listChanges, withChanges } from "../../cluster/definition/record.ts";
import type { RecordSet } from "../../cluster/definition/record-set.ts";
import { readSavedId } from "../../cluster/membership/identity.ts";
import { loadPreviousState } from "../../cluster/saved/snapshot-writer.ts";
import { snapshotPath, staticSnapshotPath } from "../../cluster/state-paths.ts";
import type { NodeState } from "../../gossip/state.ts";
import { tryOr } from "../../lib/error.ts";
import { readArray } from "../../lib/formats/lenient-json.ts";
import { asRecord } from "../../lib/formats/object.ts";
import { type FileEdit, planEdit } from "../journal.ts";
import type { MigrationHost } from "./host.ts";

// Up to release 0.5.0, pools and drains were also facts. In the first releases, they were only facts.

type OwnerLog = NodeState["logs"][number];

/** Rewrites the definition files with one record for each object, including the objects that are only facts. */
export function planOneRecord({ files, settings, log }: MigrationHost): FileEdit[] {
  const { state_dir: stateDir } = settings.config;
  const plan = (dir: string, snapshot: string, findSelf: (state: NodeState) => string | undefined): FileEdit[] => {
    const file = loadDefinitionFile(files, dir);
    // The agent preserves a damaged file, and converts its readable records itself.
    if (file.damage !== undefined) return [];
    const state = loadPreviousState(files, snapshot, log);
    if (state !== undefined) {
      addPoolFacts(file.records, state);
      addDrainFacts(file.records, state, findSelf(state));
    }
    return file.records.size === 0 ? [] : planEdit(files, definitionPath(dir), formatDefinitionFile(file));
  };
  return [
    ...plan(stateDir, snapshotPath(stateDir), () => readSavedId(files, stateDir)),
    ...plan(`${stateDir}/static`, staticSnapshotPath(stateDir), ({ logs }) => logs[0]?.owner),
  ];
}

/** Adds the pools that are newer than their records. Every node derives the same records. */
export function addPoolFacts(records: RecordSet, { logs }: Pick<NodeState, "logs">): void {
  // The lower node ID breaks a tie.
  for (const body of logs
    .toSorted((a, b) => (a.owner < b.owner ? -1 : 1))
    .flatMap((each) => readBodies(each, "pool/"))) {
    const { success, output: pool } = v.safeParse(poolKind.schema, body);
    const stored = records.record(poolKind, String(body["name"]));
    if (!success || pool.at <= (stored?.version ?? -1)) continue;
    const record = { ...anonymousRecord(poolKind, String(body["name"]), pool), version: pool.at };
    records.add(encodeRecord(withChanges(record, listChanges(stored))));
  }
}

function addDrainFacts(records: RecordSet, { logs }: NodeState, self: string | undefined): void {
  const recorded = [...records.list(drainKind)];
  for (const each of logs) {
    const { owner } = each;
    // A node also published the drains of forgotten nodes.
    const foreign = recorded.flatMap(([key, { drains }]) => (key === owner ? [] : drains));
    const drains = readBodies(each, "drain/").filter(
      (body) => !foreign.some(({ id, since }) => id === body["id"] && since === body["since"]),
    );
    const { success, output: value } = v.safeParse(drainKind.schema, { drains });
    if (!success) continue;
    const stored = records.record(drainKind, owner);
    const record = withChanges(anonymousRecord(drainKind, owner, value), listChanges(stored));
    // The owner's own list must replace any outdated copy that another node derives from its snapshot.
    if (owner === self && keptDrainsOnlyAsFacts(each))
      records.add(encodeRecord({ ...record, version: records.maxVersion + 1, author: owner }));
    else if (stored === undefined && drains.length > 0) records.add(encodeRecord(record));
  }
}

function keptDrainsOnlyAsFacts(log: OwnerLog): boolean {
  const [node] = readBodies(log, "node/");
  return node !== undefined && node["protocol"] === undefined && !readArray(node, "features").includes("stored-drains");
}

function readBodies({ entries }: OwnerLog, prefix: string): Readonly<Record<string, unknown>>[] {
  return entries.flatMap(({ key, value }) =>
    key.startsWith(prefix) && value !== undefined
      ? tryOr(() => [asRecord(JSON.parse(new TextDecoder().decode(value)).body)], [])
      : [],
  );
}

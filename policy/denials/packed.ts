import { LIMIT } from "../../facts/limit.ts";
import { restoreProject } from "../../history/previous-release/traffic.ts";
import {
  flag,
  integer,
  ipText,
  list,
  maybe,
  object,
  oneOf,
  type Parser,
  readField,
  ShapeError,
  text,
  textRecord,
} from "../../lib/formats/shape.ts";
import { forEachSliced } from "../../lib/scheduling/time-slice.ts";
import { POLICY_LIMIT } from "../fields.ts";
import type { Origin } from "../model.ts";
import { type Denial, type Party, partyKey, type WorkloadParty } from "./denial.ts";

/** Denials as nodes send and store them. Each party is listed once, because its labels are most of the size. */
export interface PackedDenials {
  readonly parties: readonly Party[];
  readonly denials: readonly PackedDenial[];
}

type PackedDenial = Omit<Denial, "client" | "server"> & { readonly client: number; readonly server: number };

/** Packs the first denials that fit into about `maxBytes` of JSON. */
export async function packDenials(all: readonly Denial[], maxBytes: number): Promise<PackedDenials> {
  const parties: Party[] = [];
  const indexes = new Map<string, number>();
  const denials: PackedDenial[] = [];
  let bytes = 0;
  const indexOf = (party: Party): number => {
    const index = indexes.get(partyKey(party)) ?? parties.length;
    if (index < parties.length) return index;
    indexes.set(partyKey(party), parties.push(party) - 1);
    bytes += Buffer.byteLength(JSON.stringify(party));
    return index;
  };
  await forEachSliced(all, (denial) => {
    if (bytes >= maxBytes) return;
    const packed = { ...denial, client: indexOf(denial.client), server: indexOf(denial.server) };
    bytes += Buffer.byteLength(JSON.stringify(packed));
    denials.push(packed);
  });
  return { parties, denials };
}

const MAX_ENTRIES = 100_000;
const name = text(LIMIT.text, 0);
const natural = integer(0, Number.MAX_SAFE_INTEGER);

const workloadParty = object<WorkloadParty>({
  kind: oneOf("task", "container", "attachment"),
  service: maybe(name),
  serviceGroup: maybe(name),
  wasCni: maybe(flag),
  framework: name,
  name,
  network: maybe(name),
  groups: list(name, MAX_ENTRIES),
  labels: textRecord(name, MAX_ENTRIES),
  origin: maybe(object<Origin>({ runtime: name, name, imageLabels: maybe(textRecord(name, MAX_ENTRIES)) })),
});
const nodeParty = object<Party & { kind: "node" }>({ kind: oneOf("node"), node: name, name });
const addressParty = object<{ kind: "external" | "unknown"; address: string }>({
  kind: oneOf("external", "unknown"),
  address: ipText,
});

const party: Parser<Party> = (value, at) => {
  const kind = readField(value, "kind");
  if (kind === "external" || kind === "unknown") return addressParty(value, at);
  return kind === "node" ? nodeParty(value, at) : restoreProject(workloadParty(value, at));
};

const packedDenial = object<PackedDenial>({
  outcome: oneOf("refused", "audited"),
  direction: oneOf("ingress", "egress"),
  client: natural,
  server: natural,
  protocol: text(LIMIT.word),
  port: integer(0, 65_535),
  declared: maybe(
    object<NonNullable<Denial["declared"]>>({ name: maybe(name), isDynamic: flag, isPublished: maybe(flag) }),
  ),
  clientAddress: ipText,
  serverAddress: ipText,
  policies: list(name, POLICY_LIMIT.policies),
  count: natural,
  lastSeen: integer(0, 8.64e15),
});

const entries = list((value: unknown) => value, MAX_ENTRIES);

/** Validates packed denials one at a time, so that the caller can yield. Throws a ShapeError. */
export function* unpackDenials(packed: unknown): Generator<Denial> {
  const raw = entries(readField(packed, "parties"), "parties");
  const parties: Party[] = [];
  const partyAt = (index: number): Party => {
    if (index >= raw.length) throw new ShapeError("parties", `has no entry ${index}`);
    parties[index] ??= party(raw[index], `parties[${index}]`);
    return parties[index];
  };
  for (const entry of entries(readField(packed, "denials"), "denials")) {
    const denial = packedDenial(entry, "denials");
    yield { ...denial, client: partyAt(denial.client), server: partyAt(denial.server) };
  }
}

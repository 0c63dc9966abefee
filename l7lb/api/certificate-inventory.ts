import type { ChangeSource } from "../../cluster/change-support.ts";
import { renewalKind } from "../../cluster/definition/kinds/renewal.ts";
import type { CertificateFact } from "../../facts/kinds/certificate.ts";
import type { NodeView } from "../../facts/view.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { LIST_CERTIFICATES, type LocalCertificate } from "./certificate-query.ts";

const MAX_CONCURRENT_QUERIES = 32;

export interface NamedNode {
  readonly id: string;
  readonly name: string;
}

/** A certificate with the load balancers on which it has this state. */
export interface CertificateEntry extends LocalCertificate {
  readonly nodes: readonly NamedNode[];
}

/** A load balancer that did not report its certificates. */
export interface SilentNode extends NamedNode {
  readonly reason: "unreachable" | "unsupported" | "error";
  readonly problem: string;
}

/** The body of `GET /v1/certificates`. */
export interface CertificateInventory {
  readonly certificates: readonly CertificateEntry[];
  readonly silentNodes: readonly SilentNode[];
  /** True if any load balancer is known to have ACME enabled. */
  readonly usesAcme: boolean;
}

/** Queries all load balancers. If one does not respond, its facts supply its ACME certificates. */
export async function collectCertificates(source: ChangeSource): Promise<CertificateInventory> {
  const { nodes, certificates } = source.facts.view.snapshot();
  const facts = Map.groupBy(certificates.values(), ({ owner }) => owner);
  const peers = [...nodes].filter(
    ([id, { fact }]) => id !== source.self.id && (fact.body.l7 !== undefined || facts.has(id)),
  );
  const queue: NamedNode[] = [
    { id: source.self.id, name: source.self.name },
    ...peers.map(([id, { fact }]) => ({ id, name: fact.body.name })),
  ];
  const reported: CertificateEntry[] = [];
  const silentNodes: SilentNode[] = [];
  let usesAcme = facts.size > 0;
  const work = async (): Promise<void> => {
    for (let node = queue.pop(); node !== undefined; node = queue.pop()) {
      const result = await queryNode(source, node.id, nodes.get(node.id));
      if ("reason" in result) {
        silentNodes.push({ ...node, ...result });
        continue;
      }
      usesAcme ||= result.usesAcme;
      for (const each of result.certificates) reported.push({ ...applyRequest(source, each), nodes: [node] });
    }
  };
  await Promise.all(Array.from({ length: MAX_CONCURRENT_QUERIES }, work));
  const inferred = silentNodes.flatMap((node) => (facts.get(node.id) ?? []).map((fact) => inferEntry(node, fact)));
  return {
    certificates: mergeEntries([...reported, ...inferred]),
    silentNodes: silentNodes.sort(compareNames),
    usesAcme,
  };
}

async function queryNode(
  { rpc, self }: ChangeSource,
  id: string,
  view: NodeView | undefined,
): Promise<{ certificates: LocalCertificate[]; usesAcme: boolean } | Pick<SilentNode, "reason" | "problem">> {
  if (id !== self.id && view?.liveness !== "alive")
    return { reason: "unreachable", problem: "the node is unreachable" };
  try {
    return await rpc.call(id, LIST_CERTIFICATES, {});
  } catch (error) {
    const lacksMethod = error instanceof NetError && error.code === "unsupported";
    // This node serves the method only if it runs a load balancer.
    if (id === self.id && lacksMethod) return { certificates: [], usesAcme: false };
    if (lacksMethod) return { reason: "unsupported", problem: "the node's load balancer has not started" };
    return { reason: "error", problem: messageOf(error) };
  }
}

/** A node that has not received the latest request still reports the outcome of an earlier order. */
function applyRequest({ definition }: ChangeSource, certificate: LocalCertificate): LocalCertificate {
  const { problem: _problem, remedy: _remedy, renewAt: _renewAt, ...rest } = certificate;
  const isBehind = (rest.generation ?? 0) < (definition.get(renewalKind, rest.name)?.generation ?? 0);
  return rest.source === "acme" && rest.state !== "unused" && isBehind ? { ...rest, state: "ordering" } : certificate;
}

function inferEntry({ id, name }: NamedNode, { body }: CertificateFact): CertificateEntry {
  const held = body.has && { ...body.has, holders: [id] };
  return { name: body.name, source: "acme", state: "unknown", ...held, nodes: [{ id, name }] };
}

function mergeEntries(entries: readonly CertificateEntry[]): CertificateEntry[] {
  const merged = new Map<string, CertificateEntry>();
  const unite = (a: readonly string[] = [], b: readonly string[] = []): string[] => [...new Set([...a, ...b])].sort();
  for (const entry of entries) {
    const key = [entry.name, entry.source, entry.file, entry.state, entry.fingerprint, entry.problem].join("\0");
    const before = merged.get(key);
    merged.set(key, {
      ...entry,
      nodes: [...(before?.nodes ?? []), ...entry.nodes].sort(compareNames),
      ...(entry.source === "acme" && {
        generation: Math.max(before?.generation ?? 0, entry.generation ?? 0),
        holders: unite(before?.holders, entry.holders),
        replaced: unite(before?.replaced, entry.replaced),
      }),
    });
  }
  return [...merged].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, entry]) => entry);
}

function compareNames(a: NamedNode, b: NamedNode): number {
  return a.name < b.name ? -1 : 1;
}

import { type ChangeSource, requireSynced } from "../../cluster/change-support.ts";
import { renewalKind } from "../../cluster/definition/kinds/renewal.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { formatList } from "../../lib/log.ts";
import { findClosestMatch } from "../../lib/text/nearest.ts";
import { toWildcard } from "../tls/wildcard.ts";
import {
  type CertificateEntry,
  type CertificateInventory,
  collectCertificates,
  type NamedNode,
} from "./certificate-inventory.ts";
import { REVOKE_CERTIFICATE } from "./certificate-query.ts";

/** The response of `POST /v1/certificates/renew` and `POST /v1/certificates/revoke`. */
export interface CertificateChange {
  readonly name: string;
  /** The fingerprints of the certificates that the CA has revoked. */
  readonly revoked: readonly string[];
  /** The generation of the requested certificate. Absent if the load balancers order none. */
  readonly generation?: number;
}

/** Makes the load balancers order a certificate with a new key, even during a backoff. */
export async function renewCertificate(source: ChangeSource, name: string): Promise<CertificateChange> {
  const tried = `renew the certificate for ${name}`;
  requireSynced(source, tried);
  const inventory = await collectCertificates(source);
  const entries = findAcmeEntries(inventory, name, tried);
  if (!entries.some(isInUse)) throw explainUnmanaged(inventory, name, tried);
  return { name, revoked: [], generation: await requestOrder(source, name, entries, tried) };
}

/** Revokes a hostname's certificate and requests a new one, or revokes only the certificates that it has replaced. */
export async function revokeCertificate(
  source: ChangeSource,
  name: string,
  isReplaced: boolean,
): Promise<CertificateChange> {
  const tried = `revoke the ${isReplaced ? "replaced certificates" : "certificate"} for ${name}`;
  requireSynced(source, tried);
  const inventory = await collectCertificates(source);
  const entries = findAcmeEntries(inventory, name, tried);
  // With a supplied certificate in use, revoking a leftover ACME certificate would only appear to do the job.
  if (!isReplaced && !entries.some(isInUse) && findSupplied(inventory, name))
    throw explainUnmanaged(inventory, name, tried);
  if (isReplaced && entries.some(({ state }) => state === "ordering" || state === "failed")) {
    const remedy = "wait until `dcos-net certificate ls` shows the new certificate, or omit --replaced";
    throw new NetError("busy", { tried, reason: "a replacement is still pending", remedy });
  }
  const holders = locateKeys(inventory, entries, isReplaced);
  if (holders.size === 0) {
    const reason = "no reachable load balancer has such a certificate";
    throw new NetError("not-found", { tried, reason, remedy: "run `dcos-net certificate ls`" });
  }
  const outcomes = await Promise.allSettled(
    [...holders].map(([fingerprint, nodes]) => revokeThrough(source, nodes, name, fingerprint)),
  );
  const revoked = outcomes.flatMap((outcome) => (outcome.status === "fulfilled" ? outcome.value : []));
  // The request also makes the load balancers delete an unused certificate.
  const generation = isReplaced || revoked.length === 0 ? undefined : await requestOrder(source, name, entries, tried);
  const failure = outcomes.find((outcome) => outcome.status === "rejected");
  if (failure !== undefined) {
    const reason = (failure.reason instanceof NetError && failure.reason.reason) || messageOf(failure.reason);
    const remedy = `resolve the error, and repeat the command${generation === undefined ? "" : " with --replaced"}`;
    throw new NetError("unavailable", { tried, reason, remedy });
  }
  return { name, revoked, ...(generation !== undefined && entries.some(isInUse) && { generation }) };
}

/** Returns the responding nodes that may have each key, by the certificate's fingerprint. */
function locateKeys(
  { silentNodes }: CertificateInventory,
  entries: readonly CertificateEntry[],
  isReplaced: boolean,
): Map<string, NamedNode[]> {
  const holders = new Map<string, NamedNode[]>();
  for (const { nodes, fingerprint, replaced = [] } of entries) {
    const responding = nodes.filter((node) => !silentNodes.some(({ id }) => id === node.id));
    for (const each of isReplaced ? replaced : [fingerprint]) {
      if (each !== undefined && responding.length > 0) holders.getOrInsert(each, []).push(...responding);
    }
  }
  return holders;
}

/** Tries a second node, because the first may be unable to reach the CA. More would exceed the API's time limit. */
async function revokeThrough(
  { rpc }: ChangeSource,
  nodes: readonly NamedNode[],
  name: string,
  fingerprint: string,
): Promise<string> {
  const failures: unknown[] = [];
  for (const { id } of nodes) {
    try {
      await rpc.call(id, REVOKE_CERTIFICATE, { name, fingerprint });
      return fingerprint;
    } catch (error) {
      if (error instanceof NetError && error.code === "not-found") continue;
      if (failures.push(error) === 2) break;
    }
  }
  throw failures[0] ?? new Error("no reachable load balancer has the key");
}

async function requestOrder(
  { definition }: ChangeSource,
  name: string,
  entries: readonly CertificateEntry[],
  tried: string,
): Promise<number> {
  // Concurrent requests merge, and a revoked certificate must be replaced even without a majority.
  const change = definition.changes.open({ tried, force: true });
  await change.admit();
  let generation = 0;
  await change.storeRecords(() => {
    // A certificate can be ahead of the record, for example in a cluster that was rebuilt from a backup.
    generation = Math.max(...[definition.get(renewalKind, name), ...entries].map((each) => each?.generation ?? 0)) + 1;
    definition.put(renewalKind, name, { generation });
  });
  await change.confirm();
  return generation;
}

function isInUse({ state }: CertificateEntry): boolean {
  return state !== "unused";
}

/** Throws a NetError unless a load balancer manages the hostname with ACME. */
function findAcmeEntries(inventory: CertificateInventory, name: string, tried: string): CertificateEntry[] {
  const entries = inventory.certificates.filter((each) => each.name === name && each.source === "acme");
  if (entries.length === 0) throw explainUnmanaged(inventory, name, tried);
  return entries;
}

function findSupplied({ certificates }: CertificateInventory, name: string): CertificateEntry | undefined {
  const names = [name, toWildcard(name)];
  return certificates.find(
    (each) => each.source === "file" && (each.file === name || (each.name !== "*" && names.includes(each.name))),
  );
}

function explainUnmanaged(inventory: CertificateInventory, name: string, tried: string): NetError {
  const { certificates, silentNodes, usesAcme } = inventory;
  const supplied = findSupplied(inventory, name);
  if (supplied !== undefined) {
    const remedy = `use the CA that issued it, and replace the file on ${formatList(supplied.nodes.map((node) => node.name))}`;
    return new NetError("conflict", { tried, reason: `the certificate is the supplied file ${supplied.file}`, remedy });
  }
  const entry = certificates.find((each) => each.name === name);
  if (entry !== undefined) {
    const { problem: reason = "no load balancer needs the certificate", remedy = "add the hostname to l7_acme_names" } =
      entry;
    return new NetError("conflict", { tried, reason, remedy });
  }
  const balancer = silentNodes.length === 0 ? "load balancer" : "responding load balancer";
  if (!usesAcme) {
    const remedy = "run `dcos-net publish --acme letsencrypt` on the load balancers";
    return new NetError("conflict", { tried, reason: `no ${balancer} has ACME enabled`, remedy });
  }
  const similar = findClosestMatch(
    name,
    certificates.map((each) => each.name),
  );
  const remedy =
    similar === undefined ? "run `dcos-net certificate ls` to list the hostnames" : `did you mean ${similar}?`;
  return new NetError("not-found", { tried, reason: `no ${balancer} knows this hostname`, remedy });
}

import type { ChangeSource } from "../../../cluster/change-support.ts";
import { LIST_CERTIFICATES, type LocalCertificate } from "../../../l7lb/api/certificate-query.ts";
import { NetError } from "../../../lib/error.ts";
import { memoryDefinition } from "../cluster/definition.ts";

export const ISSUED: LocalCertificate = { name: "www.example.com", source: "acme", state: "valid", fingerprint: "A" };

/** The reports by node. A node that is `down` or `starting` has only a fact for {@link ISSUED}. */
export type Balancers = Readonly<Record<string, readonly LocalCertificate[] | "down" | "starting">>;

/** Returns the cluster as a node without a load balancer sees it. */
export function certificateSource(balancers: Balancers, revoke: (node: string) => void = () => {}): ChangeSource {
  const entries = Object.entries(balancers);
  const nodes = new Map(
    entries.map(([name, report]) => {
      const fact = { body: { name, l7: {} } };
      return [name, { fact, liveness: report === "down" ? "unreachable" : "alive" }];
    }),
  );
  const body = { name: ISSUED.name, has: { fingerprint: ISSUED.fingerprint } };
  const certificates = entries.flatMap(([owner, report]) => (typeof report === "string" ? { owner, body } : []));
  async function call(node: string, method: unknown): Promise<unknown> {
    const report = balancers[node];
    if (typeof report !== "object") throw new NetError("unsupported", { tried: "call the method" });
    if (method !== LIST_CERTIFICATES) return revoke(node);
    return { certificates: report, usesAcme: report.some(({ source }) => source === "acme") };
  }
  const facts = { view: { snapshot: () => ({ nodes, certificates }) } };
  return {
    self: { id: "self", name: "self" },
    isSettled: true,
    definition: memoryDefinition("self"),
    facts,
    rpc: { call },
  } as never;
}

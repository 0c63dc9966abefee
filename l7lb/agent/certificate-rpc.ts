import type { ClusterSource } from "../../cluster/source.ts";
import type { Cancel } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import { LIST_CERTIFICATES, REVOKE_CERTIFICATE } from "../api/certificate-query.ts";
import type { RunningL7 } from "./start.ts";

/** Lets any node list and revoke this load balancer's certificates. */
export function serveCertificateRequests({ rpc }: Pick<ClusterSource, "rpc">, l7: RunningL7): Cancel[] {
  const { acme } = l7;
  const stopListing = rpc.handle(LIST_CERTIFICATES, async () => {
    const certificates = l7.listCertificates();
    if (certificates === undefined) {
      throw new NetError("unavailable", { tried: "list the certificates", reason: "the load balancer is starting" });
    }
    // Let HAProxy load a certificate before it is reported as valid.
    await Promise.all([...l7.pools()].map(({ balancer }) => balancer()?.refresh()));
    return { certificates, usesAcme: acme !== undefined };
  });
  if (acme === undefined) return [stopListing];
  const stopRevoking = rpc.handle(REVOKE_CERTIFICATE, async ({ name, fingerprint }) => {
    await acme.revoke(name, fingerprint);
    return {};
  });
  return [stopListing, stopRevoking];
}

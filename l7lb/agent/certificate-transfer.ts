import * as v from "valibot";
import { defineMethod } from "../../cluster/rpc/rpc.ts";
import type { ClusterSource } from "../../cluster/source.ts";
import type { Cancel } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import { MAX_HOLDERS } from "../acme/history.ts";
import type { SharedCertificate } from "../acme/manager.ts";

const FETCH_CERTIFICATE = defineMethod({
  name: "certificate.fetch",
  request: v.object({ name: v.string() }),
  response: v.object({
    pem: v.string(),
    holders: v.exactOptional(v.pipe(v.array(v.pipe(v.string(), v.maxLength(256))), v.maxLength(MAX_HOLDERS))),
  }),
});

/** Fetches a hostname's certificate and private key from another node. */
export function fetchCertificate(source: ClusterSource, node: string, name: string): Promise<SharedCertificate> {
  return source.rpc.call(node, FETCH_CERTIFICATE, { name });
}

/** Serves certificates to other nodes until canceled. `readFor` returns undefined to decline a request. */
export function serveCertificates(
  source: ClusterSource,
  readFor: (node: string, name: string) => SharedCertificate | undefined,
): Cancel {
  return source.rpc.handle(FETCH_CERTIFICATE, ({ name }, caller) => {
    const shared = readFor(caller, name);
    if (shared !== undefined) return shared;
    throw new NetError("unavailable", {
      tried: `fetch the certificate from node ${source.self.id}`,
      reason: `that node lacks the certificate, or does not know that node ${caller} serves the hostname`,
    });
  });
}
